/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Direct collective I/O: each rank gives its runs to the driver; no exchange.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  goes to the operation.
 */
#ifndef CAPSTAN_ADIO_COLL_DIRECT_H
#define CAPSTAN_ADIO_COLL_DIRECT_H

#include "adio/coll/core/op.h"

/** Start this rank's own transfer before the operation has its turn. */
void coll_direct_start(struct coll_op *op);

/** Advance this rank's own transfer. @return true when it has ended. */
bool coll_direct_move(struct coll_op *op);

/** Advance COLL_DIRECT: run this rank's own transfer, then go to COLL_AGREE. */
enum coll_state coll_direct_step(struct coll_op *op);

#endif
