/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/process/follower.h"

#include "base/log.h"
#include "server/reach.h"

#include <errno.h>

#define LOOKS 4        /* turns between looks at the map */
#define EAGER_TURNS 40 /* each has a look, after a change: more will follow */

static void warn_of_admins(const struct cluster_auth *auth)
{
    for (unsigned i = 0; i < auth->admins_count; i++)
        if (auth->admins[i] == CLUSTER_NOBODY)
            log_warn("cluster file: admins[%u]: this host knows no such user",
                     i);
}

static void warn_if_open(const struct cluster *cluster,
                         const struct cluster_server *server)
{
    if (cluster->auth.kind == AUTH_NONE && srv_is_reachable(cluster, server))
        log_warn("no authentication: whoever reaches %s may act as any user; "
                 "'auth: munge' in the cluster file closes the cluster",
                 server->node);
}

int follower_start(struct follower *follower, struct host *host,
                   const char *file)
{
    const struct cluster_server *server;
    int rc;

    *follower = (struct follower){.host = host};
    sem_init(&host->reports, 0, 0);
    rc = map_open(&follower->map, host, file);
    if (rc != 0)
        return rc;
    server = cluster_server(host->cluster, host->name);
    if (server == NULL) {
        log_error("the cluster of %s has no server %s", file, host->name);
        return -EINVAL;
    }
    warn_of_admins(&host->cluster->auth);
    warn_if_open(host->cluster, server);
    rc = target_threads_start(host);
    if (rc != 0)
        return rc;
    follower->map.is_running = true;
    map_store(&follower->map);
    if (!follower->map
             .is_silent) /* `capstan join` may follow "ready" at once */
        map_offer_entry(&follower->map);
    return 0;
}

/*
 * Check for a roll call, then switch to a new map if there is one, so that the
 * answer is based on a map that is no older than the call. @return true if
 * there is either.
 */
static bool look(struct follower *follower)
{
    struct map *map = &follower->map;
    struct cluster *next;
    bool is_called = map->registry != NULL && !map->is_silent &&
                     disks_are_called(&follower->disks, map->registry);

    map_look(map, &next);
    if (next != NULL) {
        target_threads_follow(follower->host, next);
        map_store(map); /* before a target acts on it */
    }
    map_check_file(map);
    return is_called || next != NULL;
}

bool follower_turn(struct follower *follower)
{
    struct host *host = follower->host;
    struct map *map = &follower->map;

    follower->turns++;
    follower->eager_turns -= follower->eager_turns > 0;
    if ((follower->eager_turns > 0 || follower->turns % LOOKS == 0) &&
        look(follower))
        follower->eager_turns = EAGER_TURNS;
    if (map->is_superseded)
        return false;
    if (target_threads_tend(host))
        map_store(map);
    atomic_store(&host->map_version, map->seen);
    disks_tend(&follower->disks, host, map->is_silent ? NULL : map->registry);
    if (host->threads != NULL ||
        cluster_server(host->cluster, host->name) != NULL)
        return true;
    log_warn("server %s was removed from the cluster", host->name);
    return false;
}

void follower_stop(struct follower *follower)
{
    target_threads_stop(follower->host);
    map_close(&follower->map);
}
