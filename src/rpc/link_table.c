/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The table of links: one for each target, and on request one for each of its
 * copies. It follows the map, and answers questions about a target's link.
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/rng.h"

#include <assert.h>

void link_init(struct rpc *rpc, struct rpc_link *link,
               const struct cluster_target *target, uint64_t place)
{
    link->rpc = rpc;
    link->target = target;
    link->address = target->id | place << 16;
    link->client = rpc->config.client ^ place << 56; /* a session of its own */
    link->peer = NET_PEER_NONE;
    link->next_number = rpc->first_number != 0 ? rpc->first_number : 1;
    /* An answer to HELLO does not say whose it is, and one for an earlier caller
     * at this address may still come. */
    link->hello_number = (rng_mix(link->client) >> 1) + rpc->first_number;
    link->hello_first = link->hello_number + 1;
}

int links_init(struct rpc *rpc)
{
    const struct cluster *cluster = rpc->config.cluster;

    rpc->nlinks = cluster->ntargets;
    rpc->links = mem_calloc(rpc->nlinks + 1, sizeof(*rpc->links));
    if (rpc->links == NULL)
        return -ENOMEM;
    link_init(rpc, &rpc->links[rpc->nlinks], cluster->targets[0], 0);
    rpc->links[rpc->nlinks].state = LINK_GONE;
    for (unsigned i = 0; i < rpc->nlinks; i++) {
        link_init(rpc, &rpc->links[i], cluster->targets[i], 0);
        if (cluster->targets[i]->next != NULL)
            rpc->links[i].first = cluster->targets[i];
    }
    return rpc->config.target != 0 ? rpc_reach_copies(rpc, rpc->config.target)
                                   : 0;
}

void links_fini(struct rpc *rpc)
{
    for (unsigned i = 0; rpc->links != NULL && i < rpc->nlinks; i++)
        free(rpc->links[i].fixed);
    free(rpc->links);
    slice_links_fini(rpc);
}

static struct rpc_link *copy_link(struct rpc_link *link, uint64_t place)
{
    if (place == 0)
        return link;
    if (link->fixed == NULL || place > COPIES_MAX ||
        link->fixed[place - 1].rpc == NULL)
        return NULL;
    return &link->fixed[place - 1];
}

struct rpc_link *link_find(const struct rpc *rpc, uint64_t address)
{
    const struct cluster *cluster = rpc->config.cluster;
    unsigned low = 0, high = cluster->ntargets;
    uint16_t target = (uint16_t)address;
    unsigned middle;

    while (low < high) {
        middle = (low + high) / 2;
        if (cluster->target_ids[middle] == target)
            return copy_link(&rpc->links[middle], address >> 16);
        if (cluster->target_ids[middle] < target)
            low = middle + 1;
        else
            high = middle;
    }
    return slice_link_find(rpc, address);
}

/* Create or update each copy's link. Those of removed copies stay for calls. */
static void fix_links(struct rpc_link *link, const struct cluster_target *copy)
{
    struct rpc_link *fixed;

    for (; copy != NULL; copy = copy->next) {
        fixed = &link->fixed[copy->copy];
        if (fixed->rpc == NULL)
            link_init(link->rpc, fixed, copy, copy->copy + 1u);
        else
            link_turn(fixed, copy);
    }
}

int rpc_reach_copies(struct rpc *rpc, uint16_t target)
{
    struct rpc_link *link = link_find(rpc, target);

    if (link == NULL || link->fixed != NULL ||
        link->target->slice_state != SLICE_NONE)
        return 0;
    link->fixed = mem_calloc(COPIES_MAX, sizeof(*link->fixed));
    if (link->fixed == NULL)
        return -ENOMEM;
    fix_links(link, cluster_target(rpc->config.cluster, target));
    return 0;
}

static void follow(struct rpc_link *link, const struct cluster *next)
{
    const struct cluster_target *first = cluster_target(next, link->target->id);
    const struct cluster_target *same =
        cluster_copy(next, first->id, link->target->copy);

    link->first = first->next != NULL ? first : NULL;
    link_turn(link, same != NULL ? same : first);
    if (link->fixed != NULL)
        fix_links(link, first);
}

void rpc_follow(struct rpc *rpc, const struct cluster *next)
{
    rpc->config.cluster = next;
    rpc->map.has_followed = true;
    join_follow(rpc);
    for (unsigned i = 0; i < rpc->nlinks; i++)
        follow(&rpc->links[i], next);
    slice_links_follow(rpc);
}

const struct cluster_target *rpc_reached(const struct rpc *rpc, uint16_t target)
{
    const struct rpc_link *link = link_find(rpc, target);

    return link != NULL && (link->state == LINK_READY || link->is_resting)
               ? link->target
               : NULL;
}

uint64_t rpc_starts(const struct rpc *rpc, uint16_t target)
{
    const struct rpc_link *link = link_find(rpc, target);

    return link != NULL ? link->starts : 0;
}

bool rpc_has_joined(const struct rpc *rpc, uint16_t target, unsigned place)
{
    const struct rpc_link *link =
        link_find(rpc, target | (uint64_t)place << 16);

    return link != NULL && link->has_joined;
}

static bool is_unreached(const struct rpc_link *link, uint64_t now)
{
    return link->failing_ns != 0 &&
           now >= link->failing_ns + RPC_UNREACHED_NS &&
           now < link->tried_ns + RPC_UNREACHED_NS;
}

bool rpc_is_unreached(const struct rpc *rpc, uint16_t target, unsigned place)
{
    const struct rpc_link *link =
        link_find(rpc, target | (uint64_t)place << 16);

    return link != NULL && is_unreached(link, clock_now(rpc->config.clock));
}

uint16_t rpc_next_unreached(const struct rpc *rpc, uint16_t after)
{
    uint64_t now = clock_now(rpc->config.clock);
    uint16_t first = 0, id;

    for (unsigned i = 0; i < rpc->nlinks; i++) {
        id = rpc->config.cluster->target_ids[i];
        if (!is_unreached(&rpc->links[i], now))
            continue;
        if (id > after)
            return id;
        first = first != 0 ? first : id;
    }
    return first;
}

size_t rpc_eager_max(const struct rpc *rpc, uint16_t target)
{
    const struct rpc_link *link = link_find(rpc, target);

    if (link == NULL || link->peer == NET_PEER_NONE)
        return 0;
    return net_eager_max(rpc->config.net, link->peer);
}

uint64_t rpc_next_number(const struct rpc *rpc, uint16_t target)
{
    const struct rpc_link *link = link_find(rpc, target);

    return link != NULL ? link->next_number : 0;
}

void rpc_number_from(struct rpc *rpc, uint64_t first)
{
    uint64_t step = first - rpc->first_number;

    rpc->first_number = first;
    for (unsigned i = 0; i < rpc->nlinks; i++) {
        assert(rpc->links[i].calls == NULL);
        rpc->links[i].next_number = first;
        /* The server compares these with those of the client's last process. */
        rpc->links[i].hello_number += step;
        rpc->links[i].hello_first = rpc->links[i].hello_number + 1;
    }
}
