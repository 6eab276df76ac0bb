/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One endpoint that calls and serves: makes the parts, hands each arrived
 * message to the side that it is for. See rpc.h for the whole story.
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"

int rpc_create(const struct rpc_config *config, struct rpc **rpc_out)
{
    struct rpc *rpc = mem_calloc(1, sizeof(*rpc));
    int rc = -ENOMEM;

    if (rpc == NULL)
        return rc;
    rpc->config = *config;
    rpc->next_timer_ns = UINT64_MAX;
    rc = message_pools_init(rpc);
    if (rc != 0)
        goto err_rpc;
    rc = links_init(rpc);
    if (rc != 0)
        goto err_pools;
    rc = serve_init(rpc);
    if (rc == 0)
        rc = join_init(rpc);
    if (rc != 0)
        goto err_serve;
    *rpc_out = rpc;
    return 0;

err_serve:
    serve_fini(rpc);
    links_fini(rpc);
err_pools:
    message_pools_fini(rpc);
err_rpc:
    free(rpc);
    return rc;
}

void rpc_destroy(struct rpc **rpc_p)
{
    struct rpc *rpc = *rpc_p;

    if (rpc == NULL)
        return;
    join_fini(rpc);
    serve_fini(rpc);
    map_fini(rpc);
    links_fini(rpc);
    message_pools_fini(rpc);
    free(rpc);
    *rpc_p = NULL;
}

/* Passes lie behind the fields: what is left is the body. */
static bool split_passes(struct proto_header *header)
{
    uint32_t len = header->flags / PROTO_FLAG_PASS * PASS_SIZE;

    if (len > header->body)
        return false;
    header->body -= len;
    return true;
}

/* Once the first header is decoded, its place counts the buffer's users. */
static unsigned users_of(const void *buffer)
{
    unsigned users;

    memcpy(&users, buffer, sizeof(users));
    return users;
}

static void set_users(void *buffer, unsigned users)
{
    memcpy(buffer, &users, sizeof(users));
}

void inbound_get(void *buffer)
{
    set_users(buffer, users_of(buffer) + 1);
}

void inbound_put(struct rpc *rpc, void *buffer)
{
    if (users_of(buffer) == 1)
        net_release(rpc->config.net, buffer);
    else
        set_users(buffer, users_of(buffer) - 1);
}

/* @return false: it is malformed, so nothing tells where the next begins. */
static bool receive_one(struct rpc *rpc, void *buffer, size_t at, size_t len)
{
    const uint8_t *bytes = (const uint8_t *)buffer + at;
    struct proto_header header;
    int rc = proto_header_decode(bytes, len, &header);

    if (at == 0)
        set_users(buffer, 1);
    if (rc == -ERR_PROTOCOL || header.body > len - PROTO_HEADER_SIZE ||
        (rc == 0 && !split_passes(&header))) {
        rpc_count(rpc, COUNTER_malformed);
        log_debug("dropped a malformed message of %zu bytes", len);
        return false;
    }
    if (header.flags & PROTO_FLAG_REPLY)
        link_receive(rpc, &header, rc, bytes + PROTO_HEADER_SIZE);
    else
        serve_receive(rpc, &header, rc, bytes + PROTO_HEADER_SIZE, buffer);
    return true;
}

void rpc_receive(void *ctx, struct net *net, void *buffer, size_t len)
{
    struct rpc *rpc = *(struct rpc **)ctx;
    size_t at = 0, n;

    /* A buffer without a header has no room for the count of its users. */
    if (rpc == NULL || len < PROTO_HEADER_SIZE) {
        if (rpc != NULL && len > 0) /* net/ofi/hang_up.c sends empty ones */
            rpc_count(rpc, COUNTER_malformed);
        net_release(net, buffer);
        return;
    }
    do
        n = proto_message_len((uint8_t *)buffer + at, len - at);
    while (receive_one(rpc, buffer, at, n) && (at += n) < len);
    inbound_put(rpc, buffer);
}

int rpc_poll(struct rpc *rpc)
{
    int moved;

    /* A message that has left needs no further turn before a sleep. */
    rpc->nsent = 0;
    moved = net_poll(rpc->config.net);
    moved -= (int)rpc->nsent;
    if (rpc->unsent != NULL)
        moved += message_flush(rpc);
    if (rpc->held != NULL)
        moved += message_release(rpc);
    moved += links_poll(rpc);
    if (rpc->map.is_wanted || rpc->map.is_doubted || rpc->map.is_seeking)
        moved += map_poll(rpc);
    if (rpc->checker != NULL)
        moved += join_poll(rpc);
    if (rpc->sessions_ended != NULL || rpc->sessions_lost != NULL ||
        (rpc->sessions_idle != NULL && rpc->config.descriptors != 0))
        moved += sessions_poll(rpc);
    if (rpc->config.counters != NULL)
        rpc->config.counters->value[COUNTER_sessions] = rpc->nsessions;
    return moved;
}

uint64_t rpc_next_timer(const struct rpc *rpc)
{
    return rpc->next_timer_ns;
}

void rpc_drain(struct rpc *rpc, bool is_draining)
{
    rpc->is_draining = is_draining;
}

void rpc_redirect(struct rpc *rpc, bool is_redirecting)
{
    rpc->is_redirecting = is_redirecting;
    if (is_redirecting)
        message_redirect(rpc);
}

void rpc_track(struct rpc *rpc, const struct rpc_tracker *tracker, void *ctx)
{
    rpc->tracker = tracker;
    rpc->tracker_ctx = ctx;
}

bool rpc_is_trusted(const struct rpc *rpc)
{
    return rpc->is_trusted;
}

bool rpc_take_doubt(struct rpc *rpc)
{
    bool is_doubted = rpc->is_doubted;

    rpc->is_doubted = false;
    return is_doubted;
}

void rpc_set_burst(struct rpc *rpc, bool is_bursting)
{
    rpc->is_bursting = is_bursting;
    if (!is_bursting)
        rpc_flush(rpc);
}

unsigned rpc_active(const struct rpc *rpc)
{
    return rpc->active;
}
