/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One peer an aggregator, each with a request for the next round's header and
 * some places for the data of rounds: the fewer peers, the more each has under
 * way. A place has a request for the data and, of a read that other ranks want
 * too, some for passing it on. Everything is tested by one Testsome.
 *
 * Possible failure modes: a header with a code ends that peer, data under way
 * is still awaited. Memory for the largest round is taken before the first
 * request is sent, so that a receive cannot fail for want of it.
 */
#include "adio/coll/twophase/client.h"

#include "adio/coll/core/memory.h"
#include "base/mem.h"

#include <errno.h>

#define PLACE_REQS (1 + COLL_ROUTE_MAX)
#define PLACES_MIN 2   /* of a peer */
#define PLACES_IN_ALL 32 /* between nodes, if that is more */

enum { REQ_HEADER, REQ_PLACES }; /* the requests of a peer */

/* The data of a round, from its message on until it has come and gone. */
struct place {
    struct coll_round round;
    struct coll_memory memory;
    uint64_t bytes;
    int nunder_way; /* requests, and one until a read's data is passed on */
    bool is_held;   /* it is not passed on yet */
};

struct peer {
    int rank;
    const struct coll_list *list; /* in the exchange's parts */
    size_t first;                 /* runs before it are over */
    uint64_t left;                /* bytes of rounds still to come */
    uint64_t reached;             /* end of the last round taken */
    struct coll_round round;
    bool has_round; /* arrived, data not yet posted */
    uint32_t owner;
    struct place *places;
};

struct coll_client {
    struct peer *peers; /* owns the memory of their places */
    size_t npeers;
    size_t nplaces; /* of a peer */
    size_t nreqs;   /* likewise */
    MPI_Request *requests;
    int *indices;
    struct coll_scratch scratch;
};

int coll_client_create(struct coll_client **client_out)
{
    *client_out = mem_calloc(1, sizeof(**client_out));
    return *client_out == NULL ? -ENOMEM : 0;
}

static size_t count_places(const struct coll_op *op, size_t npeers)
{
    size_t n = op->context->nodes.nnodes > 1 ? PLACES_IN_ALL / npeers : 0;

    if (n < PLACES_MIN)
        return PLACES_MIN;
    return n < COLL_BUFFERS_MAX ? n : COLL_BUFFERS_MAX;
}

int coll_client_reserve(struct coll_op *op)
{
    struct coll_client *client = op->client;
    const struct coll_parts *parts = &op->exchange->parts;
    size_t i, most = 0;

    if (parts->n == 0)
        return 0;
    for (i = 0; i < parts->n; i++)
        if (parts->parts[i].list.n > most)
            most = parts->parts[i].list.n;
    client->nplaces = count_places(op, parts->n);
    client->nreqs = REQ_PLACES + client->nplaces * PLACE_REQS;
    client->peers = mem_calloc(
        parts->n, sizeof(struct peer) + client->nplaces * sizeof(struct place));
    client->requests = mem_calloc(parts->n * client->nreqs, sizeof(MPI_Request));
    client->indices = mem_calloc(parts->n * client->nreqs, sizeof(int));
    if (client->peers == NULL || client->requests == NULL ||
        client->indices == NULL)
        return -ENOMEM;
    return coll_scratch_reserve(&client->scratch, 3 * most);
}

static void await_round(struct coll_op *op, size_t i)
{
    struct peer *peer = &op->client->peers[i];

    coll_irecv(&peer->round, COLL_ROUND_BYTES, MPI_BYTE, peer->rank,
               COLL_TAG_ROUND, op->context,
               &op->client->requests[i * op->client->nreqs + REQ_HEADER]);
}

void coll_client_start(struct coll_op *op)
{
    struct coll_client *client = op->client;
    const struct coll_parts *parts = &op->exchange->parts;

    for (size_t i = 0; i < parts->n * client->nreqs; i++)
        client->requests[i] = MPI_REQUEST_NULL;
    for (size_t i = 0; i < parts->n; i++) {
        const struct coll_part *part = &parts->parts[i];

        client->peers[i] = (struct peer){
            .rank = coll_owner_rank(op, part->owner),
            .owner = part->owner,
            .list = &part->list,
            .places = (struct place *)(client->peers + parts->n) +
                      i * client->nplaces,
            .left = runs_bytes(part->list.runs, part->list.n),
        };
        await_round(op, i);
    }
    client->npeers = parts->n;
}

/* Put into scratch what a round holds of a peer's list below `to`. */
static uint64_t cut(struct coll_client *client, struct peer *peer, uint64_t to)
{
    struct coll_list *list = &client->scratch.list;
    size_t first = peer->first;

    list->n = 0;
    coll_clip_all(peer->list->runs, peer->list->n, &first, peer->round.lo, to,
                  list);
    return runs_bytes(list->runs, list->n);
}

static MPI_Request *requests_of(struct coll_op *op, size_t i,
                                const struct place *place)
{
    struct coll_client *client = op->client;
    size_t which = (size_t)(place - client->peers[i].places);

    return &client->requests[i * client->nreqs + REQ_PLACES +
                             which * PLACE_REQS];
}

static int pass_tag(const struct peer *peer)
{
    return COLL_TAG_PASS + (int)peer->owner;
}

static void receive(struct coll_op *op, const struct peer *peer,
                    struct place *place, MPI_Request *to)
{
    const struct coll_memory *memory = &place->memory;
    bool is_passed = place->round.route.from != COLL_NO_RANK;

    coll_irecv(memory->base, memory->count, memory->type,
               is_passed ? place->round.route.from : peer->rank,
               is_passed ? pass_tag(peer) : COLL_TAG_DATA,
               op->context, to);
}

static void send(struct coll_op *op, const struct peer *peer,
                 struct place *place, MPI_Request *to)
{
    const struct coll_memory *memory = &place->memory;

    coll_isend(memory->base, memory->count, memory->type, peer->rank,
               COLL_TAG_DATA, op->context, to);
    if (peer->rank != op->file->rank)
        coll_count_message(op, place->bytes, false);
}

/* The data of a read is here: others may wait for it. */
static void pass_on(struct coll_op *op, const struct peer *peer,
                    struct place *place, MPI_Request *requests)
{
    const struct coll_memory *memory = &place->memory;

    for (int i = 0; i < COLL_ROUTE_MAX; i++) {
        if (place->round.route.to[i] == COLL_NO_RANK)
            continue;
        coll_isend(memory->base, memory->count, memory->type,
                   place->round.route.to[i], pass_tag(peer), op->context,
                   &requests[1 + i]);
        place->nunder_way++;
        coll_count_message(op, place->bytes, i < COLL_ROUTE_WITHIN);
    }
}

/* Post the data of a round that has come, when a place is free. */
static void take_round(struct coll_op *op, size_t i)
{
    struct coll_client *client = op->client;
    struct peer *peer = &client->peers[i];
    struct place *place = peer->places;

    while (place->nunder_way > 0)
        if (++place == peer->places + client->nplaces)
            return;
    peer->has_round = false;
    if (peer->round.code != 0)
        return;
    place->round = peer->round;
    place->bytes = cut(client, peer, peer->round.hi);
    peer->left -= place->bytes;
    peer->reached = peer->round.hi;
    if (peer->round.valid < peer->round.hi)
        place->bytes = cut(client, peer, peer->round.valid);
    op->bytes += place->bytes;
    if (place->bytes > 0 && place->round.route.from != COLL_SPARED) {
        coll_memory_make(&client->scratch, &client->scratch.list,
                         op->verb == COLL_READ ? COLL_RECEIVE : COLL_SEND,
                         &place->memory);
        (op->verb == COLL_READ ? receive : send)(op, peer, place,
                                                 requests_of(op, i, place));
        place->is_held = op->verb == COLL_READ;
        place->nunder_way = 1 + place->is_held;
    }
    while (peer->first < peer->list->n &&
           run_end(&peer->list->runs[peer->first]) <= peer->round.hi)
        peer->first++;
    if (peer->left > 0)
        await_round(op, i);
}

static void release(struct place *place)
{
    if (--place->nunder_way == 0)
        coll_memory_free(&place->memory);
}

static struct place *oldest_held(const struct coll_client *client, size_t i)
{
    struct place *places = client->peers[i].places, *oldest = NULL;

    for (size_t k = 0; k < client->nplaces; k++)
        if (places[k].is_held &&
            (oldest == NULL || places[k].round.number < oldest->round.number))
            oldest = &places[k];
    return oldest;
}

/* The rounds of an owner have one tag, so they are passed on in their order. */
static void pass_in_order(struct coll_op *op, size_t i)
{
    struct place *place;

    while ((place = oldest_held(op->client, i)) != NULL &&
           place->nunder_way == 1) {
        pass_on(op, &op->client->peers[i], place, requests_of(op, i, place));
        place->is_held = false;
        release(place);
    }
}

/* Request `index` is over. */
static void end_request(struct coll_op *op, int index)
{
    size_t i = (size_t)index / op->client->nreqs;
    size_t which = (size_t)index % op->client->nreqs;
    struct peer *peer = &op->client->peers[i];

    if (which == REQ_HEADER) {
        peer->has_round = true;
        return;
    }
    release(&peer->places[(which - REQ_PLACES) / PLACE_REQS]);
    pass_in_order(op, i);
}

bool coll_client_step(struct coll_op *op)
{
    struct coll_client *client = op->client;
    int n = 0;
    size_t i;

    if (client->npeers == 0)
        return true;
    coll_must(PMPI_Testsome((int)(client->npeers * client->nreqs), client->requests, &n,
                            client->indices, MPI_STATUSES_IGNORE));
    for (int k = 0; n != MPI_UNDEFINED && k < n; k++)
        end_request(op, client->indices[k]);
    for (i = 0; i < client->npeers; i++)
        if (client->peers[i].has_round)
            take_round(op, i);
    for (i = 0; i < client->npeers * client->nreqs; i++)
        if (client->requests[i] != MPI_REQUEST_NULL)
            return false;
    for (i = 0; i < client->npeers; i++)
        if (client->peers[i].has_round)
            return false;
    return true;
}

int coll_client_missing(const struct coll_client *client, struct coll_list *out)
{
    int rc = 0;

    for (size_t i = 0; i < client->npeers && rc == 0; i++) {
        const struct peer *peer = &client->peers[i];
        size_t first = peer->first;

        rc = coll_clip_all(peer->list->runs, peer->list->n, &first,
                           peer->reached, UINT64_MAX, out);
    }
    return rc;
}

void coll_client_reset(struct coll_client *client)
{
    free(client->peers);
    free(client->requests);
    free(client->indices);
    client->peers = NULL;
    client->requests = NULL;
    client->indices = NULL;
    client->npeers = 0;
}

void coll_client_free(struct coll_client **client_p)
{
    struct coll_client *client = *client_p;

    if (client == NULL)
        return;
    coll_client_reset(client);
    coll_scratch_fini(&client->scratch);
    free(client);
    *client_p = NULL;
}
