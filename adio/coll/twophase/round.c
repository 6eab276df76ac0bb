/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One round of an aggregator: a slice of packed space, so a range lo .. hi - 1
 * of the file of which exactly the wanted parts have a place in the buffer.
 *
 * A client that wants something in the range gets a coll_round message; its
 * data then travels in the order of its own list cut to the range, between the
 * buffer and the client's memory, without packing on either side. Clients that
 * want the same of a round are a group, found by a hash; two lists that differ
 * hash alike once in 2^64.
 *
 * Possible failure modes: no memory for a list or a datatype. A client whose
 * data cannot be described has had no round message yet, so it is still owed
 * the one that ends it.
 */
#include "adio/coll/twophase/aggregator.h"

#include "base/rng.h"

#include <errno.h>

/* Append a client's data below round.valid, as it lies in the buffer.
 * @param first_inout  as for coll_clip_all(). */
static int place(struct coll_agg *agg, const struct agg_slot *slot,
                 const struct coll_list *list, size_t *first_inout,
                 struct coll_list *out)
{
    int rc;

    agg->clip.n = 0;
    rc = coll_clip_all(list->runs, list->n, first_inout, slot->round.lo,
                       slot->round.valid, &agg->clip);
    return rc != 0 ? rc
                   : coll_space_map_all(&agg->space, &agg->clip, slot->origin,
                                        slot->buffer, out);
}

/* All that the clients want of the round. Disjoint ones form no groups. */
static int place_all(struct coll_agg *agg, struct agg_slot *slot)
{
    struct coll_list *placed = &agg->scratch.list;
    int rc = 0;

    slot->placed.n = 0;
    for (size_t i = 0; i < agg->nclients && rc == 0; i++) {
        placed->n = 0;
        rc = place(agg, slot, &agg->clients[i].list, &agg->clients[i].first, placed);
        slot->wants[i] = (struct agg_want){
            .first = (uint32_t)slot->placed.n,
            .nruns = (uint32_t)placed->n,
            .bytes = runs_bytes(placed->runs, placed->n),
            .hash = agg->is_disjoint ? rng_mix(slot->round.lo + i) : coll_list_hash(&agg->clip),
        };
        if (rc == 0)
            rc = coll_list_append(&slot->placed, placed->runs, placed->n);
    }
    return rc;
}

int coll_round_begin(struct coll_agg *agg, struct agg_slot *slot)
{
    uint64_t from = agg->next_round++ * agg->buffer_size;
    uint64_t to = from + agg->buffer_size;

    if (to > agg->space.bytes)
        to = agg->space.bytes;
    slot->origin = from;
    slot->round = (struct coll_round){
        .number = agg->next_round,
        .lo = coll_space_offset(&agg->space, from, false),
        .hi = coll_space_offset(&agg->space, to, true),
    };
    slot->round.valid = slot->round.hi;
    slot->nrequests = slot->nmemories = 0;
    return place_all(agg, slot);
}

int coll_round_unite(struct coll_agg *agg, struct agg_slot *slot)
{
    coll_union_clear(&agg->set);
    slot->list.n = 0;
    coll_union_add(&agg->set, slot->placed.runs, slot->placed.n, slot->buffer);
    return coll_union_list(&agg->set, &agg->space, slot->origin, slot->buffer,
                           &slot->list);
}

static void announce(struct coll_op *op, struct agg_slot *slot,
                     const struct coll_member *member)
{
    struct coll_peer_request *client = &op->agg->clients[member->index];
    struct coll_round *round = &slot->wants[member->index].round;

    *round = slot->round;
    round->route = member->route;
    client->left -= slot->wants[member->index].bytes;
    coll_isend(round, COLL_ROUND_BYTES, MPI_BYTE, client->rank, COLL_TAG_ROUND,
               op->context, &slot->requests[slot->nrequests++]);
    op->explain.messages += client->rank != op->file->rank;
}

static void send(struct coll_op *op, struct agg_slot *slot,
                 const struct coll_peer_request *client, uint64_t bytes)
{
    const struct coll_memory *memory = &slot->memories[slot->nmemories - 1];

    coll_isend(memory->base, memory->count, memory->type, client->rank,
               COLL_TAG_DATA, op->context,
               &slot->requests[slot->nrequests++]);
    if (client->rank != op->file->rank)
        coll_count_message(op, bytes,
                           client->node != (unsigned)op->context->nodes.here);
}

static void receive(struct coll_op *op, struct agg_slot *slot, int rank)
{
    const struct coll_memory *memory = &slot->memories[slot->nmemories - 1];

    coll_irecv(memory->base, memory->count, memory->type, rank, COLL_TAG_DATA,
               op->context, &slot->requests[slot->nrequests++]);
}

/* Describe the memory of one client's data. @return 0 or -ENOMEM. */
static int describe(struct coll_op *op, struct agg_slot *slot,
                    struct coll_peer_request *client, uint64_t *bytes_out)
{
    struct coll_agg *agg = op->agg;
    const struct agg_want *want = &slot->wants[client - agg->clients];
    struct coll_list *list = &agg->scratch.list;
    int rc;

    list->n = 0;
    if (slot->round.valid < slot->round.hi) /* the file ends here */
        rc = place(agg, slot, &client->list, &(size_t){0}, list);
    else
        rc = coll_list_append(list, &slot->placed.runs[want->first], want->nruns);
    if (rc == 0)
        rc = coll_memory_make(&agg->scratch,
                              op->verb == COLL_READ ? COLL_SEND : COLL_RECEIVE,
                              &slot->memories[slot->nmemories]);
    if (rc != 0)
        return rc;
    slot->nmemories++;
    *bytes_out = runs_bytes(list->runs, list->n);
    return 0;
}

/* The clients that want anything of a round, grouped by what they want. This
 * rank's node comes first. @return how many. */
static size_t list_members(struct coll_op *op, struct agg_slot *slot)
{
    struct coll_agg *agg = op->agg;
    uint32_t here = (uint32_t)op->context->nodes.here;
    size_t n = 0;

    for (size_t i = 0; i < agg->nclients; i++)
        if (agg->clients[i].left > 0 && slot->wants[i].bytes > 0)
            agg->members[n++] = (struct coll_member){
                .group = slot->wants[i].hash,
                .rank = agg->clients[i].rank,
                .node = (uint32_t)agg->clients[i].node - here,
                .index = i};
    coll_members_sort(agg->members, n);
    return n;
}

/* The data of a read goes to the first of a group, and on along a route. Of a
 * write the first sends it: MPI leaves open whose bytes stay. */
static int post_group(struct coll_op *op, struct agg_slot *slot,
                      struct coll_member *members, size_t n)
{
    struct coll_agg *agg = op->agg;
    struct coll_traffic traffic = {.bytes = op->all.bytes / op->all.asking};
    struct coll_member first = members[0];

    for (size_t i = 1; i < n; i++)
        if (members[i].rank == op->file->rank) {
            members[0] = members[i];
            members[i] = first;
        }
    if (describe(op, slot, &agg->clients[members->index],
                 &traffic.chunk_bytes) != 0)
        return -ENOMEM;
    coll_route_members(members, n, &traffic);
    for (size_t i = 0; i < n; i++) {
        if (op->verb == COLL_WRITE && i > 0)
            members[i].route.from = COLL_SPARED;
        announce(op, slot, &members[i]);
    }
    if (op->verb == COLL_WRITE)
        receive(op, slot, members->rank);
    else if (traffic.chunk_bytes > 0)
        send(op, slot, &agg->clients[members->index], traffic.chunk_bytes);
    return 0;
}

int coll_round_post(struct coll_op *op, struct agg_slot *slot)
{
    struct coll_member *members = op->agg->members;
    size_t n = list_members(op, slot), end = 0;
    int rc = 0;

    for (size_t i = 0; i < n && rc == 0; i = end) {
        while (end < n && members[end].group == members[i].group)
            end++;
        rc = post_group(op, slot, &members[i], end - i);
    }
    return rc;
}
