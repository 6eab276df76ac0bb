/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Bundles: several messages between a client and a server that travel as one.
 * On every network a small message costs nearly as much as a full one.
 *
 * A bundle is whole messages, one behind the other, each with its own header
 * and check.
 *
 * The happy path: a message that others may follow (rpc_set_burst(),
 * rpc_call.has_more) stays here, and those others are copied behind it. The
 * bundle leaves with its last message, when it is full, or at rpc_flush().
 *
 * Nagle's algorithm would gather little, since an idle server answers the first
 * request before the second is made. With bundles, a transfer may start a
 * millisecond after its call. Each target gets its own, so few requests to many
 * targets gain little.
 *
 * Possible failure modes are: few large messages are free (bundles stay small,
 * since long answers need those); the connection has lost RMA writes meanwhile
 * (the answers that tell of them are dropped, and asked for again).
 */
#include "rpc/internal.h"

#include <utlist.h>

/* The most that libfabric's ofi_rxm sends without the receiver's help. */
#define RDMA_BYTES 16384u

static struct rpc_message *take(struct rpc_message *bundle)
{
    DL_DELETE(bundle->rpc->bundles, bundle);
    *bundle->owner = NULL;
    return bundle;
}

static void keep(struct rpc_message **owner, struct rpc_message *bundle)
{
    DL_APPEND(bundle->rpc->bundles, bundle);
    bundle->owner = owner;
    *owner = bundle;
}

void bundle_flush(struct rpc_message **owner)
{
    struct rpc_message *bundle = *owner;

    if (bundle == NULL)
        return;
    take(bundle);
    if (net_losses(bundle->rpc->config.net, bundle->peer) != bundle->losses)
        message_fail(bundle, -ERR_LINK);
    else
        message_transmit(bundle);
}

void rpc_flush(struct rpc *rpc)
{
    while (rpc->bundles != NULL)
        bundle_flush(rpc->bundles->owner);
}

void bundle_drop(struct rpc_message **owner)
{
    if (*owner != NULL)
        message_put(take(*owner));
}

/* Move a bundle into a large message. @return false: none can be spared. */
static bool enlarge(struct rpc_message **owner)
{
    struct rpc_message *small = *owner, *large;
    struct rpc_message_pool *pool = &small->rpc->large;

    if (pool->nused >= pool->buffers.nbuffers / 2)
        return false;
    large = message_get(small->rpc, true);
    memcpy(large->bytes, small->bytes, small->len);
    large->len = small->len;
    large->link = small->link;
    large->connection = small->connection;
    large->session = small->session;
    large->peer = small->peer;
    large->losses = small->losses;
    large->is_answer = small->is_answer;
    message_put(take(small));
    keep(owner, large);
    return true;
}

static bool make_room(struct rpc_message **owner, size_t len)
{
    const struct rpc_message *bundle = *owner;
    size_t total = bundle->len + len;

    if (total > PROTO_MESSAGE_MAX ||
        (total > RDMA_BYTES &&
         total > net_eager_max(bundle->rpc->config.net, bundle->peer)))
        return false;
    return total <= PROTO_HEADER_SIZE + message_room(bundle) ||
           (!bundle->is_large && enlarge(owner));
}

void bundle_send(struct rpc_message **owner, struct rpc_message *message,
                 uint64_t peer, bool has_more)
{
    struct rpc_message *bundle;

    if (!message_address(message, peer))
        return;
    if (*owner != NULL && make_room(owner, message->len)) {
        bundle = *owner;
        memcpy(bundle->bytes + bundle->len, message->bytes, message->len);
        bundle->len += message->len;
        bundle->is_answer |= message->is_answer;
        message_put(message);
        if (!has_more)
            bundle_flush(owner);
        return;
    }
    bundle_flush(owner);
    if (!has_more) {
        message_transmit(message);
        return;
    }
    message->losses = net_losses(message->rpc->config.net, peer);
    keep(owner, message);
}
