/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Collective write for widely overlapping ranges on one node: each rank writes
 * one disjoint part from its own memory, with no exchange.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  all ranks go through the ring instead.
 */
#ifndef CAPSTAN_ADIO_COLL_COVER_H
#define CAPSTAN_ADIO_COLL_COVER_H

#include "adio/coll/core/op.h"

/** True if the write may use cover: each rank's one block spans its part. */
bool coll_cover_is_possible(const struct coll_op *op);

/** Advance COLL_COVER: write this rank's part, then go to COLL_AGREE. */
enum coll_state coll_cover_step(struct coll_op *op);

/** Forget a failed cover, so that the ring redoes the write. Does no I/O. */
void coll_cover_undo(struct coll_op *op);

#endif
