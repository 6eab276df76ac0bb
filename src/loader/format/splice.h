/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Assembles a sample of an index from pieces, and its checksum from theirs. If
 * the pieces form one range of the file, the index stores just that range.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  -EFBIG (beyond INDEX_SAMPLE_MAX), -E2BIG, -ENOMEM: then the index
 * has pieces that no sample uses.
 */
#ifndef CAPSTAN_LOADER_SPLICE_H
#define CAPSTAN_LOADER_SPLICE_H

#include "loader/format/index.h"

struct splice {
    struct index *index;
    uint64_t first; /* piece */
    uint64_t length;
    uint32_t sum;
};

void splice_begin(struct splice *splice, struct index *index);

/** Add a piece without its checksum, which splice_sum() adds separately. */
int splice_add(struct splice *splice, const struct index_piece *piece);

/** Extend the sample's checksum by the `sum` of the next `length` bytes. */
void splice_sum(struct splice *splice, uint32_t sum, uint64_t length);

/** Add a range of the file, whose checksum is `sum`. */
int splice_file(struct splice *splice, uint64_t offset, uint64_t length,
                uint32_t sum);

int splice_zeros(struct splice *splice, uint64_t length);

/** Add a generated tar header; `text` is an offset from index_add_text(). */
int splice_header(struct splice *splice, uint64_t text);

/** Add the sample to the last file of the index. */
int splice_end(struct splice *splice);

#endif
