/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What all files of the same ranks share, whichever communicators they were opened
 * on: the nodes, and each node's pool of ring buffers. A group holds no object of
 * MPI, so each process drops its idle groups by itself.
 *
 * Units    seconds.
 * Threads  any; a group is read-only once made.
 * Failure  see the calls.
 */
#ifndef CAPSTAN_ADIO_COLL_GROUP_H
#define CAPSTAN_ADIO_COLL_GROUP_H

#include "adio/coll/core/ring.h"

struct coll_group {
    struct coll_group *prev, *next;
    unsigned refs;
    uint64_t key; /* a hash of the processes, in their order, and of `list` */
    uint64_t id;  /* random; the same on the ranks that have made it together */
    char list[256]; /* cb_config_list */
    struct coll_nodes nodes;
    struct ring_pool pool;
    double round_trip_s; /* between nodes, on idle links; roughly */
};

/** Find a communicator's group, or make it. Collective, blocking.
 *  @return a reference; NULL on all ranks if one lacks memory or a communicator. */
struct coll_group *coll_group_join(MPI_Comm comm, const char *list);

/** Get another reference. @return NULL if the group has been dropped. */
struct coll_group *coll_group_get(uint64_t id);

/** Give a reference up, and set *group_p to NULL, which it may be. */
void coll_group_put(struct coll_group **group_p);

/** Drop all groups that have no reference. */
void coll_groups_drop(void);

/** True if all ranks say so. Collective, blocking. */
bool coll_all_have(MPI_Comm comm, bool mine);

#endif
