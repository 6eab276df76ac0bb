/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Which bytes of a file go where in memory, for samples that may be put
 * together of pieces.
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

/** Add what a sample needs of its file. What is not there (holes, headers) is
 *  written into memory at once.
 *  @param memory  it lies there at `to`. NULL: it has none. */
int spans_add(struct spans *spans, const struct index *index,
              const struct index_row *row, unsigned char *memory, uint64_t to);

/** Sort by their places in the file. What comes twice, for a hard link and its
 *  target, is left once; the rest is added to `copies`, to be copied in memory
 *  in that order when all has been read. */
int spans_sort(struct spans *spans, struct spans *copies);

#endif
