/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reuses an operation whose strategy state was never touched, so that repeated
 * small accesses allocate no memory.
 *
 * Possible failure modes: no memory. One operation is kept in reserve; a second
 * one at the same time aborts the job.
 */
#include "adio/coll/op_pool.h"

#include "adio/coll/share/share.h"
#include "adio/coll/shm/stream.h"
#include "adio/coll/twophase/aggregator.h"
#include "adio/coll/twophase/client.h"
#include "base/log.h"
#include "base/mem.h"

#include <string.h>

#define RUNS_KEPT 4096 /* memory for so many stays for the next operation */

/* Take the operation kept for reuse, or NULL. It keeps its allocations. */
static struct coll_op *take_rested(struct coll_context *context)
{
    struct coll_op *op = context->rested;

    context->rested = NULL;
    if (op != NULL)
        *op = (struct coll_op){
            .mine = op->mine,
            .share = op->share,
            .stream = op->stream,
            .exchange = op->exchange,
            .client = op->client,
            .agg = op->agg,
        };
    return op;
}

struct coll_op *coll_op_get(struct coll_context *context)
{
    struct coll_op *op = take_rested(context);

    if (op == NULL)
        op = mem_calloc(1, sizeof(*op));
    if (op == NULL) {
        op = context->spare;
        context->spare = NULL;
    }
    if (op == NULL) {
        log_error("collective: no memory for a second operation");
        abort(); /* this rank cannot even say so: the others would wait */
    }
    return op;
}

/* Free an operation, or keep it as the spare if that is missing. */
void coll_op_free(struct coll_op *op)
{
    struct coll_context *context = op->context;

    coll_share_free(&op->share);
    coll_stream_free(&op->stream);
    coll_exchange_free(&op->exchange);
    coll_client_free(&op->client);
    coll_agg_free(&op->agg);
    coll_list_fini(&op->mine);
    if (context->spare != NULL) {
        free(op);
        return;
    }
    memset(op, 0, sizeof(*op));
    context->spare = op;
}

/*
 * True if the operation can be reused: all ranks finished in COLL_AHEAD, so its
 * strategy state is untouched.
 */
static bool is_unused(const struct coll_op *op)
{
    return op->all.is_ahead && !op->local.is_same && op->error.code == 0 &&
           op->mine.room <= RUNS_KEPT;
}

void coll_op_put(struct coll_op *op)
{
    if (op->mine.room == 0) /* borrowed */
        coll_list_fini(&op->mine);
    op->mine.n = 0;
    if (is_unused(op) && op->context->rested == NULL)
        op->context->rested = op;
    else
        coll_op_free(op);
}

void coll_op_free_rested(struct coll_context *context)
{
    if (context->rested != NULL)
        coll_op_free(context->rested);
    context->rested = NULL;
}

bool coll_op_has_parts(struct coll_op *op)
{
    if (op->agg != NULL) /* the last one: of a rested operation */
        return true;
    op->share = mem_calloc(1, sizeof(*op->share));
    op->stream = mem_calloc(1, sizeof(*op->stream));
    return op->share != NULL && op->stream != NULL &&
           coll_exchange_create(&op->exchange) == 0 &&
           coll_client_create(&op->client) == 0 &&
           coll_agg_create(&op->agg) == 0;
}
