/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copies in a cluster file: each is of a target that there is, no two of one
 * target lie on the same server, and each has a number of its own. Those
 * without one get the lowest that are free, the target's own entry first.
 */
#include "map/cluster_raw.h"

#include "map/cluster.h"

#include <stdio.h>

/* The entry in the list of targets, which others see as constant. */
static struct cluster_target *entry_of(const struct cluster *cluster,
                                       uint16_t id)
{
    const struct cluster_target *found = cluster_target(cluster, id);
    const struct cluster_server *server = found != NULL ? found->server : NULL;

    return found != NULL ? &server->targets[found - server->targets] : NULL;
}

static struct cluster_target *next_of(const struct cluster_target *copy)
{
    return (struct cluster_target *)copy->next;
}

static int check_copy(const struct cluster_source *source,
                      const struct cluster *cluster, unsigned server,
                      unsigned index)
{
    struct cluster_target *copy = &cluster->servers[server].copies[index];
    struct cluster_target *last = entry_of(cluster, copy->id);
    char path[CLUSTER_PATH_MAX];
    unsigned count = 1;

    snprintf(path, sizeof(path), "servers[%u].copies[%u].id", server, index);
    if (last == NULL)
        return cluster_refuse(source, path, "there is no target %u", copy->id);
    for (;; last = next_of(last)) {
        if (last->server == copy->server)
            return cluster_refuse(source, path,
                                  "server %.64s has target %u already",
                                  copy->server->name, copy->id);
        if (last->copy == copy->copy && copy->copy != COPY_NONE) {
            snprintf(path, sizeof(path), "servers[%u].copies[%u].copy", server,
                     index);
            return cluster_refuse(source, path,
                                  "copy %u of target %u is on server %.64s",
                                  copy->copy, copy->id, last->server->name);
        }
        count++;
        if (last->next == NULL)
            break;
    }
    if (count > COPIES_MAX)
        return cluster_refuse(source, path, "target %u has more than %d copies",
                              copy->id, COPIES_MAX);
    last->next = copy;
    return 0;
}

static void number_copies(struct cluster_target *first)
{
    unsigned taken = 0, number = 0;

    for (struct cluster_target *copy = first; copy != NULL;
         copy = next_of(copy))
        taken |= copy->copy != COPY_NONE ? 1u << copy->copy : 0;
    for (struct cluster_target *copy = first; copy != NULL;
         copy = next_of(copy)) {
        if (copy->copy != COPY_NONE)
            continue;
        while (taken & 1u << number)
            number++;
        copy->copy = (uint8_t)number++;
    }
}

int cluster_check_copies(const struct cluster_source *source,
                         struct cluster *cluster)
{
    int rc = 0;

    for (unsigned i = 0; i < cluster->servers_count; i++)
        for (unsigned j = 0; rc == 0 && j < cluster->servers[i].copies_count;
             j++)
            rc = check_copy(source, cluster, i, j);
    for (unsigned i = 0; rc == 0 && i < cluster->ntargets; i++)
        number_copies(entry_of(cluster, cluster->target_ids[i]));
    return rc;
}
