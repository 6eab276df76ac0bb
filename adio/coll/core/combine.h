/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A nonblocking Allreduce of a few words. Up to COLL_FEW_RANKS use an Allgather
 * and reduce locally, because Open MPI's Iallreduce is a reduction followed by
 * a broadcast: twice the latency of the network.
 *
 * Units    words of 64 bits.
 * Threads  as coll.h; one operation of a file at a time.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_COLL_COMBINE_H
#define CAPSTAN_ADIO_COLL_COMBINE_H

#include "adio/coll/core/op.h"

/** The operands: `count` elements, no larger than a struct coll_summary. */
struct coll_words {
    const void *local;
    void *all_out; /* set when all have come */
    int count;
    MPI_Datatype type;
    MPI_Op how; /* associative; need not be commutative */
};

/**
 * Advance the reduction. The first call in a state starts it, on op->request.
 * @return true once the words of all ranks are combined.
 */
bool coll_combine(struct coll_op *op, const struct coll_words *words);

#endif
