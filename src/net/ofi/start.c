/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Starting operations on libfabric.
 *
 * The happy path: an operation takes a slot, whose first words are the
 * provider's context, and is posted.
 *
 * Providers say -FI_EAGAIN both while they connect and when a queue is full.
 * The caller need not care: the operation waits in its peer's line, in order,
 * and is offered again by net_poll() (peer.c). Only the bound on all operations
 * of an endpoint shows, as -EAGAIN.
 *
 * Possible failure modes are: too many operations (-EAGAIN), a message or an
 * RMA that is longer than the provider allows (-EMSGSIZE), a link that fails at
 * once
 * (-ERR_LINK).
 */
#include "net/ofi/ofi.h"

#include "base/err.h"

#include <assert.h>

static void push_posted(struct ofi_peer *peer, struct ofi_slot *slot)
{
    slot->peer = peer;
    slot->port = peer->port;
    slot->connection = peer->connection;
    slot->next = peer->posted;
    slot->link = &peer->posted;
    if (slot->next != NULL)
        slot->next->link = &slot->next;
    peer->posted = slot;
}

struct net_op *ofi_slot_end(struct ofi_net *net, struct ofi_slot *slot)
{
    struct net_op *op = slot->op;

    if (slot->peer != NULL) {
        *slot->link = slot->next;
        if (slot->next != NULL)
            slot->next->link = slot->link;
    }
    if (slot->own_mr != NULL)
        fi_close(&slot->own_mr->fid);
    slot->own_mr = NULL;
    slot->op = NULL;
    slot->peer = NULL;
    slot->next = net->free_slots;
    net->free_slots = slot;
    return op;
}

/*
 * Register local memory for one operation, if the provider requires that.
 */
static int register_own(struct ofi_net *net, struct ofi_slot *slot,
                        const struct ofi_start *start)
{
    if ((net->info->domain_attr->mr_mode & FI_MR_LOCAL) == 0 ||
        start->mr != NULL || start->len == 0)
        return 0;
    return ofi_register(net, start->memory, start->len, NET_LOCAL,
                        net->next_key++, &slot->own_mr);
}

static ssize_t write_delivered(struct ofi_slot *slot,
                               const struct ofi_start *start, void *desc)
{
    struct iovec local = {start->memory, start->len};
    struct fi_rma_iov remote = {start->remote_addr, start->len, start->key};
    struct fi_msg_rma message = {.msg_iov = &local,
                                 .desc = &desc,
                                 .iov_count = 1,
                                 .addr = slot->peer->addr,
                                 .rma_iov = &remote,
                                 .rma_iov_count = 1,
                                 .context = &slot->context};

    return fi_writemsg(slot->port->ep, &message,
                       FI_COMPLETION | FI_DELIVERY_COMPLETE);
}

static ssize_t call_provider(const struct ofi_net *net, struct ofi_slot *slot,
                             const struct ofi_start *start)
{
    struct fid_ep *ep = slot->port->ep;
    fi_addr_t addr = slot->peer->addr;
    void *desc = NULL;

    if (start->mr != NULL)
        desc = fi_mr_desc(start->mr->fid);
    else if (slot->own_mr != NULL)
        desc = fi_mr_desc(slot->own_mr);
    switch (start->verb) {
    case OFI_SEND:
        return fi_send(ep, start->memory, start->len, desc, addr,
                       &slot->context);
    case OFI_WRITE:
        /* A card ends every write only when it is acknowledged. */
        if (slot->op->awaits_delivery && !net->is_verbs)
            return write_delivered(slot, start, desc);
        return fi_write(ep, start->memory, start->len, desc, addr,
                        start->remote_addr, start->key, &slot->context);
    case OFI_READ:
        return fi_read(ep, start->memory, start->len, desc, addr,
                       start->remote_addr, start->key, &slot->context);
    }
    return -FI_EINVAL;
}

int ofi_post(struct ofi_net *net, struct ofi_peer *peer, struct net_op *op,
             const struct ofi_start *start)
{
    struct ofi_slot *slot = net->free_slots;
    ssize_t rc;

    if (peer->port == NULL)
        return -ERR_LINK;
    if (slot == NULL || peer->hang_up.is_under_way ||
        (!peer->is_connected && (peer->is_called || peer->is_broken) &&
         ofi_neighbor_is_pending(net, peer)))
        return -EAGAIN;
    if (net->is_verbs && peer->posted == NULL)
        peer->moved_ns = clock_now(net->clock);
    net->free_slots = slot->next;
    slot->op = op;
    slot->is_read = start->verb == OFI_READ;
    push_posted(peer, slot);
    rc = register_own(net, slot, start);
    if (rc == 0) {
        rc = call_provider(net, slot, start);
        peer->is_refused = rc != 0 && rc != -FI_EAGAIN && !net->is_verbs;
    }
    if (rc == 0) {
        peer->is_connected = true;
        return 0;
    }
    ofi_slot_end(net, slot);
    if (rc == -FI_EAGAIN || rc == -FI_ENOMEM)
        return -EAGAIN;
    return ofi_error((int)-rc);
}

static int begin(struct net *base, struct net_op *op, uint64_t id,
                 const struct ofi_start *start)
{
    struct ofi_net *net = ofi_of(base);
    struct ofi_peer *peer;
    int rc = -EAGAIN;

    assert(id < net->npeers && net->peers[id] != NULL);
    peer = net->peers[id];
    if (net->nops == OFI_OPS_MAX)
        return -EAGAIN;
    if (peer->line.first == NULL)
        rc = ofi_post(net, peer, op, start);
    if (rc == -EAGAIN) {
        *ofi_start_of(op) = *start;
        ofi_peer_wait(net, peer, op);
    } else if (rc != 0) {
        if (rc == -ERR_LINK)
            ofi_peer_break(net, peer);
        return rc;
    }
    net->nops++;
    return 0;
}

int ofi_send(struct net *net, struct net_op *op, uint64_t peer,
             const void *message, size_t len, struct net_mr *mr)
{
    const struct ofi_start start = {
        .verb = OFI_SEND, .memory = (void *)message, .len = len, .mr = mr};

    if (len > ofi_of(net)->caps.message_max)
        return -EMSGSIZE;
    return begin(net, op, peer, &start);
}

int ofi_write(struct net *net, struct net_op *op, uint64_t peer,
              const void *memory, size_t len, struct net_mr *mr,
              uint64_t remote_addr, uint64_t key)
{
    const struct ofi_start start = {.verb = OFI_WRITE,
                                    .memory = (void *)memory,
                                    .len = len,
                                    .mr = mr,
                                    .remote_addr = remote_addr,
                                    .key = key};

    if (len > ofi_of(net)->caps.rma_max)
        return -EMSGSIZE;
    return begin(net, op, peer, &start);
}

int ofi_read(struct net *net, struct net_op *op, uint64_t peer, void *memory,
             size_t len, struct net_mr *mr, uint64_t remote_addr, uint64_t key)
{
    const struct ofi_start start = {.verb = OFI_READ,
                                    .memory = memory,
                                    .len = len,
                                    .mr = mr,
                                    .remote_addr = remote_addr,
                                    .key = key};

    if (len > ofi_of(net)->caps.rma_max)
        return -EMSGSIZE;
    return begin(net, op, peer, &start);
}
