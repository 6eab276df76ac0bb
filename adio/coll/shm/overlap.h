/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Detects whether the accesses of a node's ranks overlap.
 *
 * Threads  as coll.h.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_COLL_OVERLAP_H
#define CAPSTAN_ADIO_COLL_OVERLAP_H

#include "adio/coll/core/op.h"

enum coll_apart { COLL_APART_UNKNOWN, COLL_APART, COLL_OVERLAP };

/**
 * Compare the runs that the ranks have published on their shared-memory boards.
 * Call it after CLASSIFY.
 */
enum coll_apart coll_ring_apart(const struct coll_op *op);

#endif
