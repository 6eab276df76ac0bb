/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Put a sample of an index together out of pieces, and its sum out of theirs.
 * If they turn out to be one run of the file, that is what the index gets.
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

/** Add a piece whose bytes are summed otherwise. */
int splice_add(struct splice *splice, const struct index_piece *piece);

/** The sum of the bytes that come next. */
void splice_sum(struct splice *splice, uint32_t sum, uint64_t length);

/** Add bytes of the file, which have that sum. */
int splice_file(struct splice *splice, uint64_t offset, uint64_t length,
                uint32_t sum);

int splice_zeros(struct splice *splice, uint64_t length);

/** Add the header of a member, whose text is in the index. */
int splice_header(struct splice *splice, uint64_t text);

/** Add the sample to the last file of the index. */
int splice_end(struct splice *splice);

#endif
