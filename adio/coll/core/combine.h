/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A nonblocking Allreduce of a few words: within each node in shared memory,
 * and then between the nodes' first leaders. Operands are combined in the order
 * of the nodes, and of the ranks within a node.
 *
 * Up to COLL_FEW_RANKS leaders send to each other and reduce locally, which takes
 * one latency of the network. More form a tree of that degree below such a top.
 * Without shared memory, every rank takes part as a leader does.
 *
 * Units    words of 64 bits.
 * Threads  as coll.h; one operation of a file at a time.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_COLL_COMBINE_H
#define CAPSTAN_ADIO_COLL_COMBINE_H

#include "adio/coll/core/op.h"

/** The operands: `count` elements, no larger than a struct coll_operand. */
struct coll_words {
    const void *local;
    void *all_out; /* set when all have come */
    int count;
    MPI_Datatype type;
    MPI_Op how; /* MPI_MAX of int64_t, MPI_BOR, or the context's `combine` */
    /* Optional. The node's last rank to come revises the node's operand. */
    void (*revise)(struct coll_op *op, void *node_inout);
};

/**
 * Advance the reduction. The first call in a state starts it.
 * @return true once the words of all ranks are combined.
 */
bool coll_combine(struct coll_op *op, const struct coll_words *words);

/** Advance a barrier by messages, or start one. @return true once, at its end. */
bool coll_barrier(struct coll_context *context);

#endif
