/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Links to slice targets, which come and go with the map. Each is made at its
 * first call, and lasts as long as the rpc.
 *
 * Possible failure modes are: the target is retired or of a newer map, or there
 * is no memory for its link. Its calls then go to a link in the state
 * LINK_GONE, and fail at the next poll.
 */
#include "rpc/internal.h"

#include "base/mem.h"
#include "map/slices.h"

#include <stdio.h>

struct rpc_link *slice_link_find(const struct rpc *rpc, uint64_t address)
{
    uint64_t index = address - SLICES_FIRST_ID;

    return index < rpc->nslice_links ? rpc->slice_links[index] : NULL;
}

static bool make_room(struct rpc *rpc, unsigned count)
{
    struct rpc_link **links;

    if (count <= rpc->nslice_links)
        return true;
    links = mem_grow(rpc->slice_links, count, sizeof(*links));
    if (links == NULL)
        return false;
    rpc->slice_links = links;
    while (rpc->nslice_links < count)
        links[rpc->nslice_links++] = NULL;
    return true;
}

struct rpc_link *slice_link_open(struct rpc *rpc, uint16_t id)
{
    const struct cluster_target *target =
        slices_target(rpc->config.cluster, id);
    struct rpc_link *link = NULL;

    if (target != NULL && make_room(rpc, id - SLICES_FIRST_ID + 1u))
        link = mem_calloc(1, sizeof(*link));
    if (link == NULL)
        return &rpc->links[rpc->nlinks];
    link_init(rpc, link, target, 0);
    rpc->slice_links[id - SLICES_FIRST_ID] = link;
    return link;
}

void slice_links_follow(struct rpc *rpc)
{
    for (unsigned i = 0; i < rpc->nslice_links; i++) {
        struct rpc_link *link = rpc->slice_links[i];
        const struct cluster_target *next;

        if (link == NULL)
            continue;
        next = slices_target(rpc->config.cluster, link->target->id);
        if (next == NULL) {
            link_drop_peer(link);
            link->unreached = 0;
            link->state = LINK_GONE;
            rpc_later(rpc, 0);
            continue;
        }
        if (link->state == LINK_GONE)
            link->state = LINK_IDLE;
        link_turn(link, next);
    }
}

int slice_link_refuse(struct rpc_link *link)
{
    const struct cluster *cluster = link->rpc->config.cluster;
    struct rpc_call *call = link->calls;
    bool is_retired = slices_is_retired(cluster, call->target);
    int rc = slices_target(cluster, call->target) != NULL ? -ENOMEM : -ENXIO;

    if (!is_retired)
        map_doubt(link->rpc);
    rpc_call_cancel(link->rpc, call);
    snprintf(call->text, sizeof(call->text), "slice target %u %s", call->target,
             is_retired      ? "has been given up"
             : rc == -ENOMEM ? "has no link"
                             : "is not in this process's map");
    rpc_later(link->rpc, 0); /* for its next call */
    call->done(call, rc, NULL);
    return 1;
}

void slice_links_fini(struct rpc *rpc)
{
    for (unsigned i = 0; i < rpc->nslice_links; i++)
        free(rpc->slice_links[i]);
    free(rpc->slice_links);
}
