/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A shared read: the nodes are dealt into `groups`, and each group wants its
 * part of the file. Lanes, routes, the size of chunks and the windows are the
 * engine's own (adio/coll/core/route.h, window.h). One rank stands for a node.
 *
 * Only cards are stations. A chunk passes the sender's card and, a wire's time
 * after its first byte, the receiver's. The first node of a lane asks a server
 * for chunks. Every node sends on those that have come, the farthest first, and
 * a send is under way until the receiver's answer is back. Requests and answers
 * wait for a card but take none of its time.
 *
 * Before and after, the ranks agree: that takes the time of the wires alone.
 * TCP's congestion control is not modelled.
 */
#include "adio/coll/share/flow.h"
#include "base/mem.h"
#include "benchmarks/src/scale_model.h"

#include <stdio.h>
#include <stdlib.h>

#define NONE UINT32_MAX

/* An event is the number of a transfer, one of its two receivers, and a stage. */
enum stage { AT_SERVER, AT_CARD, ARRIVED, ANSWERED, STAGES };

struct lane {
    struct coll_member *members; /* rank: the index of its node in the group */
    unsigned group;
    unsigned server;
    unsigned reader; /* a member */
    struct coll_window reads;
    unsigned nreading;
    uint64_t nchunks;
    uint64_t nasked;
    uint32_t next; /* lane of the same reader, or NONE */
};

struct node {
    struct coll_window sends;
    unsigned nsending;
    struct queue waiting; /* a lane for each chunk, by how far it has to go */
    uint64_t nleaving;    /* chunks, in all */
    uint64_t nsent;
    uint32_t first; /* lane that it reads, or NONE */
};

struct transfer {
    uint32_t lane;   /* or, while unused, the next such transfer */
    uint32_t sender; /* a member; NONE: a read */
    unsigned npending;
    struct coll_stamp start;
};

struct model {
    struct world world;
    unsigned ngroups;
    unsigned nmembers; /* of a group */
    struct lane *lanes;
    unsigned nlanes;
    struct node *nodes;
    struct transfer *transfers;
    size_t ntransfers, transfers_room;
    uint32_t unused;
    struct coll_traffic traffic;
    uint64_t chunk_ns;
    uint64_t server_ns; /* of the wire between a server and a node */
    uint64_t node_ns;   /* between two nodes */
    uint64_t end_ns;    /* when the last chunk arrived */
    uint64_t messages;
    unsigned most_sending;
};

static void *make(size_t n, size_t size)
{
    void *memory = calloc(n, size);

    if (memory == NULL)
        exit(1);
    return memory;
}

static unsigned node_of(const struct model *model, const struct lane *lane,
                        unsigned member)
{
    return member * model->ngroups + lane->group;
}

static double now_s(const struct model *model)
{
    return (double)model->world.now_ns / 1e9;
}

static uint32_t begin_transfer(struct model *model, uint32_t lane,
                               uint32_t sender,
                               const struct coll_window *window)
{
    uint32_t i = model->unused;

    if (i != NONE)
        model->unused = model->transfers[i].lane;
    else if (mem_reserve(&model->transfers, &model->transfers_room,
                         model->ntransfers + 1, sizeof(struct transfer)) == 0)
        i = (uint32_t)model->ntransfers++;
    else
        exit(1);
    model->transfers[i] = (struct transfer){
        lane, sender, 0, coll_window_stamp(window, now_s(model))};
    return i;
}

static void end_transfer(struct model *model, uint32_t i,
                         struct coll_window *window)
{
    coll_window_measure(window, &model->transfers[i].start,
                        model->traffic.chunk_bytes, now_s(model));
    model->transfers[i].lane = model->unused;
    model->unused = i;
}

static uint32_t event_of(uint32_t transfer, unsigned receiver, enum stage stage)
{
    return (transfer * COLL_ROUTE_WITHIN + receiver) * STAGES + stage;
}

/* A chunk, or a message without data, leaves a card. */
static void emit(struct model *model, struct station *card, uint64_t wire_ns,
                 uint32_t event)
{
    uint64_t ns = event % STAGES == AT_CARD ? model->chunk_ns : 0;

    queue_push(&model->world.queue,
               station_serve(card, model->world.now_ns, ns) - ns + wire_ns,
               event);
}

static void start_reads(struct model *model, unsigned at)
{
    const struct node *node = &model->nodes[at];
    uint64_t nleaving = model->nmembers > 2 ? node->nleaving : 0;

    for (uint32_t i = node->first; i != NONE; i = model->lanes[i].next) {
        struct lane *lane = &model->lanes[i];
        unsigned window = coll_window_size(&lane->reads);
        uint64_t due =
            flow_steps_due(lane->nchunks, node->nsent, nleaving, &lane->reads);

        for (; lane->nasked < due && lane->nreading < window; lane->nasked++) {
            lane->nreading++;
            emit(model, &model->world.nodes[at].out, model->server_ns,
                 event_of(begin_transfer(model, i, NONE, &lane->reads), 0,
                          AT_SERVER));
        }
    }
}

static void start_sends(struct model *model, unsigned at)
{
    struct node *node = &model->nodes[at];
    unsigned member = at / model->ngroups;
    struct event chunk;

    while (node->nsending < coll_window_size(&node->sends) &&
           queue_pop(&node->waiting, &chunk)) {
        const int32_t *to = model->lanes[chunk.what].members[member].route.to;
        uint32_t i = begin_transfer(model, chunk.what, member, &node->sends);

        node->nsent++;
        if (++node->nsending > model->most_sending)
            model->most_sending = node->nsending;
        for (unsigned k = 0; k < COLL_ROUTE_WITHIN && to[k] != COLL_NO_RANK;
             k++) {
            model->messages++;
            model->transfers[i].npending++;
            emit(model, &model->world.nodes[at].out, model->node_ns,
                 event_of(i, k, AT_CARD));
        }
    }
}

static void arrive(struct model *model, uint32_t what, unsigned member)
{
    uint32_t i = what / STAGES / COLL_ROUTE_WITHIN;
    struct lane *lane = &model->lanes[model->transfers[i].lane];
    const struct coll_member *self = &lane->members[member];
    unsigned at = node_of(model, lane, member);

    model->end_ns = model->world.now_ns;
    if (self->route.to[0] != COLL_NO_RANK)
        queue_push(&model->nodes[at].waiting, model->nmembers - self->onward,
                   model->transfers[i].lane);
    if (model->transfers[i].sender != NONE) {
        emit(model, &model->world.nodes[at].out, model->node_ns,
             what - ARRIVED + ANSWERED);
    } else {
        lane->nreading--;
        end_transfer(model, i, &lane->reads);
    }
    start_sends(model, at);
    start_reads(model, at);
}

static void take_answer(struct model *model, uint32_t i, unsigned at)
{
    if (--model->transfers[i].npending > 0)
        return;
    model->nodes[at].nsending--;
    end_transfer(model, i, &model->nodes[at].sends);
    start_sends(model, at);
    start_reads(model, at);
}

static void handle(struct model *model, uint32_t what)
{
    struct world *world = &model->world;
    uint32_t i = what / STAGES / COLL_ROUTE_WITHIN;
    uint32_t sender = model->transfers[i].sender;
    const struct lane *lane = &model->lanes[model->transfers[i].lane];
    unsigned member = lane->reader;

    if (sender != NONE)
        member = (unsigned)lane->members[sender]
                     .route.to[what / STAGES % COLL_ROUTE_WITHIN];
    switch ((enum stage)(what % STAGES)) {
    case AT_SERVER:
        emit(model, &world->servers[lane->server].out, model->server_ns,
             event_of(i, 0, AT_CARD));
        break;
    case AT_CARD:
        queue_push(&world->queue,
                   station_serve(&world->nodes[node_of(model, lane, member)].in,
                                 world->now_ns, model->chunk_ns),
                   what - AT_CARD + ARRIVED);
        break;
    case ARRIVED:
        arrive(model, what, member);
        break;
    default:
        take_answer(model, i, node_of(model, lane, sender));
    }
}

static void lay_lane(struct model *model, struct lane *lane, unsigned owner)
{
    struct node *reader;

    lane->members = make(model->nmembers, sizeof(*lane->members));
    lane->server = owner % model->world.nservers;
    model->traffic.lane = owner + lane->group;
    lane->reader = model->traffic.lane % model->nmembers;
    for (unsigned i = 0; i < model->nmembers; i++)
        lane->members[i] = (struct coll_member){.rank = (int)i, .node = i};
    coll_route_members(lane->members, model->nmembers, &model->traffic);
    for (unsigned i = 0; i < model->nmembers; i++)
        if (lane->members[i].route.to[0] != COLL_NO_RANK)
            model->nodes[node_of(model, lane, i)].nleaving += lane->nchunks;
    coll_window_open(&lane->reads,
                     &FLOW_READ_LIMITS(model->traffic.chunk_bytes));
    reader = &model->nodes[node_of(model, lane, lane->reader)];
    lane->next = reader->first;
    reader->first = (uint32_t)(lane - model->lanes);
}

/* Each group has a lane in the realm of each aggregator. */
static void start(struct model *model, uint64_t bytes)
{
    const struct world *world = &model->world;
    uint64_t chunk = coll_route_chunk_bytes(bytes, model->nmembers);
    uint64_t nchunks = (bytes + chunk - 1) / chunk;
    uint64_t nstripes =
        (bytes - 1) / ((uint64_t)world->set.stripe_kib << 10) + 1;
    unsigned owners =
        (unsigned)(nstripes < world->nnodes ? nstripes : world->nnodes);

    model->traffic = (struct coll_traffic){bytes, chunk, 0};
    model->chunk_ns = (uint64_t)((double)chunk * 8 / world->set.card_gbit);
    model->server_ns = (uint64_t)(world->set.wire_ns + world->set.link_ns);
    model->node_ns = model->server_ns + (uint64_t)world->set.link_ns;
    model->unused = NONE;
    model->nodes = make(world->nnodes, sizeof(*model->nodes));
    for (unsigned i = 0; i < world->nnodes; i++) {
        model->nodes[i].first = NONE;
        coll_window_open(
            &model->nodes[i].sends,
            &FLOW_SEND_LIMITS(chunk, (double)model->node_ns / 5e8));
    }
    model->nlanes = owners * model->ngroups;
    model->lanes = make(model->nlanes, sizeof(*model->lanes));
    for (unsigned i = 0; i < model->nlanes; i++) {
        unsigned owner = i / model->ngroups;

        model->lanes[i].group = i % model->ngroups;
        model->lanes[i].nchunks = nchunks / owners + (owner < nchunks % owners);
        lay_lane(model, &model->lanes[i], owner);
    }
    for (unsigned i = 0; i < world->nnodes; i++)
        start_reads(model, i);
}

/* CLASSIFY and AGREE (adio/coll/core/combine.h), and ASSIGN where lists differ.
 * READY goes beside the first reads. */
static uint64_t agreement_ns(const struct model *model)
{
    uint64_t hops = 1;

    if (model->world.nnodes > COLL_FEW_RANKS)
        for (hops = 0; 1ull << hops / 2 < model->world.nnodes; hops += 2)
            continue;
    return (2 * hops + (model->ngroups > 1)) * model->node_ns;
}

static void finish(struct model *model)
{
    for (unsigned i = 0; i < model->nlanes; i++)
        free(model->lanes[i].members);
    for (unsigned i = 0; i < model->world.nnodes; i++)
        queue_fini(&model->nodes[i].waiting);
    free(model->lanes);
    free(model->nodes);
    free(model->transfers);
    world_fini(&model->world);
}

void share_run(const struct scale *set)
{
    static struct model model;
    struct world *world = &model.world;
    double total = set->file_mib * (1 << 20), least_ns, took_ns;
    struct event event;

    world_init(world, set);
    model.ngroups = (unsigned)set->groups;
    model.nmembers = world->nnodes / model.ngroups;
    start(&model, (uint64_t)(total / set->groups));
    while (queue_pop(&world->queue, &event)) {
        world->now_ns = event.at_ns;
        handle(&model, event.what);
    }
    took_ns = (double)(model.end_ns + agreement_ns(&model));
    least_ns = total * 8 / set->card_gbit /
               (set->servers < set->groups ? set->servers : set->groups);
    printf("{\"servers\": %u, \"nodes\": %u, \"groups\": %u, \"mib\": %.0f, "
           "\"round_trip_us\": %.0f, \"chunk_kib\": %u, \"window\": %u, "
           "\"ms\": %.3f, \"share\": %.3f, \"messages\": %.1f}\n",
           world->nservers, world->nnodes, model.ngroups, set->file_mib,
           (double)model.node_ns / 500,
           (unsigned)(model.traffic.chunk_bytes >> 10), model.most_sending,
           took_ns / 1e6, least_ns / took_ns,
           (double)model.messages / world->nnodes);
    finish(&model);
}
