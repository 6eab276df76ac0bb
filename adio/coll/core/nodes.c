/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Once a group: a communicator a node (MPI_COMM_TYPE_SHARED), its ranks to its
 * first rank, the first ranks among themselves, and the result back down.
 *
 * Possible failure modes: no communicator; no memory. A rank still passes every
 * collective, with small arrays of its own stack where it must.
 */
#include "adio/coll/core/nodes.h"

#include "adio/common/hints.h"
#include "adio/common/world.h"
#include "base/env.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/numa_pin.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#define SPREAD_BYTES (1u << 20) /* one aggregator more for each of these */
#define SINGLE_NODE_MAX 4       /* aggregators chosen on a single node */
#define LEADER_CORES 8          /* one leader more for each of these */

void coll_nodes_candidates(const int *numa, int n, int nic, int *out)
{
    int most = -1, nout = 0;
    int turn;

    for (int i = 0; i < n; i++)
        if (numa[i] > most)
            most = numa[i];
    /* Each turn takes the next rank of every NUMA node. */
    for (turn = 0; nout < NODE_CANDIDATES && turn < n; turn++)
        for (int k = 0; k < most + 2 && nout < NODE_CANDIDATES; k++) {
            int wanted = (nic + 1 + k) % (most + 2) - 1;
            int seen = 0;

            for (int i = 0; i < n; i++)
                if (numa[i] == wanted && seen++ == turn) {
                    out[nout++] = i;
                    break;
                }
        }
    for (int i = nout; i < NODE_CANDIDATES; i++)
        out[i] = out[i % nout];
}

/* Whom the others of this node know: candidates as ranks of `comm`. */
static int describe_node(struct coll_nodes *nodes, MPI_Comm local, int rank,
                         const char *list, struct coll_node *node)
{
    char host[MPI_MAX_PROCESSOR_NAME + 1];
    int chosen[NODE_CANDIDATES] = {0};
    int n = nodes->ranks_here;
    int mine[2] = {rank, numa_node_of_thread()};
    int *all = mem_calloc((size_t)n, sizeof(mine));
    int *numa = mem_calloc((size_t)n, sizeof(*numa));
    int has_memory, length;

    nodes->locals = mem_calloc((size_t)n, sizeof(*nodes->locals));
    has_memory = all != NULL && numa != NULL && nodes->locals != NULL;
    PMPI_Allreduce(MPI_IN_PLACE, &has_memory, 1, MPI_INT, MPI_MIN, local);
    PMPI_Get_processor_name(host, &length);
    *node = (struct coll_node){.ranks = n,
                               .limit = hints_host_limit(list, host, n)};
    if (has_memory) {
        PMPI_Allgather(mine, 2, MPI_INT, all, 2, MPI_INT, local);
        for (int i = 0; i < n; i++) {
            nodes->locals[i] = all[2 * i];
            numa[i] = all[2 * i + 1];
        }
        coll_nodes_candidates(numa, n, numa_node_of_nic(), chosen);
        for (int i = 0; i < NODE_CANDIDATES; i++)
            node->candidates[i] = nodes->locals[chosen[i]];
        node->domains = 1;
        while (node->domains < NODE_CANDIDATES &&
               numa[chosen[node->domains]] != numa[chosen[0]])
            node->domains++;
    }
    free(all);
    free(numa);
    return has_memory ? 0 : -ENOMEM;
}

static int gather_nodes(struct coll_nodes *nodes, const struct coll_node *mine,
                        int rc, MPI_Comm local, MPI_Comm leaders)
{
    const int ints = sizeof(*mine) / sizeof(int32_t);
    int has_memory;
    int counts[2] = {0}; /* nodes, which is this one */

    if (leaders != MPI_COMM_NULL) {
        PMPI_Comm_size(leaders, &counts[0]);
        PMPI_Comm_rank(leaders, &counts[1]);
    }
    PMPI_Bcast(counts, 2, MPI_INT, 0, local);
    nodes->nnodes = counts[0];
    nodes->here = counts[1];
    nodes->nodes = mem_calloc((size_t)nodes->nnodes, sizeof(*nodes->nodes));
    has_memory = rc == 0 && nodes->nodes != NULL;
    PMPI_Allreduce(MPI_IN_PLACE, &has_memory, 1, MPI_INT, MPI_MIN, local);
    if (leaders != MPI_COMM_NULL)
        PMPI_Allreduce(MPI_IN_PLACE, &has_memory, 1, MPI_INT, MPI_MIN, leaders);
    PMPI_Bcast(&has_memory, 1, MPI_INT, 0, local);
    if (!has_memory)
        return -ENOMEM;
    if (leaders != MPI_COMM_NULL)
        PMPI_Allgather(mine, ints, MPI_INT32_T, nodes->nodes, ints, MPI_INT32_T,
                       leaders);
    PMPI_Bcast(nodes->nodes, ints * nodes->nnodes, MPI_INT32_T, 0, local);
    return 0;
}

/* @return MPI_COMM_NULL for MPI_UNDEFINED, or if the MPI has none left. */
static MPI_Comm split(MPI_Comm comm, int color)
{
    MPI_Comm part;

    return PMPI_Comm_split(comm, color, 0, &part) == MPI_SUCCESS ? part
                                                                 : MPI_COMM_NULL;
}

/* Divide a communicator, and free it. */
static MPI_Comm divide(MPI_Comm comm, int color)
{
    MPI_Comm part = split(comm, color);

    PMPI_Comm_free(&comm);
    return part;
}

static MPI_Comm split_by_node(MPI_Comm comm, bool is_apart)
{
    int n = (int)env_number(ENV_NODE_RANKS, 0);
    MPI_Comm local;
    int rank;

    if (PMPI_Comm_split_type(comm, MPI_COMM_TYPE_SHARED, 0, MPI_INFO_NULL,
                             &local) != MPI_SUCCESS)
        return MPI_COMM_NULL;
    PMPI_Comm_rank(n > 0 && adio_has_world() ? MPI_COMM_WORLD : local, &rank);
    if (n > 0)
        local = divide(local, rank / n);
    return is_apart && local != MPI_COMM_NULL ? divide(local, rank) : local;
}

static void warn_of_list(const char *list)
{
    static bool is_told;

    if (!is_told && env_is_speaker())
        log_warn("hint cb_config_list=%s: names no host of the job, ignored",
                 list);
    is_told = true;
}

int coll_nodes_init(struct coll_nodes *nodes, MPI_Comm comm, const char *list,
                    bool is_apart)
{
    MPI_Comm local, leaders;
    struct coll_node mine;
    int rank, local_rank = 0, cores = 0, rc = -ENOMEM;

    *nodes = (struct coll_nodes){0};
    PMPI_Comm_rank(comm, &rank);
    PMPI_Comm_size(comm, &nodes->size);
    local = split_by_node(comm, is_apart);
    if (local != MPI_COMM_NULL)
        PMPI_Comm_rank(local, &local_rank);
    leaders = split(comm, local_rank == 0 ? 0 : MPI_UNDEFINED);
    if (local != MPI_COMM_NULL && (local_rank > 0 || leaders != MPI_COMM_NULL))
        cores = (int)sysconf(_SC_NPROCESSORS_ONLN);
    PMPI_Allreduce(&cores, &nodes->cores, 1, MPI_INT, MPI_MIN, comm);
    if (nodes->cores > 0) { /* all have their communicators */
        PMPI_Comm_size(local, &nodes->ranks_here);
        rc = describe_node(nodes, local, rank, list, &mine);
        rc = gather_nodes(nodes, &mine, rc, local, leaders);
    }
    if (leaders != MPI_COMM_NULL)
        PMPI_Comm_free(&leaders);
    if (local != MPI_COMM_NULL)
        PMPI_Comm_free(&local);
    if (rc == 0 && *list != '\0')
        rc = coll_nodes_list(nodes);
    if (rc == 0 && *list != '\0' && nodes->listed == NULL && rank == 0)
        warn_of_list(list);
    return rc;
}

int coll_nodes_init_leaders(struct coll_nodes *leaders,
                            const struct coll_nodes *nodes)
{
    *leaders = (struct coll_nodes){
        .size = nodes->nnodes,
        .nnodes = nodes->nnodes,
        .cores = nodes->cores,
        .here = nodes->here,
        .ranks_here = 1,
        .locals = mem_calloc(1, sizeof(*leaders->locals)),
        .nodes = mem_calloc((size_t)nodes->nnodes, sizeof(*leaders->nodes)),
    };
    if (leaders->locals == NULL || leaders->nodes == NULL)
        return -ENOMEM;
    *leaders->locals = nodes->here;
    for (int i = 0; i < nodes->nnodes; i++) {
        leaders->nodes[i] = (struct coll_node){1, 1, 1, {0}};
        for (int c = 0; c < NODE_CANDIDATES; c++)
            leaders->nodes[i].candidates[c] = i;
    }
    return 0;
}

int coll_nodes_list(struct coll_nodes *nodes)
{
    size_t room = (size_t)nodes->nnodes * NODE_CANDIDATES;

    nodes->listed = mem_calloc(2 * room, sizeof(*nodes->listed));
    if (nodes->listed == NULL)
        return -ENOMEM;
    for (int c = 0; c < NODE_CANDIDATES; c++)
        for (int i = 0; i < nodes->nnodes; i++)
            if (c < nodes->nodes[i].limit && c < nodes->nodes[i].ranks) {
                nodes->listed[room + (size_t)nodes->nlisted] = i;
                nodes->listed[nodes->nlisted++] = nodes->nodes[i].candidates[c];
            }
    if (nodes->nlisted > 0)
        return 0;
    free(nodes->listed); /* nobody left: as without a list */
    nodes->listed = NULL;
    return 0;
}

void coll_nodes_fini(struct coll_nodes *nodes)
{
    free(nodes->nodes);
    free(nodes->listed);
    free(nodes->locals);
    *nodes = (struct coll_nodes){0};
}

static uint32_t least(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

unsigned coll_nodes_place(const struct coll_nodes *nodes, int rank)
{
    unsigned place = 0;

    while (place < NODE_CANDIDATES &&
           nodes->nodes[nodes->here].candidates[place] != rank)
        place++;
    return place;
}

unsigned coll_nodes_leaders(const struct coll_nodes *nodes, int node,
                            bool is_copying)
{
    uint32_t domains = (uint32_t)nodes->nodes[node].domains;
    uint32_t cores = (uint32_t)nodes->cores;
    uint32_t n = is_copying ? cores : (cores - 1) / LEADER_CORES + 1;

    if (nodes->nnodes == 1) /* servers may be near, and as fast as memory */
        n *= 2;
    n = (n + domains - 1) / domains * domains;
    return least(least(n, NODE_CANDIDATES), (uint32_t)nodes->nodes[node].ranks);
}

/* coll_nodes_rank() never names a rank twice below. */
uint32_t coll_nodes_most(const struct coll_nodes *nodes)
{
    uint32_t fewest = UINT32_MAX;

    if (nodes->listed != NULL)
        return (uint32_t)nodes->nlisted;
    if (nodes->nnodes == 1)
        return (uint32_t)nodes->size;
    for (int i = 0; i < nodes->nnodes; i++)
        fewest = least(fewest, (uint32_t)nodes->nodes[i].ranks);
    fewest = least(fewest, NODE_CANDIDATES);
    return fewest * (uint32_t)nodes->nnodes;
}

static uint32_t choose(const struct coll_nodes *nodes, uint32_t width)
{
    uint32_t half = (uint32_t)nodes->cores / 2;

    if (nodes->nnodes == 1)
        return least(SINGLE_NODE_MAX, half > 2 ? half : 2);
    if (width > (uint32_t)nodes->nnodes) /* devices that one a node starves */
        return least(width, 2 * (uint32_t)nodes->nnodes);
    return (uint32_t)nodes->nnodes;
}

uint32_t coll_nodes_count(const struct coll_nodes *nodes, uint32_t wanted,
                          uint32_t width, uint64_t bytes)
{
    uint32_t limit = coll_nodes_most(nodes);
    uint64_t useful = bytes / SPREAD_BYTES + 1;

    if (wanted > 0)
        return least(wanted, limit);
    wanted = least(choose(nodes, width), limit);
    return useful < wanted ? (uint32_t)useful : wanted;
}

int coll_nodes_rank(const struct coll_nodes *nodes, uint32_t i, uint32_t n)
{
    uint32_t node = i % (uint32_t)nodes->nnodes;

    if (nodes->listed != NULL)
        return nodes->listed[i];
    if (nodes->nnodes == 1)
        return (int)((uint64_t)i * (uint32_t)nodes->size / n);
    return nodes->nodes[node].candidates[i / (uint32_t)nodes->nnodes];
}

int coll_nodes_node(const struct coll_nodes *nodes, uint32_t i)
{
    if (nodes->listed == NULL)
        return (int)(i % (uint32_t)nodes->nnodes);
    return nodes->listed[nodes->nnodes * NODE_CANDIDATES + (int)i];
}
