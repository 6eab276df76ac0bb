/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Speculates: a rank moves its bytes before it has exchanged summaries with the
 * other ranks.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  as direct.h.
 */
#ifndef CAPSTAN_ADIO_COLL_AHEAD_H
#define CAPSTAN_ADIO_COLL_AHEAD_H

#include "adio/coll/core/op.h"

/** True if this access continues the pattern of the previous ones. */
bool coll_ahead_is_expected(const struct coll_op *op);

/** True if an unattended access is likely to be this rank's alone. */
bool coll_ahead_is_likely(const struct coll_op *op);

/** Learn from the strategy that was chosen for an operation. */
void coll_ahead_learn(struct coll_op *op);

/** Advance COLL_AHEAD: move this rank's own bytes, then go to COLL_CLASSIFY. */
enum coll_state coll_ahead_step(struct coll_op *op);

/** End an operation in which all ranks moved their bytes in COLL_AHEAD. */
void coll_ahead_end(struct coll_op *op);

/** Remember the operation, to recognise the next one as its continuation. */
void coll_ahead_remember(struct coll_op *op);

#endif
