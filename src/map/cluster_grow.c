/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Adds targets to a cluster. Each goes to the disk that has the fewest so far,
 * and gets as many copies as all old targets have, on other hosts. Its port
 * follows the highest in the map, unless a program of this machine has that.
 */
#include "map/cluster_edit.h"

#include "base/mem.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define SKIPS_MAX 1000u /* ports in use, one after the other */

struct disk {
    const struct cluster_server *server;
    const char *path;
    unsigned nold, nnew; /* targets and copies */
    unsigned nprimaries; /* of the new ones */
    unsigned target;     /* the last that its host was given a copy of */
};

struct grower {
    const struct cluster *cluster;
    struct disk *disks;
    unsigned ndisks;
    unsigned *hosts; /* of each server */
    bool has_hosts;  /* false: all servers are on one */
    struct cluster_edit *edits;
    unsigned nedits;
};

static unsigned count_below(const struct cluster_target *list, unsigned count,
                            const char *path)
{
    size_t len = strlen(path);
    unsigned n = 0;

    for (unsigned i = 0; i < count; i++)
        n += strncmp(list[i].directory, path, len) == 0 &&
             list[i].directory[len] == '/';
    return n;
}

static void list_disks(struct grower *grower, bool only_empty)
{
    const struct cluster *cluster = grower->cluster;

    for (unsigned i = 0; i < cluster->servers_count; i++) {
        const struct cluster_server *server = &cluster->servers[i];

        grower->has_hosts |= grower->hosts[i] != 0;
        for (unsigned j = 0; j < server->disks_count && !server->is_leaving;
             j++) {
            struct disk disk = {.server = server, .path = server->disks[j]};

            disk.nold =
                count_below(server->targets, server->targets_count, disk.path) +
                count_below(server->copies, server->copies_count, disk.path);
            if (disk.nold == 0 || !only_empty)
                grower->disks[grower->ndisks++] = disk;
        }
    }
}

static unsigned fewest_copies(const struct cluster *cluster)
{
    unsigned fewest = COPIES_MAX;

    for (unsigned i = 0; i < cluster->ntargets; i++)
        if (cluster_lasting_copies(cluster->targets[i]) < fewest)
            fewest = cluster_lasting_copies(cluster->targets[i]);
    return fewest;
}

static bool is_better(const struct disk *a, const struct disk *b, bool is_first)
{
    if (a->nold + a->nnew != b->nold + b->nnew)
        return a->nold + a->nnew < b->nold + b->nnew;
    return is_first && a->nprimaries < b->nprimaries;
}

/*
 * Put one copy of a new target on the least used disk.
 * @return false if every disk is on a host that has a copy of the target.
 */
static bool place(struct grower *grower, uint16_t target, bool is_first)
{
    const struct cluster_server *servers = grower->cluster->servers;
    struct disk *best = NULL, *end = grower->disks + grower->ndisks;

    for (struct disk *disk = grower->disks; disk < end; disk++)
        if (disk->target != target &&
            (best == NULL || is_better(disk, best, is_first)))
            best = disk;
    if (best == NULL)
        return false;
    best->nnew++;
    best->nprimaries += is_first;
    for (struct disk *disk = grower->disks; disk < end; disk++)
        if (grower->has_hosts ? grower->hosts[disk->server - servers] ==
                                    grower->hosts[best->server - servers]
                              : disk->server == best->server)
            disk->target = target;
    grower->edits[grower->nedits++] = (struct cluster_edit){
        .kind = is_first ? CLUSTER_EDIT_TARGET : CLUSTER_EDIT_COPY,
        .target = target,
        .server = best->server->name,
        .disk = best->path,
        .replaces = COPY_NONE};
    return true;
}

static int plan(struct grower *grower, const struct cluster_growth *growth,
                char *text)
{
    const struct cluster *cluster = grower->cluster;
    unsigned last = cluster->target_ids[cluster->ntargets - 1];
    unsigned count = growth->total - cluster->ntargets;
    unsigned copies = fewest_copies(cluster);

    cluster_hosts(cluster, grower->hosts);
    list_disks(grower, growth->closes);
    for (unsigned i = 0; i < count * copies; i++) {
        if (place(grower, (uint16_t)(last + 1 + i / copies), i % copies == 0))
            continue;
        snprintf(
            text, CLUSTER_TEXT_MAX,
            "new targets need %s on %u %s%s; `capstan server add` adds them",
            growth->closes ? "disks without old targets" : "disks", copies,
            grower->has_hosts ? "host" : "server", copies == 1 ? "" : "s");
        return -EINVAL;
    }
    grower->edits[grower->nedits++] =
        (struct cluster_edit){.kind = CLUSTER_EDIT_GENERATION,
                              .range = {growth->closes ? (uint16_t)(last + 1)
                                                       : cluster->target_ids[0],
                                        (uint16_t)(last + count)}};
    return 0;
}

/* True if the service is a port that is bound on an address of this machine. */
static bool is_bound_here(const char *service)
{
    struct sockaddr_in address = {
        .sin_family = AF_INET,
        .sin_port = htons((uint16_t)strtoul(service, NULL, 10))};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool is_bound;

    if (fd < 0)
        return false;
    is_bound = bind(fd, (struct sockaddr *)&address, sizeof(address)) != 0 &&
               errno == EADDRINUSE;
    close(fd);
    return is_bound;
}

static void skip_bound_ports(struct cluster_editor *editor,
                             struct cluster_edit *edit)
{
    const struct raw_server *server = find_server(editor, edit->server);
    char service[64];

    do
        editor_choose_service(editor, server, edit, service);
    while (is_bound_here(service) && ++edit->skips < SKIPS_MAX);
}

static int apply_plan(struct grower *grower, char **next_out, char *text)
{
    struct cluster_editor editor;
    int rc;

    cluster_editor_init(&editor, grower->cluster);
    for (unsigned i = 0; editor.rc == 0 && i < grower->nedits; i++) {
        if (grower->edits[i].server != NULL)
            skip_bound_ports(&editor, &grower->edits[i]);
        cluster_editor_apply(&editor, &grower->edits[i]);
    }
    rc = cluster_editor_finish(&editor, next_out);
    if (rc != 0)
        memcpy(text, editor.text, CLUSTER_TEXT_MAX);
    return rc;
}

/* Return why the requested growth is impossible, or NULL if it is possible. */
static const char *find_obstacle(const struct cluster *cluster,
                                 const struct cluster_growth *growth)
{
    unsigned last = cluster->target_ids[cluster->ntargets - 1];

    if (growth->total < cluster->ntargets)
        return "targets cannot be removed";
    if (growth->total == cluster->ntargets && growth->closes)
        return "they can be closed only when others are added";
    if (last + growth->total - cluster->ntargets > UINT16_MAX)
        return "their ids end at 65535";
    if (members_generation(&cluster->members) + 1 == GENERATIONS_MAX)
        return "they were changed 15 times, which is the limit";
    return NULL;
}

int cluster_grow(const struct cluster *cluster,
                 const struct cluster_growth *growth, char **next_out,
                 char *text)
{
    struct grower grower = {.cluster = cluster};
    const char *obstacle = find_obstacle(cluster, growth);
    size_t ndisks = 1;
    int rc = -ENOMEM;

    if (growth->total == cluster->ntargets &&
        growth->closes == cluster_is_closed(cluster, cluster->target_ids[0])) {
        *next_out = NULL;
        return 0;
    }
    if (obstacle != NULL) {
        snprintf(text, CLUSTER_TEXT_MAX, "the cluster has %u targets; %s",
                 cluster->ntargets, obstacle);
        return -EINVAL;
    }
    for (unsigned i = 0; i < cluster->servers_count; i++)
        ndisks += cluster->servers[i].disks_count;
    grower.disks = mem_calloc(ndisks, sizeof(*grower.disks));
    grower.hosts = mem_calloc(cluster->servers_count, sizeof(*grower.hosts));
    grower.edits =
        mem_calloc((size_t)growth->total * COPIES_MAX, sizeof(*grower.edits));
    snprintf(text, CLUSTER_TEXT_MAX, "out of memory");
    if (grower.disks != NULL && grower.hosts != NULL && grower.edits != NULL)
        rc = plan(&grower, growth, text);
    if (rc == 0)
        rc = apply_plan(&grower, next_out, text);
    free(grower.disks);
    free(grower.hosts);
    free(grower.edits);
    return rc;
}
