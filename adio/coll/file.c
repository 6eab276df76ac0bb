/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Creates and frees the engine's state between operations: the summary operator and
 * types, the file's part of a node's shared memory, and a reference to its group.
 *
 * Possible failure modes: no memory. Every rank takes part in all collectives
 * here whatever happens, and all ranks return alike. MPI itself failing aborts
 * the job: without it a rank could only wait for ever.
 */
#include "adio/coll/coll.h"

#include "adio/coll/core/group.h"
#include "adio/coll/op_pool.h"
#include "adio/coll/twophase/exchange.h"
#include "base/mem.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

static_assert(sizeof(struct coll_summary) % sizeof(uint64_t) == 0,
              "a summary travels as a vector of MPI_UINT64_T");

static void make_types(struct coll_context *context)
{
    PMPI_Op_create(coll_summary_combine, 0, &context->combine);
    PMPI_Type_contiguous(sizeof(struct coll_summary) / sizeof(uint64_t),
                         MPI_UINT64_T, &context->summary_type);
    PMPI_Type_commit(&context->summary_type);
    PMPI_Type_contiguous(4, MPI_UINT64_T, &context->run_type);
    PMPI_Type_commit(&context->run_type);
}

/* @return NULL without memory. */
static struct coll_context *create(MPI_Comm comm, int rank)
{
    struct coll_context *context = mem_calloc(1, sizeof(*context));

    if (context == NULL)
        return NULL;
    context->spare = mem_calloc(1, sizeof(*context->spare));
    if (context->spare == NULL) {
        free(context);
        return NULL;
    }
    context->comm = comm;
    context->rank = rank;
    context->tag_max = coll_tag_max(comm);
    make_types(context);
    return context;
}

static void rest(struct coll_context *context)
{
    coll_buffers_free(context);
    coll_exchange_forget(context);
    coll_op_free_rested(context);
    coll_group_put(&context->group);
    context->windows = (struct coll_windows){0};
    context->plan.is_set = false;
    context->peers = (struct coll_peers){0};
    memset(context->history, 0, sizeof(context->history));
    if (context->leaders != NULL)
        rest(context->leaders);
}

/* Free a context that rests, or NULL. */
static void destroy(struct coll_context *context)
{
    if (context == NULL)
        return;
    destroy(context->leaders);
    PMPI_Type_free(&context->run_type);
    PMPI_Type_free(&context->summary_type);
    PMPI_Op_free(&context->combine);
    if (context->led != NULL)
        coll_nodes_fini(&context->nodes);
    coll_ring_free(&context->ring);
    free(context->spare);
    free(context);
}

/* Give a node's first leader its context. @return false without memory. */
static bool join_leaders(struct coll_context *context)
{
    const struct coll_nodes *nodes = &context->nodes;

    if (nodes->nnodes == 1 || nodes->nnodes == nodes->size ||
        context->ring->leader != 0)
        return true;
    context->leaders = create(context->comm, nodes->here);
    if (context->leaders == NULL)
        return false;
    context->leaders->led = nodes;
    context->leaders->round_trip_s = context->round_trip_s;
    return coll_nodes_init_leaders(&context->leaders->nodes, nodes) == 0;
}

/* Give every node its ring, or none. */
static void make_rings(struct coll_context *context)
{
    context->ring = coll_ring_create(context, &context->group->pool);
    if (coll_all_have(context->comm,
                      context->ring != NULL && join_leaders(context)))
        return;
    coll_ring_free(&context->ring);
    destroy(context->leaders);
    context->leaders = NULL;
}

/* Create a context. It belongs to the communicator, whichever file uses that.
 * @return NULL on all ranks or none. */
static struct coll_context *create_together(const struct adio_file *file)
{
    struct coll_context *context = create(file->comm, file->rank);
    struct coll_group *group = NULL;

    PMPI_Comm_set_errhandler(file->comm, MPI_ERRORS_RETURN);
    if (coll_all_have(file->comm, context != NULL))
        group = coll_group_join(file->comm, file->hints.cb_config_list);
    if (group == NULL) {
        destroy(context);
        return NULL;
    }
    context->group = group;
    context->group_id = group->id;
    context->nodes = group->nodes;
    context->round_trip_s = group->round_trip_s;
    make_rings(context);
    return context;
}

bool coll_wake(void *coll)
{
    struct coll_context *context = coll;

    assert(context->group == NULL);
    context->group = coll_group_get(context->group_id);
    return context->group != NULL;
}

int coll_prepare(struct adio_file *file)
{
    struct coll_context *context = file->coll;

    if (context != NULL &&
        strcmp(context->group->list, file->hints.cb_config_list) != 0)
        coll_forget(file);
    if (file->coll == NULL)
        file->coll = context = create_together(file);
    if (context == NULL)
        return -ENOMEM;
    if (file->hints.cb_nodes > coll_nodes_most(&context->nodes))
        file->hints.cb_nodes = coll_nodes_most(&context->nodes);
    context->is_traced = file->hints.is_traced;
    if (context->is_traced && context->trace == NULL)
        context->trace = coll_trace_create();
    return 0;
}

int64_t *coll_shared_words(const struct adio_file *file)
{
    const struct coll_context *context = file->coll;

    return context->ring != NULL && context->nodes.nnodes == 1
               ? context->ring->shared->words
               : NULL;
}

bool coll_is_leader(const struct adio_file *file)
{
    const struct coll_context *context = file->coll;

    return context->ring == NULL ||
           context->ring->leader <
               coll_nodes_leaders(&context->nodes, context->nodes.here, false);
}

uint32_t coll_aggregators(const struct adio_file *file, uint32_t wanted,
                          uint32_t width)
{
    const struct coll_context *context = file->coll;

    if (context == NULL)
        return wanted;
    return coll_nodes_count(&context->nodes, wanted, width, UINT64_MAX);
}

void coll_rest(struct adio_file *file)
{
    struct coll_context *context = file->coll;

    if (context->is_traced)
        coll_trace_finish(&context->trace, context->comm, file->display);
    context->is_traced = false;
    rest(context);
}

void coll_forget(struct adio_file *file)
{
    struct coll_context *context = file->coll;

    if (context == NULL)
        return;
    coll_rest(file);
    file->coll = NULL;
    destroy(context);
}

void coll_finalize(void)
{
    coll_groups_drop();
}
