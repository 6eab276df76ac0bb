/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Find the samples of a data file and sum them.
 *
 * Units    bytes.
 * Threads  no state; one thread a scan.
 * Failure  the first wrong byte ends a scan; rows found before were given out.
 */
#ifndef CAPSTAN_LOADER_SCAN_H
#define CAPSTAN_LOADER_SCAN_H

#include "loader/format/index.h"
#include "loader/format/window.h"

typedef int (*scan_row_fn)(void *context, const struct index_row *row);

/**
 * Call `found` for every sample, in file order. A raw file is one sample; in a
 * tar file it is a run of members with one key, whatever their names are:
 * group.h knows foreign ones.
 *
 * @param record    length of INDEX_RECORDS, at least 1.
 * @param at_out    set on failure only: about where in the file.
 * @return 0, -EPROTO (not of this format, or damaged), -EFBIG (a sample longer
 *         than INDEX_SAMPLE_MAX), -ENOMEM, or what `read` or `found` returned.
 */
int scan_file(const struct scan_source *source, enum index_format format,
              uint64_t record, scan_row_fn found, void *context,
              uint64_t *at_out);

/* Samples of one length, at one distance: equal to it, or less, if each shares its
 * end with the next one's beginning. */
struct scan_records {
    uint64_t begin;    /* of the first */
    uint64_t length;   /* at least 1 */
    uint64_t distance; /* at least 1 */
    uint64_t count;
};

/** As scan_file(), for those. */
int scan_records(const struct scan_source *source,
                 const struct scan_records *records, scan_row_fn found,
                 void *context, uint64_t *at_out);

/** TFRecord's way to store a CRC32C. */
static inline uint32_t scan_mask(uint32_t crc)
{
    return ((crc >> 15) | (crc << 17)) + 0xa282ead8u;
}

#endif
