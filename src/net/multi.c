/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An endpoint with several *sides*: one for each of its cards of libfabric, and
 * for a server one for TCP if the cluster has both networks.
 *
 * The happy path: each client is answered on the side by which it named itself;
 * the high bits of the peer's number tell which. Servers are called by one card,
 * the *caller*, and reach our memory by that one. A server registers memory with
 * each card; TCP needs no registration for local buffers.
 *
 * An address that the caller does not lead to is called by a card that does, and
 * net_key_for() tells that card's keys. A client opens such a side, and registers
 * memory there, only when it needs to.
 *
 * A look at a side may cost a system call, so it is rare while that side is
 * quiet. The first side has the shortcut on one machine. It also does the
 * sleeping, and watches the descriptors of the others.
 *
 * Possible failure modes are those of the drivers. A further card that cannot be
 * opened is left out with a warning, unless its port is taken.
 */
#include "net/real.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/rdma.h"
#include "net/cards.h"

#include <errno.h>
#include <stdio.h>
#include <utlist.h>

#define QUIET_POLLS 64 /* without an event: a side is quiet */
#define SKIPS_MAX 16   /* polls that leave a quiet side alone */
#define SIDES_MAX (NIC_LIST_MAX + 1)
#define SIDE_SHIFT 56 /* of a side's index in a peer's number */

struct side {
    struct multi_net *multi;
    struct net *net;
    uint32_t address;  /* of its card; 0: not known */
    uint64_t bits;     /* in the numbers of its peers */
    unsigned nquiet;   /* polls since it had something */
    unsigned nskipped; /* polls since the last of them */
};

struct multi_net {
    struct net net; /* first */
    struct side sides[SIDES_MAX];
    unsigned nsides;
    struct side *caller; /* calls other servers */
    struct side *dialer; /* calls the server that was looked up last */
    struct side
        *arrival;      /* of the message that is being handed over, or NULL */
    bool has_resolved; /* the next peer is one that we call */
    struct net_caps caps;
    const struct clock *clock;
    net_recv_fn *recv;
    net_ended_fn *ended;
    void *recv_ctx;
    struct spin spin; /* of net_wait() */
    struct multi_mr *mrs;
    struct nics cards; /* that lead to all servers */
    struct net_config
        later;         /* of a client's further sides; a server's is zeroed */
    char provider[64]; /* that `later` points to */
};

struct multi_mr {
    struct net_mr *of_side[SIDES_MAX];
    void *memory;
    size_t len;
    enum net_mem_kind kind;
    unsigned access;
    struct multi_mr *prev, *next;
};

static const struct net_driver driver;

static int open_side(struct multi_net *net, struct net_config config);

static struct multi_net *multi_of(const struct net *net)
{
    return (struct multi_net *)net;
}

static bool is_client(const struct multi_net *net)
{
    return net->later.provider != NULL;
}

static unsigned index_of(uint64_t peer)
{
    return (unsigned)((peer & ~NET_PEER_TCP) >> SIDE_SHIFT);
}

static uint64_t id_of(uint64_t peer)
{
    return peer & ((1ull << SIDE_SHIFT) - 1);
}

static struct net *side_of(const struct net *net, uint64_t peer)
{
    return multi_of(net)->sides[index_of(peer)].net;
}

/*
 * Return the peer's side for a new operation. It is then polled at the full rate
 * again, since it will have something to report.
 */
static struct net *start_on(struct net *net, uint64_t peer)
{
    multi_of(net)->sides[index_of(peer)].nquiet = 0;
    return side_of(net, peer);
}

static struct net_mr *mr_of(uint64_t peer, const struct net_mr *mr)
{
    return mr != NULL ? ((const struct multi_mr *)mr)->of_side[index_of(peer)]
                      : NULL;
}

/* --- Peers --- */

static void on_recv(void *ctx, struct net *below, void *buffer, size_t len)
{
    struct side *side = ctx;
    struct multi_net *net = side->multi;

    net->arrival = side;
    net->recv(net->recv_ctx, &net->net, buffer, len);
    net->arrival = NULL;
}

static void on_ended(void *ctx, uint64_t peer)
{
    const struct side *side = ctx;

    if (side->multi->ended != NULL)
        side->multi->ended(side->multi->recv_ctx, peer | side->bits);
}

static int multi_name(struct net *net, void *name, size_t *len_inout)
{
    return net_name(multi_of(net)->dialer->net, name, len_inout);
}

/* Return a card's side, which a client may have to open; or NULL. */
static struct side *side_at(struct multi_net *net, const struct nic *card)
{
    struct net_config config = net->later;
    char node[NIC_TEXT_MAX], why[NET_WHY_MAX] = "";

    for (unsigned i = 0; i < net->nsides; i++)
        if (net->sides[i].address == card->address)
            return &net->sides[i];
    if (!is_client(net) || net->nsides == SIDES_MAX)
        return NULL;
    config.node = nic_text(card->address, node);
    config.card = *card;
    config.why = why;
    if (open_side(net, config) == 0)
        return &net->sides[net->nsides - 1];
    log_info("card %s cannot stand in: %s", node, why);
    return NULL;
}

static bool leads_to(const struct nic *card, const struct net_address *address)
{
    return nic_reaches(card, address->to.in.sin_addr.s_addr) && nic_is_up(card);
}

/* Return the side by which to call a node: the caller, unless only another leads there. */
static struct side *side_toward(struct multi_net *net, const char *node,
                                const char *service)
{
    struct net_addresses found;
    struct side *side = NULL;

    if (!net->caps.may_change_card ||
        net_look_up(node, service, AF_INET, !is_client(net), &found) != 0 ||
        leads_to(&net->caps.card, found.at))
        return net->caller;
    for (unsigned i = 0; side == NULL && i < net->cards.count; i++)
        if (leads_to(&net->cards.list[i], found.at))
            side = side_at(net, &net->cards.list[i]);
    return side != NULL ? side : net->caller;
}

static int multi_resolve(struct net *base, const char *node,
                         const char *service, void *name, size_t *len_inout)
{
    struct multi_net *net = multi_of(base);
    struct net *below;
    int rc;

    net->dialer = side_toward(net, node, service);
    below = net->dialer->net;
    below->distrusts_ports = base->distrusts_ports;
    rc = below->driver->resolve(below, node, service, name, len_inout);
    net->has_resolved = rc == 0;
    return rc;
}

static int multi_peer_insert(struct net *base, const void *name, size_t len,
                             uint64_t *peer_out)
{
    struct multi_net *net = multi_of(base);
    const struct side *side =
        net->has_resolved || net->arrival == NULL ? net->dialer : net->arrival;
    int rc = net_peer_insert(side->net, name, len, peer_out);

    net->has_resolved = false;
    if (rc == 0)
        *peer_out |= side->bits;
    return rc;
}

static void multi_peer_remove(struct net *net, uint64_t peer)
{
    net_peer_remove(start_on(net, peer), id_of(peer));
}

/* The count also changes when a client comes back on another side. */
static uint64_t multi_losses(const struct net *net, uint64_t peer)
{
    return net_losses(side_of(net, peer), id_of(peer)) + (peer - id_of(peer));
}

static uint64_t multi_breaks(struct net *net, uint64_t peer)
{
    return net_breaks(side_of(net, peer), id_of(peer));
}

static uint64_t multi_placed(const struct net *net, uint64_t peer)
{
    return net_placed(side_of(net, peer), id_of(peer));
}

static uint64_t multi_stalled(struct net *net, uint64_t peer)
{
    return net_stalled(side_of(net, peer), id_of(peer));
}

static uint64_t multi_resent(const struct net *net, uint64_t peer)
{
    return net_resent(side_of(net, peer), id_of(peer));
}

static void multi_packets(const struct net *net,
                          struct net_packets *packets_out)
{
    net_packets(multi_of(net)->sides->net, packets_out);
}

static void multi_reset(struct net *net, uint64_t peer)
{
    net_reset(start_on(net, peer), id_of(peer));
}

static size_t multi_eager_max(const struct net *net, uint64_t peer)
{
    return net_eager_max(side_of(net, peer), id_of(peer));
}

/* --- Memory and operations --- */

static void multi_mr_dereg(struct net *base, struct net_mr *handle)
{
    struct multi_net *net = multi_of(base);
    struct multi_mr *mr = (struct multi_mr *)handle;

    if (mr == NULL)
        return;
    for (unsigned i = 0; i < net->nsides; i++)
        if (mr->of_side[i] != NULL)
            net_mr_dereg(net->sides[i].net, mr->of_side[i]);
    DL_DELETE(net->mrs, mr);
    free(mr);
}

/* Register memory with a side, unless that has it or needs none. */
static int register_with(const struct side *side, struct multi_mr *mr,
                         uint64_t key)
{
    struct net_mr **there = &mr->of_side[index_of(side->bits)];

    if (*there != NULL || side->bits == NET_PEER_TCP)
        return 0;
    return side->net->driver->mr_reg(side->net, mr->memory, mr->len, mr->kind,
                                     mr->access, key, there);
}

static int register_for(struct net *net, uint64_t peer, struct net_mr *mr)
{
    return mr != NULL ? register_with(&multi_of(net)->sides[index_of(peer)],
                                      (struct multi_mr *)mr, 0)
                      : 0;
}

static int multi_mr_reg(struct net *base, void *memory, size_t len,
                        enum net_mem_kind kind, unsigned access, uint64_t key,
                        struct net_mr **mr_out)
{
    struct multi_net *net = multi_of(base);
    struct multi_mr *mr = mem_calloc(1, sizeof(*mr));
    int rc = 0;

    if (mr == NULL)
        return -ENOMEM;
    *mr = (struct multi_mr){
        .memory = memory, .len = len, .kind = kind, .access = access};
    DL_PREPEND(net->mrs, mr);
    for (unsigned i = 0; rc == 0 && i < (is_client(net) ? 1 : net->nsides); i++)
        rc = register_with(&net->sides[i], mr, key);
    if (rc == 0)
        *mr_out = (struct net_mr *)mr;
    else
        multi_mr_dereg(base, (struct net_mr *)mr);
    return rc;
}

static void multi_mr_remote(struct net *net, const struct net_mr *mr,
                            struct net_remote *remote_out)
{
    const struct side *caller = multi_of(net)->caller;

    net_mr_remote(caller->net, mr_of(caller->bits, mr), remote_out);
}

static int multi_key_for(struct net *base, uint64_t peer, uint64_t *key_inout)
{
    struct multi_net *net = multi_of(base);
    const struct side *side = &net->sides[index_of(peer)];
    struct net_remote remote;
    struct multi_mr *mr;
    int rc;

    if (side == net->caller)
        return 0;
    DL_FOREACH (net->mrs, mr) {
        multi_mr_remote(base, (struct net_mr *)mr, &remote);
        if (mr->access != NET_LOCAL && remote.key == *key_inout)
            break;
    }
    rc = register_for(base, peer, (struct net_mr *)mr);
    if (mr == NULL || rc != 0)
        return rc;
    net_mr_remote(side->net, mr->of_side[index_of(peer)], &remote);
    *key_inout = remote.key;
    return 0;
}

static int multi_send(struct net *net, struct net_op *op, uint64_t peer,
                      const void *message, size_t len, struct net_mr *mr)
{
    int rc = register_for(net, peer, mr);

    if (rc != 0)
        return rc;
    return net_send(start_on(net, peer), op, id_of(peer), message, len,
                    mr_of(peer, mr));
}

static int multi_write(struct net *net, struct net_op *op, uint64_t peer,
                       const void *memory, size_t len, struct net_mr *mr,
                       uint64_t remote_addr, uint64_t key)
{
    int rc = register_for(net, peer, mr);

    if (rc != 0)
        return rc;
    return net_write(start_on(net, peer), op, id_of(peer), memory, len,
                     mr_of(peer, mr), remote_addr, key);
}

static int multi_read(struct net *net, struct net_op *op, uint64_t peer,
                      void *memory, size_t len, struct net_mr *mr,
                      uint64_t remote_addr, uint64_t key)
{
    int rc = register_for(net, peer, mr);

    if (rc != 0)
        return rc;
    return net_read(start_on(net, peer), op, id_of(peer), memory, len,
                    mr_of(peer, mr), remote_addr, key);
}

static void multi_offer(struct net *net, uint64_t peer, uint64_t key,
                        uint64_t addr, size_t len)
{
    if ((peer & NET_PEER_TCP) == 0)
        net_offer(side_of(net, peer), id_of(peer), key, addr, len);
}

static void multi_release(struct net *base, void *buffer)
{
    struct multi_net *net = multi_of(base);
    unsigned i = net->nsides - 1;

    while (i > 0 && !net_ofi_has_buffer(net->sides[i].net, buffer))
        i--;
    net_release(start_on(base, net->sides[i].bits), buffer);
}

/* --- Polling and sleeping --- */

static int poll_side(struct side *side)
{
    int n;

    if (side != side->multi->caller && side->nquiet >= QUIET_POLLS &&
        ++side->nskipped < SKIPS_MAX)
        return 0;
    side->nskipped = 0;
    n = net_poll(side->net);
    if (n > 0)
        side->nquiet = 0;
    else if (side->nquiet < QUIET_POLLS)
        side->nquiet++;
    return n;
}

static int multi_poll(struct net *base)
{
    struct multi_net *net = multi_of(base);
    int nhandled = 0;

    for (unsigned i = net->nsides; i-- > 0;)
        nhandled += poll_side(&net->sides[i]);
    return nhandled;
}

static int multi_watch(struct net *net, int fd)
{
    return net_watch(multi_of(net)->sides->net, fd);
}

/* Prepare the sleep of all sides but the first. @return as net_arm(). */
static int arm_others(struct multi_net *net, int for_us, int *fd_out)
{
    for (unsigned i = 0; i < net->nsides; i++) {
        net->sides[i].nskipped = SKIPS_MAX;
        if (i > 0 && for_us > 0)
            for_us = net_arm(net->sides[i].net, for_us, fd_out);
    }
    return for_us;
}

static bool multi_sleep(struct net *net, int for_us)
{
    int watched_fd;

    for_us = arm_others(multi_of(net), for_us, &watched_fd);
    if (for_us > 0)
        net_sleep(multi_of(net)->sides->net, for_us);
    return true;
}

static int multi_arm(struct net *net, int for_us, int *fd_out)
{
    for_us = arm_others(multi_of(net), for_us, fd_out);
    return for_us > 0 ? net_arm(multi_of(net)->sides->net, for_us, fd_out) : 0;
}

static int multi_wait(struct net *base, uint64_t until_ns)
{
    struct multi_net *net = multi_of(base);

    return net_wait_awake(base, net->clock, &net->spin, until_ns);
}

/* --- Opening and closing --- */

static const struct net_caps *multi_caps(const struct net *net)
{
    return &multi_of(net)->caps;
}

static void multi_close(struct net *base)
{
    struct multi_net *net = multi_of(base);
    struct multi_mr *mr, *next;

    for (unsigned i = 0; i < net->nsides; i++)
        net_close(net->sides[i].net);
    DL_FOREACH_SAFE (net->mrs, mr, next)
        free(mr);
    free(net);
}

static int open_side(struct multi_net *net, struct net_config config)
{
    struct side *side = &net->sides[net->nsides];
    bool is_tcp = strcmp(config.provider, NET_TCP) == 0;
    int rc;

    side->multi = net;
    side->address = config.card.address;
    side->bits = is_tcp ? NET_PEER_TCP : (uint64_t)net->nsides << SIDE_SHIFT;
    config.recv = on_recv;
    config.ended = on_ended;
    config.recv_ctx = side;
    rc = net->nsides == 0 ? net_open_one(&config, &side->net)
                          : net_open(&net_ofi, &config, &side->net);
    if (rc == 0 && net->nsides > 0 && net_caps(side->net)->has_wait_fd) {
        rc = net_watch(net->sides->net, net_ofi_wait_fd(side->net));
        if (rc != 0)
            net_close(side->net);
    }
    net->nsides += rc == 0;
    return rc;
}

/* Open the sides of all cards but the first, which is the caller so far. */
static int open_further(struct multi_net *net, struct net_config config)
{
    uint32_t all[NIC_LIST_MAX];
    unsigned count = nic_list_parse(config.cards.own, all);
    char node[NIC_TEXT_MAX];

    net_cards_choose(&config);
    for (unsigned i = 0; i < count; i++) {
        int rc;

        config.node = nic_text(all[i], node);
        rc = i > 0 ? open_side(net, config) : 0;
        if (rc == -EADDRINUSE)
            return rc;
        if (rc != 0)
            log_warn("card %s is left out: %s", node, err_text(rc));
        else if (i > 0)
            nic_list_add(net->caps.listens, all[i]);
        if (rc == 0)
            net->sides[net->nsides - 1].address = all[i];
        if (rc == 0 && all[i] == config.card.address) {
            net->caller = &net->sides[net->nsides - 1];
            net->caps.card = config.card;
        }
    }
    return 0;
}

/* Keep what a client's further sides need, without the caller's pointers. */
static void keep_config(struct multi_net *net, const struct net_config *config)
{
    snprintf(net->provider, sizeof(net->provider), "%s", config->provider);
    net->later = (struct net_config){
        .provider = net->provider,
        .message_max = config->message_max,
        .receives = config->receives,
        .clock = config->clock,
        .is_announced = config->is_announced,
        .rdma.provider = config->rdma.provider != NULL ? net->provider : NULL};
}

static int open_cards(struct multi_net *net, const struct net_config *config)
{
    int rc = open_side(net, *config);

    if (rc != 0)
        return rc;
    net->caller = &net->sides[net->nsides - 1];
    net->caps =
        *net_caps(net->caller->net); /* TCP can do all that it promises */
    if (config->cards.own != NULL && rdma_has_ip_cards(config->provider))
        rc = open_further(net, *config);
    if (!net_is_server(config))
        keep_config(net, config);
    net_cards_find(config, &net->cards);
    net->dialer = net->caller;
    net->caps.has_sides = true;
    net->caps.may_change_card = net->cards.count > 1;
    return rc;
}

int net_multi_open(const struct net_config *tcp,
                   const struct net_config *fabric, struct net **net_out)
{
    struct multi_net *net = mem_calloc(1, sizeof(*net));
    int rc;

    if (net == NULL)
        return -ENOMEM;
    net->net.driver = &driver;
    net->clock = fabric->clock == NULL ? clock_real() : fabric->clock;
    net->recv = fabric->recv;
    net->ended = fabric->ended;
    net->recv_ctx = fabric->recv_ctx;
    rc = tcp != NULL ? open_side(net, *tcp) : 0;
    if (rc == 0)
        rc = open_cards(net, fabric);
    if (rc != 0) {
        multi_close(&net->net);
        return rc;
    }
    *net_out = &net->net;
    return 0;
}

static const struct net_driver driver = {
    .name = "multi",
    .close = multi_close,
    .name_get = multi_name,
    .resolve = multi_resolve,
    .peer_insert = multi_peer_insert,
    .peer_remove = multi_peer_remove,
    .mr_reg = multi_mr_reg,
    .mr_dereg = multi_mr_dereg,
    .mr_remote = multi_mr_remote,
    .key_for = multi_key_for,
    .send = multi_send,
    .write = multi_write,
    .read = multi_read,
    .losses = multi_losses,
    .breaks = multi_breaks,
    .placed = multi_placed,
    .stalled = multi_stalled,
    .resent = multi_resent,
    .packets = multi_packets,
    .reset = multi_reset,
    .eager_max = multi_eager_max,
    .offer = multi_offer,
    .release = multi_release,
    .poll = multi_poll,
    .watch = multi_watch,
    .sleep = multi_sleep,
    .arm = multi_arm,
    .wait = multi_wait,
    .caps = multi_caps,
};
