/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The second layer of aggregation. Where the nodes' pieces are still small, or
 * may overlap, each step of the nodes' streams is a collective of their leaders.
 * So messages grow with the nodes, and not with the ranks.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  ends the streams of all nodes at the same step (shm/stream.h).
 */
#ifndef CAPSTAN_ADIO_COLL_LEADERS_H
#define CAPSTAN_ADIO_COLL_LEADERS_H

#include "adio/coll/core/op.h"

/** Advance COLL_LEADERS, then go to COLL_AGREE. */
enum coll_state coll_leaders_step(struct coll_op *op);

#endif
