/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Maps byte ranges of a file to memory, for samples that may consist of several
 * pieces.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  -ENOMEM.
 */
#ifndef CAPSTAN_LOADER_SPAN_H
#define CAPSTAN_LOADER_SPAN_H

#include "loader/format/index.h"

struct span {
    uint64_t from; /* in the file; of a copy: in memory */
    uint64_t length;
    uint64_t to; /* in memory */
};

struct spans {
    struct span *list;
    size_t count;
    size_t room;
};

void spans_fini(struct spans *spans);

/**
 * Add the file ranges that a sample needs. Bytes that are not in the file
 * (holes, headers) are written to memory at once.
 * @param memory  the sample starts at offset `to` in it. NULL: write nothing.
 */
int spans_add(struct spans *spans, const struct index *index,
              const struct index_row *row, unsigned char *memory, uint64_t to);

/**
 * Sort spans by file offset. A range that occurs twice, for a hard link and its
 * target, is kept once. The repeats are added to `copies`, to be copied in
 * memory in that order after all reads.
 */
int spans_sort(struct spans *spans, struct spans *copies);

#endif
