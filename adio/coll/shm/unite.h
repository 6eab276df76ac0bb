/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Unites the runs of each node's ranks in shared memory, and tells all ranks what
 * the nodes' lists look like (Kang et al., "Improving MPI collective I/O for high
 * volume non-contiguous requests with intra-node aggregation").
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  none. Lists that exceed the shared memory take several passes.
 */
#ifndef CAPSTAN_ADIO_COLL_UNITE_H
#define CAPSTAN_ADIO_COLL_UNITE_H

#include "adio/coll/core/op.h"

/**
 * Advance the union of the bytes from op->stream->reached on.
 * @return true once op->stream has the segments, and the summary of all nodes.
 */
bool coll_unite(struct coll_op *op);

#endif
