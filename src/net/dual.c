/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A server's endpoint that listens on RDMA and on TCP.
 *
 * The happy path: each client is answered on the network by which it named
 * itself; a bit of the peer's number tells which. Other servers are called over
 * RDMA. Memory is registered for RDMA alone: TCP needs no registration for
 * local buffers, and no client accesses a server's memory.
 *
 * A look at the TCP side costs a system call, so it is rare while that side is
 * quiet. The TCP side does the sleeping, and watches the other's descriptor.
 *
 * Possible failure modes are those of the two drivers.
 */
#include "net/real.h"

#include "base/mem.h"

#include <errno.h>

#define QUIET_POLLS 64 /* without an event: the TCP side is quiet */
#define SKIPS_MAX 16   /* polls that leave a quiet TCP side alone */

struct dual_net {
    struct net net; /* first */
    struct net *rdma, *tcp;
    struct net_caps caps;
    const struct clock *clock;
    net_recv_fn *recv;
    net_ended_fn *ended;
    void *recv_ctx;
    struct spin spin;  /* of net_wait() */
    bool is_from_tcp;  /* the message that is being handed over */
    unsigned nquiet;   /* polls of the TCP side since it had something */
    unsigned nskipped; /* polls since the last of them */
};

static const struct net_driver driver;

static struct dual_net *dual_of(const struct net *net)
{
    return (struct dual_net *)net;
}

static struct net *side_of(const struct net *net, uint64_t peer)
{
    return (peer & NET_PEER_TCP) != 0 ? dual_of(net)->tcp : dual_of(net)->rdma;
}

/*
 * Return the peer's endpoint, TCP or RDMA, for a new operation. TCP is then
 * polled at the full rate again, since it will have something to report.
 */
static struct net *start_on(struct net *net, uint64_t peer)
{
    if ((peer & NET_PEER_TCP) != 0)
        dual_of(net)->nquiet = 0;
    return side_of(net, peer);
}

static uint64_t id_of(uint64_t peer)
{
    return peer & ~NET_PEER_TCP;
}

static struct net_mr *mr_of(uint64_t peer, struct net_mr *mr)
{
    return (peer & NET_PEER_TCP) != 0 ? NULL : mr;
}

/* --- Peers --- */

static void on_recv(void *ctx, struct net *side, void *buffer, size_t len)
{
    struct dual_net *net = ctx;

    net->is_from_tcp = side == net->tcp;
    net->recv(net->recv_ctx, &net->net, buffer, len);
    net->is_from_tcp = false;
}

static void on_ended(void *ctx, uint64_t peer)
{
    struct dual_net *net = ctx;

    if (net->ended != NULL)
        net->ended(net->recv_ctx, peer | NET_PEER_TCP);
}

static int dual_name(struct net *net, void *name, size_t *len_inout)
{
    return net_name(dual_of(net)->rdma, name, len_inout);
}

static int dual_resolve(struct net *net, const char *node, const char *service,
                        void *name, size_t *len_inout)
{
    struct net *rdma = dual_of(net)->rdma;

    return rdma->driver->resolve(rdma, node, service, name, len_inout);
}

static int dual_peer_insert(struct net *net, const void *name, size_t len,
                            uint64_t *peer_out)
{
    uint64_t bit = dual_of(net)->is_from_tcp ? NET_PEER_TCP : 0;
    int rc = net_peer_insert(side_of(net, bit), name, len, peer_out);

    if (rc == 0)
        *peer_out |= bit;
    return rc;
}

static void dual_peer_remove(struct net *net, uint64_t peer)
{
    net_peer_remove(start_on(net, peer), id_of(peer));
}

static uint64_t dual_losses(const struct net *net, uint64_t peer)
{
    return net_losses(side_of(net, peer), id_of(peer));
}

static uint64_t dual_breaks(struct net *net, uint64_t peer)
{
    return net_breaks(side_of(net, peer), id_of(peer));
}

static uint64_t dual_placed(const struct net *net, uint64_t peer)
{
    return net_placed(side_of(net, peer), id_of(peer));
}

static uint64_t dual_stalled(struct net *net, uint64_t peer)
{
    return net_stalled(side_of(net, peer), id_of(peer));
}

static void dual_reset(struct net *net, uint64_t peer)
{
    net_reset(start_on(net, peer), id_of(peer));
}

static size_t dual_eager_max(const struct net *net, uint64_t peer)
{
    return net_eager_max(side_of(net, peer), id_of(peer));
}

/* --- Memory and operations --- */

static int dual_mr_reg(struct net *net, void *memory, size_t len,
                       enum net_mem_kind kind, unsigned access, uint64_t key,
                       struct net_mr **mr_out)
{
    struct net *rdma = dual_of(net)->rdma;

    return rdma->driver->mr_reg(rdma, memory, len, kind, access, key, mr_out);
}

static void dual_mr_dereg(struct net *net, struct net_mr *mr)
{
    net_mr_dereg(dual_of(net)->rdma, mr);
}

static void dual_mr_remote(struct net *net, const struct net_mr *mr,
                           struct net_remote *remote_out)
{
    net_mr_remote(dual_of(net)->rdma, mr, remote_out);
}

static int dual_send(struct net *net, struct net_op *op, uint64_t peer,
                     const void *message, size_t len, struct net_mr *mr)
{
    return net_send(start_on(net, peer), op, id_of(peer), message, len,
                    mr_of(peer, mr));
}

static int dual_write(struct net *net, struct net_op *op, uint64_t peer,
                      const void *memory, size_t len, struct net_mr *mr,
                      uint64_t remote_addr, uint64_t key)
{
    return net_write(start_on(net, peer), op, id_of(peer), memory, len,
                     mr_of(peer, mr), remote_addr, key);
}

static int dual_read(struct net *net, struct net_op *op, uint64_t peer,
                     void *memory, size_t len, struct net_mr *mr,
                     uint64_t remote_addr, uint64_t key)
{
    return net_read(start_on(net, peer), op, id_of(peer), memory, len,
                    mr_of(peer, mr), remote_addr, key);
}

static void dual_offer(struct net *net, uint64_t peer, uint64_t key,
                       uint64_t addr, size_t len)
{
    if ((peer & NET_PEER_TCP) == 0)
        net_offer(dual_of(net)->rdma, peer, key, addr, len);
}

static void dual_release(struct net *net, void *buffer)
{
    bool is_rdma = net_ofi_has_buffer(dual_of(net)->rdma, buffer);

    net_release(start_on(net, is_rdma ? 0 : NET_PEER_TCP), buffer);
}

/* --- Polling and sleeping --- */

static int dual_poll(struct net *base)
{
    struct dual_net *net = dual_of(base);
    int nhandled = net_poll(net->rdma), n;

    if (net->nquiet >= QUIET_POLLS && ++net->nskipped < SKIPS_MAX)
        return nhandled;
    net->nskipped = 0;
    n = net_poll(net->tcp);
    if (n > 0)
        net->nquiet = 0;
    else if (net->nquiet < QUIET_POLLS)
        net->nquiet++;
    return nhandled + n;
}

static int dual_watch(struct net *net, int fd)
{
    return net_watch(dual_of(net)->tcp, fd);
}

static bool dual_sleep(struct net *base, int for_us)
{
    struct dual_net *net = dual_of(base);
    int watched_fd;

    for_us = net_arm(net->rdma, for_us, &watched_fd);
    if (for_us > 0)
        net_sleep(net->tcp, for_us);
    net->nskipped = SKIPS_MAX;
    return true;
}

static int dual_arm(struct net *base, int for_us, int *fd_out)
{
    struct dual_net *net = dual_of(base);

    net->nskipped = SKIPS_MAX;
    for_us = net_arm(net->rdma, for_us, fd_out);
    return for_us > 0 ? net_arm(net->tcp, for_us, fd_out) : 0;
}

static int dual_wait(struct net *base, uint64_t until_ns)
{
    struct dual_net *net = dual_of(base);

    return net_wait_awake(base, net->clock, &net->spin, until_ns);
}

/* --- Opening and closing --- */

static const struct net_caps *dual_caps(const struct net *net)
{
    return &dual_of(net)->caps;
}

static void dual_close(struct net *base)
{
    struct dual_net *net = dual_of(base);

    if (net->tcp != NULL)
        net_close(net->tcp);
    if (net->rdma != NULL)
        net_close(net->rdma);
    free(net);
}

static int open_side(struct dual_net *net, const struct net_driver *side,
                     struct net_config config, struct net **side_out)
{
    config.recv = on_recv;
    config.ended = side == &net_real ? on_ended : NULL;
    config.recv_ctx = net;
    return net_open(side, &config, side_out);
}

int net_dual_open(const struct net_config *tcp, const struct net_config *rdma,
                  struct net **net_out)
{
    struct dual_net *net = mem_calloc(1, sizeof(*net));
    int rc;

    if (net == NULL)
        return -ENOMEM;
    net->net.driver = &driver;
    net->clock = tcp->clock == NULL ? clock_real() : tcp->clock;
    net->recv = tcp->recv;
    net->ended = tcp->ended;
    net->recv_ctx = tcp->recv_ctx;
    rc = open_side(net, &net_real, *tcp, &net->tcp);
    if (rc == 0)
        rc = open_side(net, &net_ofi, *rdma, &net->rdma);
    if (rc == 0 && net_caps(net->rdma)->has_wait_fd)
        rc = net_watch(net->tcp, net_ofi_wait_fd(net->rdma));
    if (rc != 0) {
        dual_close(&net->net);
        return rc;
    }
    net->caps = *net_caps(net->rdma); /* TCP can do all that it promises */
    *net_out = &net->net;
    return 0;
}

static const struct net_driver driver = {
    .name = "dual",
    .close = dual_close,
    .name_get = dual_name,
    .resolve = dual_resolve,
    .peer_insert = dual_peer_insert,
    .peer_remove = dual_peer_remove,
    .mr_reg = dual_mr_reg,
    .mr_dereg = dual_mr_dereg,
    .mr_remote = dual_mr_remote,
    .send = dual_send,
    .write = dual_write,
    .read = dual_read,
    .losses = dual_losses,
    .breaks = dual_breaks,
    .placed = dual_placed,
    .stalled = dual_stalled,
    .reset = dual_reset,
    .eager_max = dual_eager_max,
    .offer = dual_offer,
    .release = dual_release,
    .poll = dual_poll,
    .watch = dual_watch,
    .sleep = dual_sleep,
    .arm = dual_arm,
    .wait = dual_wait,
    .caps = dual_caps,
};
