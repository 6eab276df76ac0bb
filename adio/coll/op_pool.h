/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Allocates collective operations, and recycles them.
 *
 * Threads  as coll.h.
 * Failure  see the calls.
 */
#ifndef CAPSTAN_ADIO_COLL_OP_POOL_H
#define CAPSTAN_ADIO_COLL_OP_POOL_H

#include "adio/coll/core/op.h"

/** Get an operation, zeroed except for reusable memory. Never fails. */
struct coll_op *coll_op_get(struct coll_context *context);

/**
 * Allocate every strategy's state, if missing. This precedes CLASSIFY, so that
 * all ranks learn there of a rank without memory.
 * @return false without memory.
 */
bool coll_op_has_parts(struct coll_op *op);

/** Release an operation: keep it for reuse, or free it. */
void coll_op_put(struct coll_op *op);
void coll_op_free(struct coll_op *op);

/** Free the operation that is kept for reuse. */
void coll_op_free_rested(struct coll_context *context);

#endif
