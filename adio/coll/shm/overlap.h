/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Does any rank want a byte that another one wants too?
 *
 * Threads  as coll.h.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_COLL_OVERLAP_H
#define CAPSTAN_ADIO_COLL_OVERLAP_H

#include "adio/coll/core/op.h"

enum coll_apart { COLL_APART_UNKNOWN, COLL_APART, COLL_OVERLAP };

/** Told by what the ranks of a node have put on their boards. After CLASSIFY.
 */
enum coll_apart coll_ring_apart(const struct coll_op *op);

#endif
