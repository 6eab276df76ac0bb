/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks the copies in a cluster file, and the directories for new and
 * discarded ones. Each copy belongs to an existing target and has a unique
 * number. Two copies of a target share a server only if one replaces the other.
 * Copies without a number get the lowest free ones, the target's own entry
 * first.
 */
#include "map/cluster_raw.h"

#include "map/cluster.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"

/* Return a target's entry for modification; cluster_target() gives it const. */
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

static bool replaces(const struct cluster_target *a,
                     const struct cluster_target *b)
{
    return a->replaces != COPY_NONE && a->replaces == b->copy;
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
        if (last->server == copy->server && !replaces(copy, last) &&
            !replaces(last, copy))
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

/* Return the copy that is stored in this directory of a node, or NULL. */
static const struct cluster_target *
find_copy_in(const struct cluster *cluster, const char *node, const char *path)
{
    for (unsigned i = 0; i < cluster->ntargets; i++)
        for (const struct cluster_target *copy = cluster->targets[i];
             copy != NULL; copy = copy->next)
            if (strcmp(copy->directory, path) == 0 &&
                strcmp(copy->server->node, node) == 0)
                return copy;
    return NULL;
}

static int check_discards(const struct cluster_source *source,
                          const struct cluster *cluster, unsigned index)
{
    const struct cluster_server *server = &cluster->servers[index];
    char path[CLUSTER_PATH_MAX];

    for (unsigned i = 0; i < server->discards_count; i++) {
        const struct cluster_target *user =
            find_copy_in(cluster, server->node, server->discards[i]);

        snprintf(path, sizeof(path), "servers[%u].discards[%u]", index, i);
        if (user != NULL)
            return cluster_refuse(source, path,
                                  "is to be deleted, and cannot hold target %u",
                                  user->id);
    }
    return 0;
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
    for (unsigned i = 0; rc == 0 && i < cluster->servers_count; i++)
        rc = check_discards(source, cluster, i);
    return rc;
}

int cluster_list_add(char ***list, unsigned *count, const char *text)
{
    char **grown = mem_grow(*list, *count + 1, sizeof(**list));

    if (grown == NULL)
        return -ENOMEM;
    *list = grown;
    grown[*count] = mem_strdup(text);
    if (grown[*count] == NULL)
        return -ENOMEM;
    (*count)++;
    return 0;
}

void cluster_list_clear(char ***list, unsigned *count)
{
    while (*count > 0)
        free((*list)[--*count]);
    free(*list);
    *list = NULL;
}

const char *cluster_first_disk(const struct raw_server *raw,
                               char path[PATH_MAX])
{
    const struct raw_target *first = raw->targets_count > 0  ? raw->targets
                                     : raw->copies_count > 0 ? raw->copies
                                                             : NULL;
    char *slash;

    if (raw->directory != NULL || first == NULL || first->device != NULL)
        return raw->directory;
    snprintf(path, PATH_MAX, "%s", first->directory);
    slash = strrchr(path, '/');
    if (slash != NULL)
        *slash = '\0';
    return path;
}

int cluster_take_disks(const struct raw_server *raw,
                       struct cluster_server *server)
{
    char path[PATH_MAX];
    const char *first = cluster_first_disk(raw, path);
    int rc = first != NULL
                 ? cluster_list_add(&server->disks, &server->disks_count, first)
                 : 0;

    server->is_disk_implied = first == path;
    for (unsigned i = 0; rc == 0 && i < raw->disks_count; i++)
        rc = cluster_list_add(&server->disks, &server->disks_count,
                              raw->disks[i]);
    return rc;
}
