/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The TCP driver's endpoint: opening, polling, registered memory.
 *
 * The happy path: an endpoint listens at its address, and one epoll set shows
 * what its connections have. A poll sends what was left for later, receives
 * what has come, and then tells the owner, from one ring, of operations that
 * have ended and of messages.
 *
 * Keys of registrations are random (net/keys.c), so a peer has those that it
 * was told, and one from before a restart names nothing.
 *
 * Possible failure modes are: an address that is none of this machine's
 * (-EINVAL), one that is taken (-EADDRINUSE), more than TCP_OPS_MAX operations
 * (-EAGAIN), no memory.
 */
#include "net/tcp/tcp.h"

#include "base/err.h"
#include "base/fd.h"
#include "base/log.h"
#include "base/mem.h"

#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#define EVENTS_MAX 16  /* links that are served in one look */
#define RETRY_US 10000 /* while a peer does not accept */

/* --- What the owner is to be told --- */

static void tell_later(struct tcp_net *net, const struct tcp_done *done)
{
    net->done[net->done_tail++ % net->ndone_max] = *done;
}

void tcp_end(struct tcp_net *net, struct net_op *op, int rc)
{
    if (op != NULL)
        tell_later(net, &(struct tcp_done){.op = op, .rc = rc});
}

void tcp_deliver(struct tcp_net *net, void *message, size_t len)
{
    tell_later(net, &(struct tcp_done){.message = message, .len = len});
}

/* Run the pending callbacks. Those that they add wait for the next poll. */
static int tell(struct tcp_net *net)
{
    size_t until = net->done_tail;
    int ntold = 0;

    while (net->done_head != until) {
        struct tcp_done done = net->done[net->done_head++ % net->ndone_max];

        ntold++;
        if (done.op == NULL) {
            net->recv(net->recv_ctx, &net->net, done.message, done.len);
            continue;
        }
        net->nops--;
        done.op->done(done.op, done.rc);
    }
    return ntold;
}

/* --- Polling and sleeping --- */

/* Handle the events of the epoll set; wait up to `for_us` for the first. */
static void look(struct tcp_net *net, int for_us)
{
    struct epoll_event events[EVENTS_MAX];
    int n = net_epoll_wait(net->epoll_fd, events, EVENTS_MAX, for_us);

    for (int i = 0; i < n; i++)
        if (events[i].data.ptr == NULL)
            tcp_accept(net);
        else if (events[i].data.ptr != net) /* else it has only ended a sleep */
            tcp_link_event(net, events[i].data.ptr, events[i].events);
}

static int tcp_poll(struct net *base)
{
    struct tcp_net *net = tcp_of(base);
    int nended = 0;

    if (net->done_head == net->done_tail) {
        if (net->untold != NULL)
            nended = tcp_peers_tell(net);
        if (net->is_deaf)
            tcp_accept_again(net);
        tcp_flush_due(net);
        tcp_take_held(net);
        look(net, 0);
        if (net->delivering != NULL)
            tcp_delivery_poll(net, 0);
    }
    if (net->waiting != NULL)
        tcp_peers_connect(net);
    return nended + tell(net);
}

static int tcp_arm(struct net *base, int for_us, int *fd_out)
{
    struct tcp_net *net = tcp_of(base);

    *fd_out = net->epoll_fd;
    tcp_flush_due(net);
    if (net->delivering != NULL)
        for_us = tcp_delivery_poll(net, for_us);
    if (net->done_head != net->done_tail || net->untold != NULL ||
        (net->held != NULL && net->pool.nfree > 0))
        return 0;
    if ((net->waiting != NULL || net->is_deaf) && for_us > RETRY_US)
        return RETRY_US;
    return for_us;
}

static bool tcp_sleep(struct net *base, int for_us)
{
    struct tcp_net *net = tcp_of(base);
    int fd;

    for_us = tcp_arm(base, for_us, &fd);
    if (for_us == 0)
        return true;
    look(net, for_us);
    return net->done_head != net->done_tail || net->waiting != NULL ||
           net->untold != NULL || net->is_deaf;
}

/* Add a wake-up descriptor to the epoll set; edge-triggered, so never read. */
static int tcp_watch(struct net *base, int fd)
{
    struct tcp_net *net = tcp_of(base);
    struct epoll_event event = {.events = EPOLLIN | EPOLLET, .data.ptr = net};

    return epoll_ctl(net->epoll_fd, EPOLL_CTL_ADD, fd, &event) == 0 ? 0
                                                                    : -errno;
}

static int tcp_wait(struct net *base, uint64_t until_ns)
{
    struct tcp_net *net = tcp_of(base);

    return net_wait_awake(base, net->clock, &net->spin, until_ns);
}

/* --- Memory --- */

static int tcp_mr_reg(struct net *base, void *memory, size_t len,
                      enum net_mem_kind kind, unsigned access, uint64_t key,
                      struct net_mr **mr_out)
{
    struct tcp_net *net = tcp_of(base);
    struct net_mr *mr;

    if (memory == NULL || len == 0 || kind != NET_MEM_HOST)
        return -EINVAL;
    if (key == 0)
        key = net_key_make(&net->keys);
    if (key == 0)
        return -EIO;
    mr = mem_calloc(1, sizeof(*mr));
    if (mr == NULL)
        return -ENOMEM;
    mr->key = key;
    mr->memory = memory;
    mr->len = len;
    mr->access = access;
    HASH_ADD(hh, net->mrs, key, sizeof(mr->key), mr);
    *mr_out = mr;
    return 0;
}

static bool uses(const struct tcp_link *link, const struct net_mr *mr)
{
    const struct tcp_out *out = link->out.first;

    while (out != NULL && out->mr != mr)
        out = out->next;
    return out != NULL || link->mr == mr ||
           (link->offered != NULL && link->offered->mr == mr);
}

/* Deregister memory. Links that still use it fail, so no peer touches it. */
static void tcp_mr_dereg(struct net *base, struct net_mr *mr)
{
    struct tcp_net *net = tcp_of(base);
    struct tcp_link *next;

    if (mr == NULL)
        return;
    HASH_DEL(net->mrs, mr);
    for (struct tcp_link *link = net->links; mr->nusers > 0 && link != NULL;
         link = next) {
        next = link->next;
        tcp_offers_keep(link, mr);
        if (uses(link, mr))
            tcp_link_fail(net, link, ECANCELED);
    }
    free(mr);
}

static void tcp_mr_remote(struct net *base, const struct net_mr *mr,
                          struct net_remote *remote_out)
{
    (void)base;
    *remote_out = (struct net_remote){.key = mr->key};
}

/* --- Operations --- */

static int tcp_send(struct net *base, struct net_op *op, uint64_t peer,
                    const void *message, size_t len, struct net_mr *mr)
{
    const struct tcp_out out = {
        .kind = TCP_MESSAGE, .memory = (void *)message, .len = len, .op = op};

    (void)mr;
    if (len > tcp_of(base)->caps.message_max)
        return -EMSGSIZE;
    return tcp_start(tcp_of(base), peer, &out, 0, 0);
}

static int tcp_write(struct net *base, struct net_op *op, uint64_t peer,
                     const void *memory, size_t len, struct net_mr *mr,
                     uint64_t remote_addr, uint64_t key)
{
    const struct tcp_out out = {
        .kind = TCP_WRITE, .memory = (void *)memory, .len = len, .op = op};

    (void)mr;
    return tcp_start(tcp_of(base), peer, &out, key, remote_addr);
}

static int tcp_read(struct net *base, struct net_op *op, uint64_t peer,
                    void *memory, size_t len, struct net_mr *mr,
                    uint64_t remote_addr, uint64_t key)
{
    const struct tcp_out out = {
        .kind = TCP_READ, .memory = memory, .len = len, .op = op};

    (void)mr;
    return tcp_start(tcp_of(base), peer, &out, key, remote_addr);
}

static void tcp_offer_to(struct net *base, uint64_t peer, uint64_t key,
                         uint64_t addr, size_t len)
{
    tcp_offer(tcp_of(base), peer, key, addr, len);
}

static void tcp_release(struct net *base, void *buffer)
{
    pool_put(&tcp_of(base)->pool, buffer);
}

/* --- Opening and closing --- */

static void tcp_close(struct net *base)
{
    struct tcp_net *net = tcp_of(base);
    struct net_mr *mr, *next;
    struct tcp_out *out;

    HASH_ITER (hh, net->mrs, mr, next)
        tcp_mr_dereg(base, mr);
    tcp_flush_due(net);
    while (net->links != NULL)
        tcp_link_fail(net, net->links, ECANCELED);
    tcp_peers_free(net);
    while ((out = net->free_outs) != NULL) {
        net->free_outs = out->next;
        free(out);
    }
    if (net->listen_fd >= 0)
        close(net->listen_fd);
    while (net->ncard_fds > 0)
        close(net->card_fds[--net->ncard_fds]);
    if (net->epoll_fd >= 0)
        close(net->epoll_fd);
    pool_fini(&net->pool);
    free(net->done);
    free(net);
}

static void init(struct tcp_net *net, const struct net_config *config)
{
    net->net.driver = &net_tcp;
    net->caps = (struct net_caps){.send_after_write = true,
                                  .has_wait_fd = true,
                                  .takes_keys = true,
                                  .card = config->card,
                                  .may_change_card = true,
                                  .message_max = config->message_max,
                                  .rma_max = SIZE_MAX};
    net->clock = config->clock == NULL ? clock_real() : config->clock;
    net->recv = config->recv;
    net->ended = config->ended;
    net->recv_ctx = config->recv_ctx;
    net->descriptors = config->descriptors;
    net->is_server = net_is_server(config);
    net->listen_fd = -1;
}

/*
 * Allocate the receive buffers and the completion ring, which has one entry for
 * each operation and each buffer.
 */
static int make_room(struct tcp_net *net, const struct net_config *config)
{
    int rc = pool_init(&net->pool, config->receives, config->message_max);

    if (rc != 0)
        return rc;
    net->ndone_max = TCP_OPS_MAX + config->receives;
    net->done = mem_calloc(net->ndone_max, sizeof(*net->done));
    return net->done == NULL ? -ENOMEM : 0;
}

static void explain(const struct net_config *config, int rc)
{
    if (rc == -EMFILE)
        net_explain(config, "too many open files: the limit is %u (ulimit -n)",
                    fd_limit());
    else if (rc == -EADDRINUSE && !net_is_server(config))
        net_explain(config, "this host has no free port left (sysctl "
                            "net.ipv4.ip_local_port_range)");
    else
        log_error("fabric: listen at %s:%s: %s",
                  config->node == NULL ? "*" : config->node,
                  config->service == NULL ? NET_ANY_PORT : config->service,
                  err_text(rc));
}

static int tcp_open(const struct net_config *config, struct net **net_out)
{
    struct tcp_net *net;
    int rc;

    net = mem_calloc(1, sizeof(*net));
    if (net == NULL)
        return -ENOMEM;
    init(net, config);
    net->epoll_fd = fd_keep(epoll_create1(EPOLL_CLOEXEC));
    rc = net->epoll_fd < 0 ? -errno : make_room(net, config);
    if (rc == 0)
        rc = tcp_address_own(config, &net->name, &net->is_everywhere);
    if (rc == 0)
        rc = tcp_listen(net);
    if (rc == 0 && config->cards.own != NULL)
        rc = tcp_listen_further(net, config->cards.own);
    if (rc == 0)
        rc = tcp_address_prove(net);
    if (rc != 0) {
        explain(config, rc);
        tcp_close(&net->net);
        return rc;
    }
    *net_out = &net->net;
    return 0;
}

/* --- The rest of the table --- */

static int tcp_name(struct net *base, void *name, size_t *len_inout)
{
    const struct tcp_name *own = &tcp_of(base)->name;

    if (*len_inout < own->len)
        return -ENOSPC;
    memcpy(name, &own->address, own->len);
    *len_inout = own->len;
    return 0;
}

static int tcp_resolve(struct net *base, const char *node, const char *service,
                       void *name, size_t *len_inout)
{
    struct tcp_name found;
    int rc = base->distrusts_ports ? tcp_address_prove(tcp_of(base)) : 0;

    if (rc == 0)
        rc = tcp_address_find(tcp_of(base), node, service, &found);
    if (rc != 0)
        return rc;
    if (*len_inout < found.len)
        return -ENOSPC;
    memcpy(name, &found.address, found.len);
    *len_inout = found.len;
    return 0;
}

static uint64_t tcp_losses(const struct net *base, uint64_t peer)
{
    return tcp_of(base)->peers[peer]->nlosses;
}

static uint64_t tcp_breaks(struct net *base, uint64_t peer)
{
    return tcp_of(base)->peers[peer]->nbreaks;
}

static uint64_t tcp_placed(const struct net *net, uint64_t peer)
{
    return tcp_of(net)->peers[peer]->nplaced;
}

static size_t tcp_eager_max(const struct net *base, uint64_t peer)
{
    (void)peer;
    return tcp_of(base)->caps.message_max;
}

static const struct net_caps *tcp_caps(const struct net *base)
{
    return &tcp_of(base)->caps;
}

const struct net_driver net_tcp = {
    .name = "tcp",
    .open = tcp_open,
    .close = tcp_close,
    .name_get = tcp_name,
    .resolve = tcp_resolve,
    .peer_insert = tcp_peer_insert,
    .peer_remove = tcp_peer_remove,
    .mr_reg = tcp_mr_reg,
    .mr_dereg = tcp_mr_dereg,
    .mr_remote = tcp_mr_remote,
    .key_for = net_same_key,
    .send = tcp_send,
    .write = tcp_write,
    .read = tcp_read,
    .losses = tcp_losses,
    .breaks = tcp_breaks,
    .placed = tcp_placed,
    .stalled = tcp_stalled,
    .resent = tcp_resent,
    .packets = tcp_packets,
    .reset = tcp_reset,
    .eager_max = tcp_eager_max,
    .offer = tcp_offer_to,
    .release = tcp_release,
    .poll = tcp_poll,
    .watch = tcp_watch,
    .sleep = tcp_sleep,
    .arm = tcp_arm,
    .wait = tcp_wait,
    .caps = tcp_caps,
};
