/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lists the requests and messages that clients hold at a server, and takes them
 * back from a client that has stalled (server/data/stalls.h). Other servers are
 * left out: their own deadlines deal with a stalled one.
 */
#include "rpc/internal.h"

#include <utlist.h>

static void each_message(struct rpc *rpc, const struct rpc_message *list,
                         rpc_held_fn *fn, void *ctx)
{
    for (const struct rpc_message *at = list; at != NULL; at = at->next) {
        const struct rpc_session *session =
            at->link == NULL ? session_find(rpc, at->session) : NULL;

        if (session == NULL || session->is_server)
            continue;
        fn(ctx, session->peer, RPC_MESSAGES);
        if (at->is_large)
            fn(ctx, session->peer, RPC_LARGE_MESSAGES);
    }
}

void rpc_each_held(struct rpc *rpc, rpc_held_fn *fn, void *ctx)
{
    unsigned left = rpc->active;

    for (unsigned i = 0; left > 0 && i < rpc->config.requests_max; i++) {
        const struct rpc_session *session = rpc->requests_all[i].session;

        left -= session != NULL;
        if (session != NULL && !session->is_server)
            fn(ctx, session->peer, RPC_REQUESTS);
    }
    each_message(rpc, rpc->in_net, fn, ctx);
    each_message(rpc, rpc->unsent, fn, ctx);
}

bool rpc_client_peer(struct rpc *rpc, uint64_t client, uint64_t *peer_out)
{
    struct rpc_session *session;

    HASH_FIND(by_client, rpc->sessions_by_client, &client, sizeof(client),
              session);
    if (session == NULL || session->is_server)
        return false;
    *peer_out = session->peer;
    return true;
}

void rpc_send_recall(struct rpc *rpc, uint64_t client)
{
    struct proto_header header = {.opcode = PROTO_OP_recall,
                                  .flags = PROTO_FLAG_REPLY};
    struct rpc_session *session;

    HASH_FIND(by_client, rpc->sessions_by_client, &client, sizeof(client),
              session);
    if (session == NULL || session->has_ended || !session->is_joined)
        return;
    header.session = session->id;
    header.target = session->address;
    message_notice(rpc, &header, session->peer);
}

unsigned rpc_capacity(const struct rpc *rpc, enum rpc_resource resource)
{
    if (resource == RPC_REQUESTS)
        return rpc->config.requests_max;
    return resource == RPC_MESSAGES ? NET_OPS_MAX
                                    : (unsigned)rpc->large.buffers.nbuffers;
}

/* Drop answers that have not left: they may tell of bytes that are lost now. */
static void drop_answers(struct rpc *rpc, struct rpc_session *session)
{
    struct rpc_message *message, *next;

    bundle_drop(&session->bundle);
    message_withdraw(rpc, NULL, session->id);
    DL_FOREACH_SAFE (rpc->held, message, next) {
        if (message->session != session->id)
            continue;
        DL_DELETE(rpc->held, message);
        rpc->nheld--;
        message_put(message);
    }
}

void rpc_reset_peer(struct rpc *rpc, uint64_t peer)
{
    struct rpc_session *session, *next;

    HASH_ITER (by_id, rpc->sessions_by_id, session, next) {
        if (session->peer != peer)
            continue;
        session->is_reset = true;
        session->is_joined = false;
        drop_answers(rpc, session);
        session_lost(rpc, session->id);
    }
    rpc_count(rpc, COUNTER_clients_reset);
    net_reset(rpc->config.net, peer);
}
