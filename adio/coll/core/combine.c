/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Possible failure modes: none; the communicator's errors are fatal.
 */
#include "adio/coll/core/combine.h"

#include "adio/coll/core/context.h"

#include <string.h>

static void start(struct coll_op *op, const struct coll_words *words)
{
    struct coll_context *context = op->context;

    if (op->file->size > COLL_FEW_RANKS)
        PMPI_Iallreduce(words->local, words->all_out, words->count, words->type,
                        words->how, context->comm, &op->request);
    else
        PMPI_Iallgather(words->local, words->count, words->type, context->told,
                        words->count, words->type, context->comm, &op->request);
}

/* Reduce the gathered words locally, in rank order. */
static void combine_here(struct coll_op *op, const struct coll_words *words)
{
    char *at = (char *)op->context->told;
    int size;

    PMPI_Type_size(words->type, &size);
    size *= words->count;
    for (int i = 1; i < op->file->size; i++, at += size)
        PMPI_Reduce_local(at, at + size, words->count, words->type, words->how);
    memcpy(words->all_out, at, (size_t)size);
}

bool coll_combine(struct coll_op *op, const struct coll_words *words)
{
    if (!op->is_entered)
        start(op, words);
    if (!coll_request_done(op))
        return false;
    if (op->file->size <= COLL_FEW_RANKS)
        combine_here(op, words);
    return true;
}
