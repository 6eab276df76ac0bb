/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A shared read: the nodes are dealt into `groups`, and each group wants its
 * part of the file. Lanes, routes and the size of chunks are the engine's own
 * choice (adio/coll/core/route.h). One rank stands for a node.
 *
 * Only cards are stations. A chunk passes the sender's card and, from wire_ns
 * after its first byte, the receiver's. The first node of a lane has FLOW_READS
 * chunks asked of the servers; every node sends a chunk on when it has come.
 */
#include "adio/coll/share/flow.h"
#include "benchmarks/scale_model.h"

#include <stdio.h>
#include <stdlib.h>

#define AT_CARD                                                                \
    (1u << 31) /* an event: a chunk begins to arrive; else it is there */

struct lane {
    struct coll_member *members; /* rank: the index of its node in the group */
    unsigned group;
    unsigned server;
    uint64_t left; /* chunks not yet asked of the server */
};

struct model {
    struct world world;
    unsigned ngroups;
    unsigned nmembers; /* of a group */
    struct lane *lanes;
    unsigned nlanes;
    struct coll_traffic traffic;
    uint64_t chunk_ns;
    uint64_t messages;
};

static void *make(size_t n, size_t size)
{
    void *memory = calloc(n, size);

    if (memory == NULL)
        exit(1);
    return memory;
}

static struct server *node_of(struct model *model, const struct lane *lane,
                              unsigned member)
{
    return &model->world.nodes[member * model->ngroups + lane->group];
}

static void send(struct model *model, struct server *from,
                 const struct lane *lane, unsigned to)
{
    struct world *world = &model->world;
    uint64_t sent_ns =
        station_serve(&from->out, world->now_ns, model->chunk_ns);

    queue_push(
        &world->queue, sent_ns - model->chunk_ns + (uint64_t)world->set.wire_ns,
        AT_CARD | ((unsigned)(lane - model->lanes) * model->nmembers + to));
}

static void read_next(struct model *model, struct lane *lane, unsigned member)
{
    if (lane->left == 0)
        return;
    lane->left--;
    send(model, &model->world.servers[lane->server], lane, member);
}

static void arrive(struct model *model, uint32_t what)
{
    struct world *world = &model->world;
    struct lane *lane = &model->lanes[(what & ~AT_CARD) / model->nmembers];
    unsigned member = (what & ~AT_CARD) % model->nmembers;
    const struct coll_route *route = &lane->members[member].route;
    struct server *node = node_of(model, lane, member);

    if (what & AT_CARD) {
        queue_push(&world->queue,
                   station_serve(&node->in, world->now_ns, model->chunk_ns),
                   what & ~AT_CARD);
        return;
    }
    if (route->from == COLL_NO_RANK)
        read_next(model, lane, member);
    for (int i = 0; i < COLL_ROUTE_WITHIN; i++)
        if (route->to[i] != COLL_NO_RANK) {
            model->messages++;
            send(model, node, lane, (unsigned)route->to[i]);
        }
}

static void start_lane(struct model *model, struct lane *lane, unsigned owner)
{
    lane->members = make(model->nmembers, sizeof(*lane->members));
    lane->server = owner % model->world.nservers;
    for (unsigned i = 0; i < model->nmembers; i++)
        lane->members[i] = (struct coll_member){.rank = (int)i, .node = i};
    model->traffic.lane = owner;
    coll_route_members(lane->members, model->nmembers, &model->traffic);
    for (int i = 0; i < FLOW_READS; i++)
        read_next(model, lane, owner % model->nmembers);
}

/* Each group has a lane in the realm of each aggregator. */
static void start(struct model *model, uint64_t bytes)
{
    uint64_t chunk = coll_route_chunk_bytes(bytes, model->nmembers);
    uint64_t nchunks = (bytes + chunk - 1) / chunk;
    uint64_t nstripes =
        (bytes - 1) / ((uint64_t)model->world.set.stripe_kib << 10) + 1;
    unsigned owners =
        (unsigned)(nstripes < model->world.nnodes ? nstripes
                                                  : model->world.nnodes);

    model->traffic = (struct coll_traffic){bytes, chunk, 0};
    model->chunk_ns =
        (uint64_t)((double)chunk * 8 / model->world.set.card_gbit);
    model->nlanes = owners * model->ngroups;
    model->lanes = make(model->nlanes, sizeof(*model->lanes));
    for (unsigned i = 0; i < model->nlanes; i++) {
        unsigned owner = i / model->ngroups;

        model->lanes[i].group = i % model->ngroups;
        model->lanes[i].left = nchunks / owners + (owner < nchunks % owners);
        start_lane(model, &model->lanes[i], owner);
    }
}

void share_run(const struct scale *set)
{
    static struct model model;
    struct world *world = &model.world;
    double total = set->file_mib * (1 << 20), least_ns;
    struct event event;

    world_init(world, set);
    model.ngroups = (unsigned)set->groups;
    model.nmembers = world->nnodes / model.ngroups;
    start(&model, (uint64_t)(total / set->groups));
    while (queue_pop(&world->queue, &event)) {
        world->now_ns = event.at_ns;
        arrive(&model, event.what);
    }
    least_ns = total * 8 / set->card_gbit /
               (set->servers < set->groups ? set->servers : set->groups);
    printf("{\"servers\": %u, \"nodes\": %u, \"groups\": %u, \"mib\": %.0f, "
           "\"chunk_kib\": %u, \"ms\": %.3f, \"share\": %.3f, \"messages\": "
           "%.1f}\n",
           world->nservers, world->nnodes, model.ngroups, set->file_mib,
           (unsigned)(model.traffic.chunk_bytes >> 10),
           (double)world->now_ns / 1e6, least_ns / (double)world->now_ns,
           (double)model.messages / world->nnodes);
    for (unsigned i = 0; i < model.nlanes; i++)
        free(model.lanes[i].members);
    free(model.lanes);
    world_fini(world);
}
