/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The same through src/net: our own provider alone, and all providers with and
 * without the shortcut on one machine, so that its gain can be read off.
 */
#include "benchmarks/src/fabric.h"

#include "net/net.h"

#include <errno.h>
#include <string.h>

#define OPS 512

static struct net *net;
static struct net_mr *mr;
static uint64_t peers[FABRIC_PEERS_MAX];
static struct fabric_name remotes[FABRIC_PEERS_MAX];
static unsigned npeers, turn; /* whose it is */
static char *memory;
static struct fabric_counts counts;
static struct net_op ops[OPS];
static struct net_op *free_ops[OPS];
static unsigned nfree;
static char message[FABRIC_MESSAGE];

static void on_receive(void *ctx, struct net *from, void *buffer, size_t len)
{
    counts.received++;
    counts.received_from[((char *)buffer)[1] % FABRIC_PEERS_MAX]++;
    counts.last = *(char *)buffer;
    net_release(from, buffer);
}

static void on_sent(struct net_op *op, int rc)
{
    fabric_must("send", rc);
    counts.sent++;
    free_ops[nfree++] = op;
}

static void on_moved(struct net_op *op, int rc)
{
    fabric_must("rma", rc);
    counts.moved++;
    free_ops[nfree++] = op;
}

static int way_open(const char *provider, char *shared, bool no_shortcut)
{
    struct net_config config = {.provider = provider,
                                .node = "127.0.0.1",
                                .message_max = FABRIC_MESSAGE,
                                .receives = 256,
                                .recv = on_receive,
                                .clock = clock_real(),
                                .no_shortcut = no_shortcut};
    int rc = net_open(&net_real, &config, &net);

    if (rc != 0)
        return rc;
    memory = shared;
    fabric_must("register",
                net_mr_reg(net, memory, FABRIC_MEMORY, NET_MEM_HOST,
                           NET_REMOTE_READ | NET_REMOTE_WRITE, &mr));
    for (nfree = 0; nfree < OPS; nfree++)
        free_ops[nfree] = &ops[nfree];
    memset(&counts, 0, sizeof(counts));
    return 0;
}

static int net_way_open(const char *provider, char *shared)
{
    return way_open(provider, shared, false);
}

static int wire_way_open(const char *provider, char *shared)
{
    return way_open(provider, shared, true);
}

static void net_way_name(struct fabric_name *name)
{
    size_t len = sizeof(name->bytes);
    struct net_remote here;

    fabric_must("name", net_name(net, name->bytes, &len));
    name->len = (uint32_t)len;
    net_mr_remote(net, mr, &here);
    name->key = here.key;
    name->addr = here.addr;
}

static void net_way_connect(const struct fabric_name *name)
{
    remotes[npeers] = *name;
    fabric_must("peer",
                net_peer_insert(net, name->bytes, name->len, &peers[npeers]));
    npeers++;
}

static void net_way_turn_to(unsigned peer)
{
    turn = peer;
}

static void net_way_call_me(unsigned number)
{
    message[1] = (char)number;
}

static bool started(struct net_op *op, int rc)
{
    if (rc == 0)
        return true;
    free_ops[nfree++] = op;
    if (rc != -EAGAIN)
        fabric_must("start", rc);
    return false;
}

static bool net_way_send(char first)
{
    struct net_op *op = nfree == 0 ? NULL : free_ops[--nfree];

    if (op == NULL)
        return false;
    op->done = on_sent;
    message[0] = first;
    return started(
        op, net_send(net, op, peers[turn], message, sizeof(message), NULL));
}

static bool net_way_move(bool is_write, size_t offset, size_t len)
{
    struct net_op *op = nfree == 0 ? NULL : free_ops[--nfree];
    const struct fabric_name *remote = &remotes[turn];
    uint64_t peer = peers[turn];

    if (op == NULL)
        return false;
    op->done = on_moved;
    return started(op, is_write
                           ? net_write(net, op, peer, memory + offset, len, mr,
                                       remote->addr + offset, remote->key)
                           : net_read(net, op, peer, memory + offset, len, mr,
                                      remote->addr + offset, remote->key));
}

static void net_way_progress(struct fabric_counts *counts_inout)
{
    net_poll(net);
    *counts_inout = counts;
}

static void net_way_close(void)
{
    net_mr_dereg(net, mr);
    net_close(net);
}

static void net_way_rest(void)
{
    net_sleep(net, 1000);
}

#define NET_WAY(label, open_fn)                                                \
    {                                                                          \
        .name = (label), .open = (open_fn), .name_get = net_way_name,          \
        .connect = net_way_connect, .turn_to = net_way_turn_to,                \
        .call_me = net_way_call_me, .send = net_way_send,                      \
        .move = net_way_move, .progress = net_way_progress,                    \
        .rest = net_way_rest, .close = net_way_close                           \
    }

const struct fabric_way fabric_own = NET_WAY("provider", wire_way_open);
const struct fabric_way fabric_wire =
    NET_WAY("net, no shortcut", wire_way_open);
const struct fabric_way fabric_net = NET_WAY("net", net_way_open);

const struct fabric_way *fabric_alone(const char *provider)
{
    return strcmp(provider, "capstan-tcp") == 0 ? &fabric_own : &fabric_raw;
}
