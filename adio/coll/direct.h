/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Direct: each rank moves its own part by itself.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  goes to the operation.
 */
#ifndef CAPSTAN_ADIO_COLL_DIRECT_H
#define CAPSTAN_ADIO_COLL_DIRECT_H

#include "adio/coll/core/op.h"

/** Advance this rank's own transfer. @return true when it has ended. */
bool coll_direct_move(struct coll_op *op);

/** The step of COLL_DIRECT. */
enum coll_state coll_direct_step(struct coll_op *op);

#endif
