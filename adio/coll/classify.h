/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Classifies a collective access, and chooses the strategy that moves its
 * bytes.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  none of its own.
 */
#ifndef CAPSTAN_ADIO_COLL_CLASSIFY_H
#define CAPSTAN_ADIO_COLL_CLASSIFY_H

#include "adio/coll/core/op.h"

/** Summarize op->mine and the hints. @return true to begin at COLL_AHEAD. */
bool coll_classify_start(struct coll_op *op);

/** The step of COLL_CLASSIFY: combine all summaries, and choose a strategy. */
enum coll_state coll_classify_step(struct coll_op *op);

/** The step of COLL_UNITE: choose how the nodes' united lists reach storage. */
enum coll_state coll_classify_nodes_step(struct coll_op *op);

#endif
