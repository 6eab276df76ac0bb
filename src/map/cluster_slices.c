/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks the field `erasure_coding` of a cluster file, and gives the servers
 * their slice targets (slices.h).
 */
#include "map/cluster_raw.h"

#include "base/format.h"
#include "base/mem.h"
#include "map/slices.h"

#include <errno.h>
#include <string.h>

static int give_to_server(struct cluster *cluster,
                          const struct cluster_target *target)
{
    struct cluster_server *server =
        &cluster->servers[target->server - cluster->servers];
    const struct cluster_target **list = mem_grow(
        server->slice_targets, server->nslice_targets + 1, sizeof(*list));

    if (list == NULL)
        return -ENOMEM;
    server->slice_targets = list;
    list[server->nslice_targets++] = target;
    return 0;
}

static enum slice_state find_state(const char *name)
{
    enum slice_state state = SLICE_LOST;

    while (state != SLICE_NONE && strcmp(name, slices_state_name(state)) != 0)
        state--;
    return state;
}

static int take_slice_target(const struct cluster_source *source,
                             const struct raw_target *raw,
                             struct cluster *cluster)
{
    struct cluster_target *target =
        &cluster->slice_targets[cluster->nslice_targets];
    const struct cluster_target *first;
    const char *wrong = NULL;

    *target =
        (struct cluster_target){.id = (uint16_t)raw_number(raw->id),
                                .replaces = COPY_NONE,
                                .service = raw->service,
                                .directory = raw->directory,
                                .is_buffered = true,
                                .server = cluster_server(cluster, raw->server),
                                .slice_state = find_state(raw->state),
                                .host = (unsigned)raw_number(raw->host)};
    if (target->slice_state == SLICE_NONE)
        wrong = "its state is none of new, active, draining and lost";
    else if (target->id > cluster->coding.last_id)
        wrong = "its id is above last_target";
    else if (target->server == NULL)
        wrong = "its server is not in the map";
    else if (cluster_target(cluster, target->id) != NULL)
        wrong = "another target has this id";
    else if (cluster->nslice_targets > 0 && target[-1].id > target->id)
        wrong = "it is out of order";
    if (wrong != NULL)
        return cluster_refuse(
            source,
            FORMATTED("erasure_coding.targets[%u]", cluster->nslice_targets),
            "slice target %u of server %.64s: %s", target->id, raw->server,
            wrong);
    first = cluster_entry(target->server, 0);
    if (first != NULL) { /* a slice target has no `buffered` of its own */
        target->is_buffered = first->is_buffered;
        target->caches_all = first->caches_all;
    }
    cluster->nslice_targets++;
    return give_to_server(cluster, target);
}

int cluster_check_slices(const struct cluster_source *source,
                         struct cluster *cluster)
{
    const struct raw_coding *raw = &cluster->raw->erasure_coding;
    int rc = 0;

    cluster->coding = (struct cluster_coding){
        .data_slices = (unsigned)raw_number(raw->data_slices),
        .per_host = (unsigned)raw_number(raw->per_host),
        .last_id = (uint16_t)raw_number(raw->last_target)};
    if (cluster->coding.data_slices != 0)
        rc = cluster_check_number(source, "erasure_coding.data_slices",
                                  raw->data_slices, SLICES_DATA_MIN,
                                  SLICES_DATA_MAX);
    if (rc != 0 || raw->targets_count == 0)
        return rc;
    cluster->slice_targets =
        mem_calloc(raw->targets_count, sizeof(*cluster->slice_targets));
    if (cluster->slice_targets == NULL)
        return -ENOMEM;
    for (unsigned i = 0; rc == 0 && i < raw->targets_count; i++)
        rc = take_slice_target(source, &raw->targets[i], cluster);
    return rc;
}
