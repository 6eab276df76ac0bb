/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: take the next part from the names log, send it in pieces that
 * fit a message, one after the other, and tell the log that it has arrived.
 *
 * Possible failure modes are: a call fails (the peer leaves); the peer refuses
 * the part, because its names are not where the log believed (it leaves, and
 * joins again from where they are); the log cannot fill it (the same, from
 * nothing, and after a pause).
 */
#include "server/copies/peer.h"

#include "base/err.h"
#include "server/copies/copies.h"
#include "server/server.h"

void peer_names_start(struct peer *peer)
{
    struct peer_names *names = &peer->names;

    if (names->state == PEER_NAMES_REFUSED)
        names_log_refused(peer->copies->log, peer->self->copy, &names->at);
    else if (names->state == PEER_NAMES_OFF)
        names_log_join(peer->copies->log, peer->self->copy, true);
    names->state = PEER_NAMES_IDLE;
}

void peer_names_stop(struct peer *peer)
{
    struct peer_names *names = &peer->names;

    if (names->state == PEER_NAMES_SENDING)
        rpc_call_cancel(peer->copies->target->rpc, &names->call);
    else if (names->state != PEER_NAMES_IDLE)
        return;
    names_log_leave(peer->copies->log, peer->self->copy);
    names->state = PEER_NAMES_OFF;
}

bool peer_lacks_names(const struct peer *peer)
{
    return peer->names.state == PEER_NAMES_REFUSED &&
           !names_log_reaches(peer->copies->log, &peer->names.at);
}

static void note_refusal(struct peer *peer, struct names_position at)
{
    peer_names_stop(peer);
    peer->names.state = PEER_NAMES_REFUSED;
    peer->names.at = at;
}

static void send_piece(struct peer *peer);

static void piece_sent(struct rpc_call *call, int rc,
                       const union proto_rep *rep)
{
    struct peer *peer = call->ctx;
    struct peer_names *names = &peer->names;

    names->state = PEER_NAMES_IDLE;
    if (rc == 0 && rep->copy_names.is_refused) {
        note_refusal(peer, (struct names_position){
                               .run = rep->copy_names.run,
                               .number = rep->copy_names.batch,
                               .is_partial = rep->copy_names.is_partial});
        rc = -ESTALE;
    }
    if (!peer_take(peer, rc, call->text))
        return;
    peer_confirm(peer, names->req.mark);
    names->sent += names->req.data.len;
    if (names->req.is_end)
        names_log_acked(peer->copies->log, peer->self->copy, &names->part);
    else
        send_piece(peer);
}

static void send_piece(struct peer *peer)
{
    struct peer_names *names = &peer->names;
    size_t left = names->part.len - names->sent;
    bool is_end = left <= PROTO_WRITE_INLINE_MAX;

    names->state = PEER_NAMES_SENDING;
    names->req = (struct proto_req_copy_names){
        .term = peer->copies->record->state.view.term,
        .number = names->part.number,
        .offset = (uint32_t)names->sent,
        .is_end = is_end,
        .data = {names->part.bytes + names->sent,
                 (uint32_t)(is_end ? left : PROTO_WRITE_INLINE_MAX)},
    };
    peer_stamp(peer, &names->req.mark, &names->req.confirmed);
    names->call = (struct rpc_call){.req = (const union proto_req *)&names->req,
                                    .done = piece_sent,
                                    .ctx = peer};
    peer_call(peer, &names->call, PROTO_OP_copy_names);
}

int peer_names_poll(struct peer *peer)
{
    struct names_log *log = peer->copies->log;
    int rc = names_log_failure(log, peer->self->copy);

    if (rc != 0) {
        note_refusal(peer, (struct names_position){.is_partial = true});
        peer_leave(peer, err_text(rc));
        /* A disk that has just failed would fail again. */
        peer->control.due_ns = peer->control.sent_ns + COPY_BEACON_NS;
        return 1;
    }
    if (peer->names.state == PEER_NAMES_SENDING ||
        !names_log_next(log, peer->self->copy, &peer->names.part))
        return 0;
    peer->names.sent = 0;
    send_piece(peer);
    return 1;
}
