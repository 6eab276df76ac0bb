/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Takeover: when a rank's storage fails, other ranks move the missing bytes.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  a second one ends the operation.
 */
#ifndef CAPSTAN_ADIO_COLL_TAKEOVER_H
#define CAPSTAN_ADIO_COLL_TAKEOVER_H

#include "adio/coll/core/op.h"

/** Retry the missing bytes without the failed rank, once; else fail. */
enum coll_state coll_takeover_step(struct coll_op *op);

#endif
