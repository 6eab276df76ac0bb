/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * When every rank asks for the same as the last time (CLASSIFY tells), nothing
 * is sent: a rank splits its own runs anew, for its memory may be elsewhere,
 * and an aggregator takes the requests that were kept. Else:
 *
 * The exchange in steps: send (Issend), receive whatever comes (Improbe), enter
 * the barrier when one's sends are matched, go on receiving until it is over.
 *
 * A request of the next operation cannot arrive here: its sender has passed
 * AGREE of this one, and so has this rank.
 *
 * Possible failure modes: without memory for an incoming request it is
 * received into nothing, truncated; the sender is remembered and will be
 * told by the aggregator.
 */
#include "adio/coll/twophase/client.h"

#include "adio/coll/core/combine.h"
#include "base/mem.h"

#include <assert.h>
#include <errno.h>

static_assert(sizeof(struct coll_wire_run) == 4 * sizeof(uint64_t),
              "context->run_type is four MPI_UINT64_T");

static int reserve_requests(struct coll_peer_requests *requests, size_t n)
{
    return mem_reserve(&requests->all, &requests->room, n, sizeof(*requests->all));
}

int coll_exchange_create(struct coll_exchange **exchange_out)
{
    struct coll_exchange *exchange = mem_calloc(1, sizeof(*exchange));

    if (exchange == NULL)
        return -ENOMEM;
    if (reserve_requests(&exchange->requests, COLL_REQUESTS_MIN) != 0) {
        free(exchange);
        return -ENOMEM;
    }
    *exchange_out = exchange;
    return 0;
}

/* This rank's runs, or those of the present pass, by realm. */
static int split(struct coll_op *op, struct coll_parts *parts)
{
    struct coll_passes *passes = &op->passes;
    const struct run *runs = op->mine.runs;
    size_t n = op->mine.n;

    if (passes->n <= 1 || n == 0)
        return coll_realm_split(&op->realm, runs, n, 0, UINT64_MAX, parts);
    while (passes->first < n && run_end(&runs[passes->first]) <= passes->lo)
        passes->first++;
    return coll_realm_split(&op->realm, runs + passes->first, n - passes->first,
                            passes->lo, passes->hi, parts);
}

static int set_up(struct coll_op *op, struct coll_exchange *exchange)
{
    size_t i, nruns = 0;

    if (!op->is_second_try && split(op, &exchange->parts) != 0)
        return -ENOMEM;
    for (i = 0; i < exchange->parts.n; i++)
        nruns += exchange->parts.parts[i].list.n + 1;
    if (nruns == 0)
        return 0;
    exchange->wire = mem_grow(NULL, nruns, sizeof(*exchange->wire));
    exchange->sends = mem_calloc(exchange->parts.n, sizeof(MPI_Request));
    if (exchange->wire == NULL || exchange->sends == NULL ||
        coll_client_reserve(op) != 0) {
        coll_parts_fini(&exchange->parts);
        return -ENOMEM;
    }
    return 0;
}

static void undo_set_up(struct coll_op *op)
{
    coll_exchange_reset(op->exchange);
    coll_parts_fini(&op->exchange->parts);
    coll_client_reset(op->client);
}

/* The requests that were kept, as if they had just arrived. */
static void take_kept(struct coll_op *op)
{
    struct coll_peer_requests *requests = &op->exchange->requests;
    struct coll_peer_requests own = *requests;

    *requests = op->context->asked.exchange->requests;
    op->context->asked.exchange->requests = own;
    coll_exchange_forget(op->context);
    for (size_t i = 0; i < requests->n; i++) {
        struct coll_peer_request *peer = &requests->all[i];

        peer->request = MPI_REQUEST_NULL;
        peer->first = 0;
        peer->left = runs_bytes(peer->list.runs, peer->list.n);
    }
    op->explain.plans_reused = 1;
}

void coll_exchange_start(struct coll_op *op)
{
    struct coll_exchange *exchange = op->exchange;
    struct coll_wire_run *wire;

    if (op->is_asked) {
        take_kept(op);
        return;
    }
    if (!op->is_second_try)
        undo_set_up(op);
    if (set_up(op, exchange) != 0) {
        coll_fail_memory(op, "asking aggregators");
        return;
    }
    wire = exchange->wire;
    for (size_t i = 0; i < exchange->parts.n; i++) {
        const struct coll_part *part = &exchange->parts.parts[i];
        int to = coll_owner_rank(op, part->owner);

        *wire =
            (struct coll_wire_run){.offset = (unsigned)op->context->nodes.here};
        coll_list_encode(&part->list, wire + 1);
        coll_issend(wire, (int)part->list.n + 1, op->context->run_type, to,
                    COLL_TAG_REQUEST, op->context,
                    &exchange->sends[exchange->nsends++]);
        wire += part->list.n + 1;
        op->explain.messages += to != op->file->rank;
    }
}

static struct coll_peer_request *new_request(struct coll_peer_requests *requests)
{
    if (reserve_requests(requests, requests->n + 1) != 0)
        return NULL;
    requests->all[requests->n] = (struct coll_peer_request){.request = MPI_REQUEST_NULL};
    return &requests->all[requests->n++];
}

struct coll_wire_run *coll_exchange_accept(struct coll_op *op, MPI_Message *message,
                                           int count, MPI_Request *request_out)
{
    struct coll_wire_run *wire = mem_grow(NULL, (size_t)count + 1, sizeof(*wire));

    PMPI_Imrecv(wire, wire != NULL ? count : 0, op->context->run_type, message,
                request_out);
    return wire;
}

static void receive(struct coll_op *op, MPI_Message *message,
                    const MPI_Status *status)
{
    struct coll_peer_request *peer = new_request(&op->exchange->requests);

    if (peer == NULL) /* nowhere to remember who must be told */
        PMPI_Abort(op->context->comm, 1);
    peer->rank = status->MPI_SOURCE;
    PMPI_Get_count(status, op->context->run_type, &peer->count);
    peer->wire = coll_exchange_accept(op, message, peer->count, &peer->request);
    peer->is_lost = peer->wire == NULL ||
                    coll_list_reserve(&peer->list, (size_t)peer->count) != 0;
    if (peer->is_lost)
        peer->count = 0;
}

static void receive_all(struct coll_op *op)
{
    MPI_Message message;
    MPI_Status status;

    while (coll_improbe(MPI_ANY_SOURCE, COLL_TAG_REQUEST, op->context, &message,
                        &status))
        receive(op, &message, &status);
}

static void decode(struct coll_peer_request *peer)
{
    peer->node = peer->is_lost ? 0 : peer->wire[0].offset;
    peer->list.n = 0;
    peer->left = peer->is_lost;
    for (int i = 1; i < peer->count; i++) {
        const struct coll_wire_run *wire = &peer->wire[i];

        peer->list.runs[peer->list.n++] = (struct run){
            .offset = wire->offset,
            .length = wire->length,
            .stride = wire->stride,
            .count = wire->count,
        };
        peer->left += wire->length * wire->count;
    }
    free(peer->wire);
    peer->wire = NULL;
}

bool coll_peer_requests_are_idle(struct coll_peer_requests *requests)
{
    int flag = 1;

    for (size_t i = 0; i < requests->n && flag; i++)
        flag = coll_test(&requests->all[i].request);
    return flag;
}

static bool is_received(struct coll_peer_requests *requests)
{
    if (!coll_peer_requests_are_idle(requests))
        return false;
    for (size_t i = 0; i < requests->n; i++)
        decode(&requests->all[i]);
    return true;
}

bool coll_exchange_step(struct coll_op *op)
{
    struct coll_exchange *exchange = op->exchange;
    int flag;

    if (op->is_asked)
        return true;
    receive_all(op);
    if (!exchange->is_sent) {
        coll_must(PMPI_Testall((int)exchange->nsends, exchange->sends, &flag,
                               MPI_STATUSES_IGNORE));
        if (!flag)
            return false;
        exchange->is_sent = true;
    }
    if (!exchange->has_met)
        exchange->has_met = coll_barrier(op->context);
    return exchange->has_met && is_received(&exchange->requests);
}

void coll_exchange_reset(struct coll_exchange *exchange)
{
    struct coll_peer_requests *requests = &exchange->requests;

    for (size_t i = 0; i < requests->n; i++) {
        coll_list_fini(&requests->all[i].list);
        free(requests->all[i].wire);
    }
    requests->n = 0;
    free(exchange->wire);
    free(exchange->sends);
    exchange->wire = NULL;
    exchange->sends = NULL;
    exchange->nsends = 0;
    exchange->is_sent = false;
    exchange->has_met = false;
}

void coll_exchange_free(struct coll_exchange **exchange_p)
{
    struct coll_exchange *exchange = *exchange_p;

    if (exchange == NULL)
        return;
    coll_exchange_reset(exchange);
    free(exchange->requests.all);
    coll_parts_fini(&exchange->parts);
    free(exchange);
    *exchange_p = NULL;
}

/* All that needs memory is made now: a rank that is waited for by aggregators
 * must not fail later. */
bool coll_exchange_is_same(struct coll_op *op)
{
    const struct coll_asked *asked = &op->context->asked;

    if (!asked->is_set || asked->bytes != op->local.bytes ||
        asked->hash != op->local.hash || op->error.code != 0)
        return false;
    op->realm = asked->realm;
    if (set_up(op, op->exchange) == 0)
        return true;
    undo_set_up(op);
    return false;
}

/* All ranks keep, or none: what went wrong was agreed on. */
void coll_exchange_keep(struct coll_op *op)
{
    if (op->error.code != 0 || op->is_second_try || !op->is_exchanged ||
        op->passes.n > 1)
        return;
    coll_exchange_forget(op->context);
    coll_parts_fini(&op->exchange->parts);
    op->context->asked = (struct coll_asked){
        .is_set = true,
        .bytes = op->local.bytes,
        .hash = op->local.hash,
        .realm = op->realm,
        .exchange = op->exchange,
    };
    op->exchange = NULL;
}

void coll_exchange_forget(struct coll_context *context)
{
    coll_exchange_free(&context->asked.exchange);
    context->asked.is_set = false;
}
