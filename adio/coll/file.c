/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Creates and frees the engine's state between operations: its communicator,
 * the summary operator and types, the nodes, and a node's shared memory.
 *
 * Possible failure modes: no memory. Every rank takes part in all collectives
 * here whatever happens, and all ranks return alike. MPI itself failing aborts
 * the job: without it a rank could only wait for ever.
 */
#include "adio/coll/coll.h"

#include "adio/coll/core/ring.h"
#include "adio/coll/op_pool.h"
#include "adio/coll/twophase/exchange.h"
#include "adio/common/world.h"
#include "base/mem.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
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

static int find_tag_max(MPI_Comm comm)
{
    int *value, is_there;

    PMPI_Comm_get_attr(adio_has_world() ? MPI_COMM_WORLD : comm, MPI_TAG_UB,
                       &value, &is_there);
    return is_there ? *value : 32767; /* MPI-3.1, 8.1.2 */
}

static bool all_have(MPI_Comm comm, bool mine)
{
    int has = mine;

    PMPI_Allreduce(MPI_IN_PLACE, &has, 1, MPI_INT, MPI_MIN, comm);
    return has;
}

/*
 * Create a context. It belongs to the communicator, whichever file uses that.
 * @return NULL on all ranks when one has no memory.
 */
static struct coll_context *create(MPI_Comm comm)
{
    struct coll_context *context = mem_calloc(1, sizeof(*context));

    if (context != NULL)
        context->spare = mem_calloc(1, sizeof(*context->spare));
    if (!all_have(comm, context != NULL && context->spare != NULL)) {
        if (context != NULL)
            free(context->spare);
        free(context);
        return NULL;
    }
    PMPI_Comm_dup(comm, &context->comm);
    PMPI_Comm_set_errhandler(context->comm, MPI_ERRORS_ARE_FATAL);
    make_types(context);
    context->tag_max = find_tag_max(comm);
    return context;
}

/*
 * Measure the round-trip time between nodes; the ranks have just synchronized.
 * An Allreduce crosses the network once for each doubling of the nodes, so two
 * of them take that many round trips.
 */
static double time_round_trip(const struct coll_context *context)
{
    double begin_s = PMPI_Wtime();
    int doublings = 1;

    all_have(context->comm, true);
    all_have(context->comm, true);
    while (context->nodes.nnodes >> doublings > 1)
        doublings++;
    return (PMPI_Wtime() - begin_s) / doublings;
}

static void rest(struct coll_context *context)
{
    coll_buffers_free(context);
    coll_exchange_forget(context);
    coll_op_free_rested(context);
    PMPI_Comm_set_errhandler(context->comm, MPI_ERRORS_ARE_FATAL);
    context->windows = (struct coll_windows){0};
    context->plan.is_set = false;
    context->peers = (struct coll_peers){0};
    memset(context->history, 0, sizeof(context->history));
    if (context->leaders != NULL)
        rest(context->leaders);
}

/* Free a context that rests, or NULL. Collective. */
static void destroy(struct coll_context *context)
{
    if (context == NULL)
        return;
    destroy(context->leaders);
    PMPI_Type_free(&context->run_type);
    PMPI_Type_free(&context->summary_type);
    PMPI_Op_free(&context->combine);
    PMPI_Comm_free(&context->comm);
    coll_nodes_fini(&context->nodes);
    coll_ring_free(&context->ring);
    free(context->spare);
    free(context);
}

/* Give the nodes' first leaders their context. @return false without memory. */
static bool join_leaders(struct coll_context *context, bool is_leader)
{
    const struct coll_nodes *nodes = &context->nodes;
    MPI_Comm comm;

    if (nodes->size == nodes->nnodes)
        return true;
    PMPI_Comm_split(context->comm, is_leader ? 0 : MPI_UNDEFINED, nodes->here,
                    &comm);
    if (!is_leader)
        return true;
    context->leaders = create(comm);
    PMPI_Comm_free(&comm);
    if (context->leaders == NULL)
        return false;
    context->leaders->round_trip_s = context->round_trip_s;
    return coll_nodes_init_leaders(&context->leaders->nodes, nodes) == 0;
}

/* Give every node its ring, or none. */
static void make_rings(struct coll_context *context)
{
    MPI_Comm local;
    unsigned place;
    int rank;

    PMPI_Comm_rank(context->comm, &rank);
    place = coll_nodes_place(&context->nodes, rank);
    if (context->nodes.nnodes == 1) {
        context->ring = coll_ring_create(context->comm, place);
        return;
    }
    PMPI_Comm_split(context->comm, context->nodes.here, rank, &local);
    context->ring = coll_ring_create(local, place);
    PMPI_Comm_free(&local);
    if (all_have(context->comm,
                 join_leaders(context, place == 0) && context->ring != NULL))
        return;
    coll_ring_free(&context->ring);
    destroy(context->leaders);
    context->leaders = NULL;
}

/* Find the nodes and their aggregators, again if cb_config_list has changed. */
static int find_nodes(struct coll_context *context, const char *list)
{
    bool is_first = context->nodes.nodes == NULL;
    int rc;

    if (!is_first && strcmp(context->list, list) == 0)
        return 0;
    coll_nodes_fini(&context->nodes);
    rc = coll_nodes_init(&context->nodes, context->comm, list);
    if (!all_have(context->comm, rc == 0)) {
        coll_nodes_fini(&context->nodes);
        return -ENOMEM;
    }
    snprintf(context->list, sizeof(context->list), "%s", list);
    if (is_first && context->nodes.nnodes > 1)
        context->round_trip_s = time_round_trip(context);
    if (is_first && context->nodes.size > 1)
        make_rings(context);
    return 0;
}

int coll_prepare(struct adio_file *file)
{
    struct coll_context *context = file->coll;

    if (context == NULL)
        context = create(file->comm);
    if (context == NULL)
        return -ENOMEM;
    file->coll = context;
    if (find_nodes(context, file->hints.cb_config_list) != 0) {
        coll_forget(file);
        return -ENOMEM;
    }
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
