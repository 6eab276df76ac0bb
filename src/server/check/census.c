/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/check/census.h"

#include "base/container.h"
#include "proto/wire.h"
#include "server/copies/copies.h"
#include "server/server.h"

#include <assert.h>
#include <string.h>

static_assert(CENSUS_INOS_MAX <= PROTO_COPY_INOS_MAX &&
                  CENSUS_INOS_MAX <= NAMES_LEDGER_PAGE,
              "the other pages reach as far as ours");

/* Merge an ascending list into the census, keeping the lowest numbers. */
static void merge(struct census *census, const struct proto_bytes *list)
{
    struct wire_in in = {list->data, list->data + list->len};
    uint64_t all[CENSUS_INOS_MAX] = {0}, theirs = 0;
    bool has_more = wire_get_u64(&in, &theirs);
    unsigned n = 0, at = 0;

    while (n < CENSUS_INOS_MAX && (has_more || at < census->count)) {
        if (at < census->count && (!has_more || census->inos[at] <= theirs))
            all[n] = census->inos[at++];
        else
            all[n] = theirs;
        if (has_more && theirs == all[n])
            has_more = wire_get_u64(&in, &theirs);
        n++;
    }
    memcpy(census->inos, all, n * sizeof(*all));
    census->count = n;
}

static bool ask_next(struct census *census);

static void listed(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct census *census = call->ctx;

    if (rc == 0)
        merge(census, &rep->copy_list.inos);
    else if (rc != -EIO)
        census->target->copies->nfaults++;
    if (!ask_next(census))
        census->done(census);
}

/* Ask the next peer for its list. @return false if all were asked. */
static bool ask_next(struct census *census)
{
    struct copies *copies = census->target->copies;
    struct peer *peer;

    if (copies == NULL || census->target->is_closing)
        return false;
    do
        peer = copies_nth_peer(copies, census->nth++);
    while (peer != NULL && !peer_has_joined(peer));
    if (peer == NULL)
        return false;
    census->req.term = copies->record->state.view.term;
    census->call = (struct rpc_call){
        .target = peer->self->id,
        .place = peer->self->copy + 1,
        .opcode = PROTO_OP_copy_list,
        .req = (const union proto_req *)&census->req,
        .deadline_ns = clock_now(census->target->clock) + COPY_LEASE_NS,
        .done = listed,
        .ctx = census};
    rpc_call_start(census->target->rpc, &census->call);
    return true;
}

static void run_recorded(struct names_op *op, struct names *names)
{
    op->rc = names_ledger_list(names,
                               &CONTAINER_OF(op, struct census, op)->recorded);
}

static void take_recorded(struct names_op *op)
{
    struct census *census = CONTAINER_OF(op, struct census, op);
    uint8_t bytes[sizeof(census->recorded.inos)];
    struct wire_out out = {bytes, bytes + sizeof(bytes)};

    census->rc = op->rc;
    for (unsigned i = 0; op->rc == 0 && i < census->recorded.count; i++)
        wire_put_u64(&out, census->recorded.inos[i]);
    merge(census, &(struct proto_bytes){bytes, (uint32_t)(out.at - bytes)});
    if (op->rc != 0 || !ask_next(census))
        census->done(census);
}

int census_start(struct census *census, unsigned shard, uint64_t after)
{
    int rc = obj_list(census->target->objects, shard, false, after,
                      census->inos, CENSUS_INOS_MAX, &census->count);

    census->nth = 0;
    census->req = (struct proto_req_copy_list){.shard = shard, .after = after};
    if (rc != 0 || !census->wants_recorded)
        return rc != 0 ? rc : ask_next(census);
    census->recorded.shard = shard;
    census->recorded.after = after;
    census->op = (struct names_op){
        .run = run_recorded, .done = take_recorded, .is_repeatable = true};
    names_exec_submit(census->target->exec, &census->op);
    return 1;
}
