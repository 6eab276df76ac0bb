/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Cover: each rank writes a part of what all ranks write.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  all ranks go through the ring instead.
 */
#ifndef CAPSTAN_ADIO_COLL_COVER_H
#define CAPSTAN_ADIO_COLL_COVER_H

#include "adio/coll/core/op.h"

/** True if each rank can write a part of the range from its own memory. */
bool coll_cover_is_possible(const struct coll_op *op);

/** The step of COLL_COVER. */
enum coll_state coll_cover_step(struct coll_op *op);

/** Switch all ranks to another strategy after a part has failed. */
void coll_cover_undo(struct coll_op *op);

#endif
