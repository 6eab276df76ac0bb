/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: one reduction gives the ranks' key, and a second shows that all
 * have found the same group under it.
 *
 * Possible failure modes: a rank has dropped the group, or threads have made two at
 * once: the ranks make a new one. A node cannot share memory: each of its ranks
 * counts as a node, so that the other nodes keep their rings.
 */
#include "adio/coll/core/group.h"

#include "base/crc32c.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/rng.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <utlist.h>

#define IDLE_MAX 4 /* groups that stay without an open file */

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct coll_group *groups; /* the one that was used last comes first */

bool coll_all_have(MPI_Comm comm, bool mine)
{
    int has = mine;

    coll_must(PMPI_Allreduce(MPI_IN_PLACE, &has, 1, MPI_INT, MPI_MIN, comm));
    return has;
}

static void destroy(struct coll_group *group)
{
    if (group == NULL)
        return;
    coll_pool_fini(&group->pool);
    coll_nodes_fini(&group->nodes);
    free(group);
}

/* Locked. */
static void keep_idle(unsigned most)
{
    struct coll_group *group, *next;
    unsigned nidle = 0;

    DL_FOREACH_SAFE (groups, group, next) {
        if (group->refs > 0 || ++nidle <= most)
            continue;
        DL_DELETE(groups, group);
        destroy(group);
    }
}

void coll_groups_drop(void)
{
    pthread_mutex_lock(&lock);
    keep_idle(0);
    pthread_mutex_unlock(&lock);
}

/* Keys are as random as ids, so this finds a group by either. */
struct coll_group *coll_group_get(uint64_t id)
{
    struct coll_group *group;

    pthread_mutex_lock(&lock);
    DL_FOREACH (groups, group)
        if (group->id == id || group->key == id)
            break;
    if (group != NULL)
        group->refs++;
    pthread_mutex_unlock(&lock);
    return group;
}

void coll_group_put(struct coll_group **group_p)
{
    struct coll_group *group = *group_p;

    if (group == NULL)
        return;
    *group_p = NULL;
    pthread_mutex_lock(&lock);
    if (--group->refs == 0) {
        DL_DELETE(groups, group);
        DL_PREPEND(groups, group);
        keep_idle(IDLE_MAX);
    }
    pthread_mutex_unlock(&lock);
}

/*
 * Measure the round-trip time between nodes; the ranks have just synchronized.
 * An Allreduce crosses the network once for each doubling of the nodes, so two
 * of them take that many round trips.
 */
static double time_round_trip(MPI_Comm comm, int nnodes)
{
    double begin_s = PMPI_Wtime();
    int doublings = 1;

    coll_all_have(comm, true);
    coll_all_have(comm, true);
    while (nnodes >> doublings > 1)
        doublings++;
    return (PMPI_Wtime() - begin_s) / doublings;
}

static void warn_of_node(MPI_Comm comm, const struct coll_nodes *nodes)
{
    static bool is_told; /* atomic */
    char host[64] = "";
    int rank;

    PMPI_Comm_rank(comm, &rank);
    if (__atomic_exchange_n(&is_told, true, __ATOMIC_RELAXED) ||
        rank != nodes->locals[0])
        return;
    gethostname(host, sizeof(host) - 1);
    log_warn(
        "the ranks on %s cannot share memory, so their collectives are "
        "slower: they need a common /dev/shm with 17 MiB free, and as much "
        "in `ulimit -f`",
        host);
}

static bool find_nodes(struct coll_group *group, MPI_Comm comm, bool is_apart)
{
    coll_nodes_fini(&group->nodes);
    if (!coll_all_have(comm, coll_nodes_init(&group->nodes, comm, group->list,
                                             is_apart) == 0))
        return false;
    if (group->nodes.nnodes > 1)
        group->round_trip_s = time_round_trip(comm, group->nodes.nnodes);
    if (group->nodes.size > 1 && group->pool.buffers == NULL)
        coll_pool_init(&group->pool, comm, &group->nodes);
    return true;
}

static bool fill(struct coll_group *group, MPI_Comm comm, const char *list)
{
    bool is_apart;

    snprintf(group->list, sizeof(group->list), "%s", list);
    if (!find_nodes(group, comm, false))
        return false;
    is_apart = group->nodes.ranks_here > 1 && group->pool.buffers == NULL;
    if (is_apart)
        warn_of_node(comm, &group->nodes);
    return group->nodes.nnodes == 1 || coll_all_have(comm, !is_apart) ||
           find_nodes(group, comm, is_apart);
}

static struct coll_group *create(MPI_Comm comm, const char *list, uint64_t key,
                                 uint64_t id)
{
    struct coll_group *group = mem_calloc(1, sizeof(*group));

    if (!coll_all_have(comm, group != NULL) || group == NULL ||
        !fill(group, comm, list)) {
        destroy(group);
        return NULL;
    }
    group->refs = 1;
    group->key = key;
    group->id = id;
    pthread_mutex_lock(&lock);
    DL_PREPEND(groups, group);
    pthread_mutex_unlock(&lock);
    return group;
}

static uint64_t part_of_key(MPI_Comm comm, const char *list)
{
    static uint64_t process; /* locked */
    uint64_t part;
    int rank;

    PMPI_Comm_rank(comm, &rank);
    pthread_mutex_lock(&lock);
    if (process == 0)
        process = rng_id();
    part = rng_mix(process + (unsigned)rank);
    pthread_mutex_unlock(&lock);
    return rng_mix(part ^ crc32c(0, list, strlen(list)));
}

struct coll_group *coll_group_join(MPI_Comm comm, const char *list)
{
    uint64_t names[] = {part_of_key(comm, list), rng_id()}, found[2];
    struct coll_group *group;

    coll_must(
        PMPI_Allreduce(MPI_IN_PLACE, names, 2, MPI_UINT64_T, MPI_BXOR, comm));
    group = coll_group_get(names[0]);
    found[0] = group != NULL ? group->id : 0;
    found[1] = ~found[0];
    coll_must(
        PMPI_Allreduce(MPI_IN_PLACE, found, 2, MPI_UINT64_T, MPI_BOR, comm));
    if (group != NULL && found[0] == ~found[1])
        return group;
    coll_group_put(&group);
    return create(comm, list, names[0], names[1]);
}
