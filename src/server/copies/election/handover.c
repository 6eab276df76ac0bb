/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/election/handover.h"

#include "base/err.h"
#include "base/log.h"
#include "server/copies/copies.h"
#include "server/data/data.h"
#include "server/server.h"

#include <assert.h>

#define LIMIT_NS (10 * NS_PER_SEC) /* of a stage */
#define ANSWER_NS (20 * NS_PER_MS)

static void enter(struct copies *copies, enum handover_stage stage)
{
    copies->handover.stage = stage;
    copies->handover.until_ns =
        clock_now(copies->target->clock) +
        (stage == HANDOVER_ANSWER ? ANSWER_NS : LIMIT_NS);
}

/*
 * Abort the handover. After the drain the checksums were flushed as for a stop,
 * and cover no later write. So this copy then reopens, and serves again unless
 * the other one does.
 */
static void give_up(struct copies *copies, int rc, const char *text)
{
    struct handover *handover = &copies->handover;

    log_warn("target %u was not handed over: %s", copies->target->config.target,
             text);
    if (handover->request != NULL)
        rpc_reply(handover->request, rc, NULL, text);
    handover->has_failed = true;
    if (handover->stage == HANDOVER_DRAIN) {
        rpc_drain(copies->target->rpc, false);
        handover->stage = HANDOVER_NONE;
    } else {
        handover->heir->heard_ns = 0; /* it may serve, and not have said so */
        enter(copies, HANDOVER_ANSWER);
    }
}

void handover_begin(struct peer *heir, struct rpc_request *request)
{
    struct handover *handover = &heir->copies->handover;

    assert(handover->stage == HANDOVER_NONE && heir->state == PEER_SYNCED);
    handover->has_failed = false;
    handover->heir = heir;
    handover->request = request;
    rpc_drain(heir->copies->target->rpc, true);
    enter(heir->copies, HANDOVER_DRAIN);
}

void copies_hand_over(struct copies *copies, struct rpc_request *request)
{
    unsigned to = request->body.copy_lead.to;
    struct handover *handover = &copies->handover;

    if (!is_peer(copies, to) || copies->peers[to].state != PEER_SYNCED) {
        rpc_reply(request, -EINVAL, NULL, "that copy is not in sync");
        return;
    }
    if (handover->stage != HANDOVER_NONE) {
        rpc_reply(request, -ERR_BUSY, NULL, "it is being handed over");
        return;
    }
    handover_begin(&copies->peers[to], request);
}

/* True if no work is left but the request that asked for the handover. */
static bool is_drained(const struct srv_target *target)
{
    return rpc_active(target->rpc) ==
               (target->copies->handover.request != NULL) &&
           target->exec->pending == 0 && target->data->njobs == 0 &&
           obj_pending(target->objects) == 0 && target->verify_steps == 0;
}

static bool is_written(const struct copies *copies)
{
    const struct srv_target *target = copies->target;

    if (target->is_syncing || target->exec->pending > 0 ||
        obj_pending(target->objects) > 0)
        return false;
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (copies->peers[i].state == PEER_SYNCED &&
            names_log_behind(copies->log, i) > 0)
            return false;
    return true;
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct copies *copies = call->ctx;

    if (rc == 0) {
        if (copies->handover.request != NULL)
            rpc_reply(copies->handover.request, 0, rep, NULL);
        enter(copies, HANDOVER_ANSWER);
    } else {
        give_up(copies, rc, call->text[0] != '\0' ? call->text : err_text(rc));
    }
}

static void tell(struct copies *copies)
{
    struct handover *handover = &copies->handover;

    enter(copies, HANDOVER_TELL);
    handover->req.copy_lead = (struct proto_req_copy_lead){
        .to = handover->heir->self->copy,
        .is_released = 1,
        .floor = copies->record->lanes->in_flight.floor};
    handover->call = (struct rpc_call){
        .req = &handover->req, .done = answered, .ctx = copies};
    peer_call(handover->heir, &handover->call, PROTO_OP_copy_lead);
}

int handover_poll(struct copies *copies, uint64_t now)
{
    struct handover *handover = &copies->handover;
    enum handover_stage before = handover->stage;

    if (before == HANDOVER_NONE || before == HANDOVER_TELL)
        return 0;
    if (before == HANDOVER_ANSWER) {
        if (now >= handover->until_ns && handover->has_failed)
            copies->is_deposed = true;
        else if (now >= handover->until_ns)
            copies_depose(copies, "it was handed over");
    } else if (handover->heir->state != PEER_SYNCED) {
        give_up(copies, -EIO, "the copy has left");
    } else if (before == HANDOVER_DRAIN && is_drained(copies->target)) {
        obj_flush(copies->target->objects);
        target_sync(copies->target);
        enter(copies, HANDOVER_WRITE);
    } else if (before == HANDOVER_WRITE && is_written(copies)) {
        tell(copies);
    } else if (now >= handover->until_ns) {
        give_up(copies, -ETIMEDOUT, "requests under way did not end");
    }
    return handover->stage != before;
}

void handover_stop(struct copies *copies)
{
    if (copies->handover.stage == HANDOVER_TELL)
        rpc_call_cancel(copies->target->rpc, &copies->handover.call);
}
