/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Messages on their way out: two pools of registered buffers, small ones for
 * nearly everything and large ones for long lists, pages and inline data.
 *
 * A message belongs to the sender until message_send(), then to the net until
 * its operation ends, then to its pool. What the net refuses with -EAGAIN waits
 * in order in rpc->unsent.
 *
 * Possible failure modes are: no message free (the caller waits or says busy);
 * a lost connection (the link is told; a lost reply is asked for again).
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"

#include <utlist.h>

static int pool_make(struct rpc *rpc, struct rpc_message_pool *pool,
                     size_t count, size_t size)
{
    int rc;

    rc = pool_init(&pool->buffers, count, size);
    if (rc != 0)
        return rc;
    rc = net_mr_reg(rpc->config.net, pool->buffers.base, count * size,
                    NET_MEM_HOST, NET_LOCAL, &pool->mr);
    if (rc != 0)
        goto err_buffers;
    pool->all = mem_grow(NULL, count, sizeof(*pool->all));
    if (pool->all == NULL) {
        rc = -ENOMEM;
        goto err_mr;
    }
    return 0;

err_mr:
    net_mr_dereg(rpc->config.net, pool->mr);
err_buffers:
    pool_fini(&pool->buffers);
    return rc;
}

static void pool_unmake(struct rpc *rpc, struct rpc_message_pool *pool)
{
    if (pool->all == NULL)
        return;
    net_mr_dereg(rpc->config.net, pool->mr);
    pool_fini(&pool->buffers);
    free(pool->all);
}

int message_pools_init(struct rpc *rpc)
{
    size_t count = 4 * (size_t)rpc->config.requests_max;
    int rc;

    rc = pool_make(rpc, &rpc->small,
                   count > RPC_SMALL_COUNT ? count : RPC_SMALL_COUNT,
                   RPC_SMALL_SIZE);
    if (rc != 0)
        return rc;
    rc = pool_make(rpc, &rpc->large,
                   rpc->config.serve == NULL ? RPC_LARGE_COUNT
                                             : RPC_LARGE_COUNT_SERVER,
                   PROTO_MESSAGE_MAX);
    if (rc != 0)
        pool_unmake(rpc, &rpc->small);
    return rc;
}

void message_pools_fini(struct rpc *rpc)
{
    pool_unmake(rpc, &rpc->large);
    pool_unmake(rpc, &rpc->small);
}

/* Most endpoints need few, so each is set up at its first use. */
static struct rpc_message *message_make(struct rpc *rpc,
                                        struct rpc_message_pool *pool)
{
    uint8_t *bytes = pool_get(&pool->buffers);
    struct rpc_message *message;

    if (bytes == NULL)
        return NULL;
    pool->nused++;
    message = &pool->all[pool_index(&pool->buffers, bytes)];
    *message = (struct rpc_message){
        .rpc = rpc, .bytes = bytes, .is_large = pool == &rpc->large};
    return message;
}

struct rpc_message *message_get(struct rpc *rpc, bool is_large)
{
    struct rpc_message_pool *pool = is_large ? &rpc->large : &rpc->small;
    struct rpc_message *message = pool->free;

    if (message == NULL)
        return message_make(rpc, pool);
    LL_DELETE(pool->free, message);
    pool->nused++;
    message->link = NULL;
    message->session = 0;
    message->forget_peer = message->is_answer = false;
    return message;
}

void message_put(struct rpc_message *message)
{
    struct rpc *rpc = message->rpc;
    struct rpc_message_pool *pool =
        message->is_large ? &rpc->large : &rpc->small;

    if (message->forget_peer)
        net_peer_remove(rpc->config.net, message->peer);
    LL_PREPEND(pool->free, message);
    pool->nused--;
}

static void sent(struct net_op *op, int rc)
{
    struct rpc_message *message = (struct rpc_message *)op;

    if (rc != 0) {
        log_debug("message of %zu bytes was not sent: %s", message->len,
                  err_text(rc));
        if (message->link == NULL)
            session_lost(message->rpc, message->session);
        else if (message->link->connection == message->connection) {
            link_lost(message->link);
            link_unreached(message->link, rc);
        }
    } else if (message->link != NULL) {
        link_sent(message->link, message->connection);
    }
    message_put(message);
}

void message_fail(struct rpc_message *message, int rc)
{
    sent(&message->op, rc);
}

static void on_sent(struct net_op *op, int rc)
{
    struct rpc_message *message = (struct rpc_message *)op;

    DL_DELETE(message->rpc->in_net, message);
    message->rpc->nsent += rc == 0;
    sent(op, rc);
}

/* Hand a message that is in no list to the net. */
static int try_send(struct rpc_message *message)
{
    struct rpc *rpc = message->rpc;
    struct rpc_message_pool *pool =
        message->is_large ? &rpc->large : &rpc->small;
    int rc;

    if (message->link != NULL && link_is_cut(message->link))
        return -ERR_LINK;
    message->op.done = on_sent;
    rc = net_send(rpc->config.net, &message->op, message->peer, message->bytes,
                  message->len, pool->mr);
    if (rc == 0)
        DL_APPEND(rpc->in_net, message);
    return rc;
}

bool rpc_may_answer(const struct rpc *rpc)
{
    return rpc->config.may_answer == NULL ||
           rpc->config.may_answer(rpc->config.serve_ctx);
}

static bool must_wait(const struct rpc_message *message)
{
    return message->is_answer && !rpc_may_answer(message->rpc);
}

static void hold(struct rpc_message *message)
{
    struct rpc *rpc = message->rpc;

    if (rpc->nheld >= RPC_HELD_MAX && rpc->nheld >= rpc->config.requests_max) {
        message_put(message);
        return;
    }
    DL_APPEND(rpc->held, message);
    rpc->nheld++;
}

/* The client may have come back over another connection. */
int message_release(struct rpc *rpc)
{
    struct rpc_message *message;
    struct rpc_session *session;
    int moved = 0;

    while ((message = rpc->held) != NULL && !must_wait(message)) {
        DL_DELETE(rpc->held, message);
        rpc->nheld--;
        session = session_find(rpc, message->session);
        if (session != NULL)
            message_send(message, session->peer);
        else
            message_put(message);
        moved++;
    }
    return moved;
}

/* A request that takes effect once has left its reply in the session. */
void message_redirect(struct rpc *rpc)
{
    struct rpc_message *message;
    struct rpc_session *session;
    struct proto_header header;
    int rc;

    while ((message = rpc->held) != NULL) {
        DL_DELETE(rpc->held, message);
        rpc->nheld--;
        session = session_find(rpc, message->session);
        rc = proto_header_decode(
            message->bytes, proto_message_len(message->bytes, message->len),
            &header);
        message_put(message);
        if (session != NULL && rc == 0)
            serve_refuse(rpc, &header, session->peer, -ERR_SESSION, NULL,
                         false);
    }
}

bool message_address(struct rpc_message *message, uint64_t peer)
{
    if (must_wait(message)) {
        hold(message);
        return false;
    }
    message->peer = peer;
    if (message->link != NULL)
        message->connection = message->link->connection;
    return true;
}

void message_transmit(struct rpc_message *message)
{
    struct rpc *rpc = message->rpc;
    int rc = rpc->unsent == NULL ? try_send(message) : -EAGAIN;

    if (rc == -EAGAIN)
        DL_APPEND(rpc->unsent, message);
    else if (rc != 0)
        sent(&message->op, rc);
}

void message_send(struct rpc_message *message, uint64_t peer)
{
    if (message_address(message, peer))
        message_transmit(message);
}

int message_flush(struct rpc *rpc)
{
    struct rpc_message *message;
    int moved = 0;
    int rc;

    while ((message = rpc->unsent) != NULL) {
        DL_DELETE(rpc->unsent, message);
        if (must_wait(message)) {
            hold(message);
            continue;
        }
        rc = try_send(message);
        if (rc == -EAGAIN) {
            DL_PREPEND(rpc->unsent, message);
            break;
        }
        if (rc != 0)
            sent(&message->op, rc);
        moved++;
    }
    return moved;
}

void message_notice(struct rpc *rpc, struct proto_header *header,
                     uint64_t peer)
{
    struct rpc_message *message = message_get(rpc, false);

    if (message == NULL)
        return;
    *message_body(message) = 0;
    message_seal(message, header, 1);
    message->peer = peer;
    if (try_send(message) != 0)
        message_put(message);
}

void message_withdraw(struct rpc *rpc, const struct rpc_link *link,
                      uint64_t session)
{
    struct rpc_message *message, *next;

    DL_FOREACH_SAFE(rpc->unsent, message, next)
    {
        if (message->link != link || message->session != session)
            continue;
        DL_DELETE(rpc->unsent, message);
        message_put(message);
    }
}

void message_seal(struct rpc_message *message, struct proto_header *header,
                  size_t body_len)
{
    header->magic = PROTO_MAGIC;
    header->version = PROTO_VERSION;
    header->body = (uint32_t)body_len;
    proto_header_encode(header, message->bytes);
    message->len = PROTO_HEADER_SIZE + body_len;
}
