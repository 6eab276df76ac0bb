/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Nonblocking collectives that each rank ends alone, for an MPI that does not step
 * a rank's operations while the rank blocks in another call (enum adio_ending).
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  as direct.h; only the failing rank gets the error.
 */
#ifndef CAPSTAN_ADIO_COLL_ALONE_H
#define CAPSTAN_ADIO_COLL_ALONE_H

#include "adio/coll/core/op.h"

/** Call this for every operation, after coll_classify_start(). It sets op->company.
 *  @return false if it must not begin at COLL_AHEAD. */
bool coll_alone_start(struct coll_op *op);

/** Advance an operation at any place in the queue, unless it is COLL_TOGETHER. It
 *  becomes that, or leaves the queue and later reaches COLL_OVER. */
void coll_alone_step(struct coll_op *op);

/** Call this for every operation that is over. */
void coll_alone_finish(struct coll_op *op);

#endif
