/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Two-phase: ranks exchange their requests and data with aggregators, which
 * move them from or to storage.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  another rank takes over from an aggregator that fails, once.
 */
#ifndef CAPSTAN_ADIO_COLL_TWOPHASE_H
#define CAPSTAN_ADIO_COLL_TWOPHASE_H

#include "adio/coll/core/op.h"

/**
 * Advance to the next pass after a successful one.
 * @return true if there is one; it starts at COLL_REQUEST.
 */
bool coll_twophase_goes_on(struct coll_op *op);

/** Advance COLL_REQUEST (send runs to aggregators) or COLL_MOVE (the data). */
enum coll_state coll_request_step(struct coll_op *op);
enum coll_state coll_move_step(struct coll_op *op);

#endif
