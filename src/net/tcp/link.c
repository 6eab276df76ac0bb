/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Connections.
 *
 * The happy path: the caller says its own name first, so that the other side
 * answers by the same connection. The name has its number (address.c) only for
 * a peer that we looked up: others might use it to pass for us. When two
 * endpoints call each other at once there are two connections, and each side
 * sends by the one that it had first: messages to a peer keep their order. Two
 * servers that looked each other up always have two, one for the calls of each.
 *
 * Possible failure modes are:
 *  - nobody listens: the link is closed, and peer.c calls again;
 *  - the connection breaks: its operations end with ERR_LINK;
 *  - too many open files: callers wait in the backlog, and are accepted later;
 *  - a host that vanishes silently: keep-alive probes it after 30 s;
 *  - another user's process at a name of provider "shm": the connection is
 *    closed on either side.
 */
#include "net/tcp/tcp.h"

#include "base/err.h"
#include "base/fd.h"

#include "base/log.h"
#include "base/mem.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>
#include <utlist.h>

#define BACKLOG 65535             /* or net.core.somaxconn, if that is less */
#define FULL_NS (10 * NS_PER_MS)  /* while all descriptors for peers are used */
#define DEAF_NS (100 * NS_PER_MS) /* after an accept that failed */
#define FAR_US 2000               /* round trip */

/* --- Sockets --- */

/* The system's congestion control may pace packets. That serves long distances;
 * between near hosts it costs half of the speed. */
static void look_for_pacing(struct tcp_net *net)
{
    socklen_t len = sizeof(net->pacing) - 1;

    if (getsockopt(net->listen_fd, IPPROTO_TCP, TCP_CONGESTION, net->pacing,
                   &len) != 0 ||
        strncmp(net->pacing, "bbr", 3) != 0)
        net->pacing[0] = '\0';
}

/* The kernel never stops pacing a socket that it has begun to pace, so this
 * comes before there is a connection. */
static void unpace(int fd)
{
    static const char *const unpaced[] = {"cubic", "reno"};

    for (size_t i = 0; i < sizeof(unpaced) / sizeof(unpaced[0]); i++)
        if (setsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, unpaced[i],
                       (socklen_t)strlen(unpaced[i])) == 0)
            return;
}

/* A new connection has the round trip of its handshake. */
static void pace_if_far(const struct tcp_net *net, int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);

    if (net->pacing[0] != '\0' &&
        getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 &&
        info.tcpi_rtt >= FAR_US)
        setsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, net->pacing,
                   (socklen_t)strlen(net->pacing));
}

/* Keep-alive notices hosts that vanished, not peers that do not read. A failure
 * here does no harm. */
static void tune(int fd)
{
    int on = 1, idle_s = 30, step_s = 10, steps = 3;

    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof(idle_s));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &step_s, sizeof(step_s));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &steps, sizeof(steps));
}

/* A Unix socket must be one of our user's. */
static bool is_allowed(const struct tcp_net *net, int fd)
{
    struct ucred peer = {.uid = (uid_t)-1};
    socklen_t len = sizeof(peer);

    return net->name.address.any.sa_family != AF_UNIX ||
           (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 &&
            peer.uid == getuid());
}

/* Before a bind to any port, this has the kernel search a quarter of its range
 * first: a millisecond each time once 7,000 sessions have filled that. */
static void allow_reuse(int fd)
{
    int on = 1;

    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
}

int tcp_listen(struct tcp_net *net)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = NULL};
    struct tcp_name at = net->name;

    net->listen_fd =
        fd_keep(socket(at.address.any.sa_family,
                       SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    if (net->listen_fd < 0)
        return -errno;
    if (net->is_server)
        allow_reuse(net->listen_fd);
    look_for_pacing(net);
    if (net->pacing[0] != '\0')
        unpace(net->listen_fd);
    if (net->is_everywhere)
        at.address.in.sin_addr.s_addr = htonl(INADDR_ANY);
    if (bind(net->listen_fd, &at.address.any, at.len) != 0 ||
        listen(net->listen_fd, BACKLOG) != 0 ||
        getsockname(net->listen_fd, &at.address.any, &at.len) != 0 ||
        epoll_ctl(net->epoll_fd, EPOLL_CTL_ADD, net->listen_fd, &event) != 0)
        return -errno;
    if (!net->is_server)
        allow_reuse(net->listen_fd);
    if (net->is_everywhere)
        at.address.in.sin_addr = net->name.address.in.sin_addr;
    net->name = at;
    return 0;
}

/* A card that is down may get its address only later. */
static int listen_at(struct tcp_net *net, uint32_t address)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = NULL};
    struct tcp_name at = net->name;
    int on = 1, fd;

    fd =
        fd_keep(socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    if (fd < 0)
        return -errno;
    net->card_fds[net->ncard_fds++] = fd;
    allow_reuse(fd);
    setsockopt(fd, IPPROTO_IP, IP_FREEBIND, &on, sizeof(on));
    if (net->pacing[0] != '\0')
        unpace(fd);
    at.address.in.sin_addr.s_addr = address;
    if (bind(fd, &at.address.any, at.len) != 0 || listen(fd, BACKLOG) != 0 ||
        epoll_ctl(net->epoll_fd, EPOLL_CTL_ADD, fd, &event) != 0)
        return -errno;
    return 0;
}

int tcp_listen_further(struct tcp_net *net, const char *list)
{
    uint32_t all[NIC_LIST_MAX];
    unsigned count = nic_list_parse(list, all);
    int rc = 0;

    if (net->name.address.any.sa_family != AF_INET)
        return -EAFNOSUPPORT;
    for (unsigned i = 1; rc == 0 && i < count; i++) {
        rc = net->is_everywhere ? 0 : listen_at(net, all[i]);
        nic_list_add(net->caps.listens, all[i]);
    }
    return rc;
}

/* Call from our card's address, by which the kernel chooses among cards of one
 * network. After a failure it chooses by itself. */
static void bind_to_card(const struct tcp_net *net, int fd,
                         const struct tcp_name *to)
{
    const struct nic *card = &net->caps.card;
    struct sockaddr_in from = {.sin_family = AF_INET,
                               .sin_addr = {card->address}};
    int on = 1;

    if (to->address.any.sa_family != AF_INET ||
        !nic_reaches(card, to->address.in.sin_addr.s_addr) || !nic_is_up(card))
        return;
    setsockopt(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof(on));
    if (bind(fd, (struct sockaddr *)&from, sizeof(from)) != 0)
        log_debug("fabric: call from %s: %m", card->name);
}

/* --- Links --- */

void tcp_link_watch(struct tcp_net *net, struct tcp_link *link, uint32_t events)
{
    struct epoll_event event = {.events = events, .data.ptr = link};

    if (events == link->events)
        return;
    link->events = events;
    epoll_ctl(net->epoll_fd, EPOLL_CTL_MOD, link->fd, &event);
}

/* @return NULL (closed): no memory. */
static struct tcp_link *link_new(struct tcp_net *net, int fd, uint32_t events)
{
    struct epoll_event event = {.events = events};
    struct tcp_link *link = mem_calloc(1, sizeof(*link));

    event.data.ptr = link;
    if (link == NULL ||
        epoll_ctl(net->epoll_fd, EPOLL_CTL_ADD, fd, &event) != 0) {
        free(link);
        close(fd);
        return NULL;
    }
    fd_peers_add(1);
    link->fd = fd;
    link->events = events;
    tcp_line_init(&link->out);
    tcp_line_init(&link->reads);
    tcp_line_init(&link->undelivered);
    tcp_line_init(&link->offer.reads);
    link->next = net->links;
    link->pprev = &net->links;
    if (link->next != NULL)
        link->next->pprev = &link->next;
    net->links = link;
    return link;
}

void tcp_call(struct tcp_net *net, struct tcp_peer *peer)
{
    const struct tcp_name *name = &peer->name;
    struct tcp_name *own = peer->told.len != 0 ? &peer->told : &net->address;
    const struct tcp_out hello = {
        .kind = TCP_HELLO, .memory = &own->address, .len = own->len};
    struct tcp_link *link;
    int fd;

    fd = fd_keep(socket(name->address.any.sa_family,
                        SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    if (fd < 0) {
        peer->cause = -errno;
        return;
    }
    if (net->pacing[0] != '\0')
        unpace(fd);
    bind_to_card(net, fd, name);
    /* Unsent requests end with the connection, also at a kill. */
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &(struct linger){.l_onoff = 1},
               sizeof(struct linger));
    if (connect(fd, &name->address.any, name->len) != 0 &&
        errno != EINPROGRESS) {
        peer->cause = -errno;
        close(fd);
        return;
    }
    link = link_new(net, fd, EPOLLIN | EPOLLOUT);
    if (link == NULL)
        return;
    link->name = *name;
    tcp_peer_adopt(net, link);
    peer->link = link;
    if (!tcp_out_add(net, link, &hello, 0, 0))
        tcp_link_fail(net, link, ENOMEM);
}

static void set_deaf(struct tcp_net *net, bool is_deaf)
{
    struct epoll_event event = {.events = is_deaf ? 0 : EPOLLIN};

    if (net->is_deaf == is_deaf || net->listen_fd < 0)
        return;
    net->is_deaf = is_deaf;
    epoll_ctl(net->epoll_fd, EPOLL_CTL_MOD, net->listen_fd, &event);
    for (unsigned i = 0; i < net->ncard_fds; i++)
        epoll_ctl(net->epoll_fd, EPOLL_CTL_MOD, net->card_fds[i], &event);
}

static void pause_accepting(struct tcp_net *net, uint64_t for_ns)
{
    set_deaf(net, true);
    net->deaf_until_ns = clock_now(net->clock) + for_ns;
}

/* The margin lets callers in who are then told that there is no room. */
static bool is_full(const struct tcp_net *net)
{
    return net->is_server && net->descriptors != 0 &&
           fd_peers() > net->descriptors + net->descriptors / 16;
}

static void accept_at(struct tcp_net *net, int listen_fd)
{
    struct tcp_link *link;
    int fd;

    for (;;) {
        if (is_full(net)) {
            pause_accepting(net, FULL_NS);
            return;
        }
        fd = fd_keep(
            accept4(listen_fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC));
        if (fd < 0)
            break;
        if (!is_allowed(net, fd)) {
            close(fd);
            continue;
        }
        pace_if_far(net, fd);
        tune(fd);
        link = link_new(net, fd, EPOLLIN);
        if (link != NULL)
            link->is_up = link->is_accepted = true;
    }
    if (errno != EAGAIN && errno != EINTR && errno != ECONNABORTED) {
        log_warn("fabric: accept a connection: %m");
        pause_accepting(net, DEAF_NS);
    }
}

void tcp_accept(struct tcp_net *net)
{
    accept_at(net, net->listen_fd);
    for (unsigned i = 0; i < net->ncard_fds; i++)
        accept_at(net, net->card_fds[i]);
}

void tcp_accept_again(struct tcp_net *net)
{
    if (clock_now(net->clock) >= net->deaf_until_ns)
        set_deaf(net, false);
}

/* A call to a port of the kernel's range for outgoing connections, where nobody
 * listens, may be given that same port, and then reaches its own end. */
static bool is_own_end(int fd)
{
    struct tcp_name here = {.len = sizeof(here.address)};
    struct tcp_name there = {.len = sizeof(there.address)};

    return getsockname(fd, &here.address.any, &here.len) == 0 &&
           getpeername(fd, &there.address.any, &there.len) == 0 &&
           tcp_name_is(&here, &there);
}

void tcp_link_event(struct tcp_net *net, struct tcp_link *link, uint32_t events)
{
    socklen_t len = sizeof(int);
    int error = 0;

    if (!link->is_up) {
        if (getsockopt(link->fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0 ||
            error != 0 || !is_allowed(net, link->fd)) {
            tcp_link_fail(net, link, error != 0 ? error : ECONNREFUSED);
            return;
        }
        if ((events & EPOLLOUT) == 0)
            return;
        if (is_own_end(link->fd)) {
            tcp_link_fail(net, link, ECONNREFUSED);
            return;
        }
        link->is_up = true;
        pace_if_far(net, link->fd);
        tune(link->fd);
    }
    if (link->is_held && (events & (EPOLLHUP | EPOLLERR)) != 0) {
        tcp_link_fail(net, link, ECONNRESET); /* epoll would go on about it */
        return;
    }
    /* Sending may end the link: what has come is taken first. */
    if ((events & EPOLLOUT) != 0)
        tcp_link_watch(net, link, link->events & ~(uint32_t)EPOLLOUT);
    if ((events & ~(uint32_t)EPOLLOUT) != 0)
        tcp_take(net, link);
    else if (link->out.first != NULL)
        tcp_flush(net, link);
}

/* --- Names of peers --- */

/* A peer calls only when it has no connection, so an older one of its calls is
 * dead, though we have not been told. And a link that is not up carried
 * nothing. */
static bool takes_place(const struct tcp_link *link, const struct tcp_link *old)
{
    return old == NULL || !old->is_up ||
           (old->is_accepted && link->is_accepted);
}

bool tcp_link_known(struct tcp_net *net, struct tcp_link *link)
{
    struct tcp_peer *peer;

    if (!tcp_peer_adopt(net, link))
        return false;
    peer = link->peer;
    peer->has_called = true;
    if (peer->nrefs == 0 || !takes_place(link, peer->link))
        return true;
    if (peer->link != NULL && peer->link->is_up) {
        peer->nlosses += peer->link->has_written;
        peer->nbreaks++;
        shutdown(peer->link->fd, SHUT_RDWR); /* the next look ends it */
    }
    peer->link = link;
    return true;
}

/* --- The end --- */

/* @return whether the owner will be told of any. */
static bool end_line(struct tcp_net *net, struct tcp_line *line)
{
    bool is_told = false;
    struct tcp_out *out;

    while ((out = tcp_line_take(line)) != NULL) {
        is_told |= out->op != NULL;
        tcp_end(net, out->op, -ERR_LINK);
        tcp_out_free(net, out);
    }
    return is_told;
}

static void leave_lists(struct tcp_net *net, struct tcp_link *link)
{
    struct tcp_link **at;

    *link->pprev = link->next;
    if (link->next != NULL)
        link->next->pprev = link->pprev;
    for (at = &net->due; *at != NULL; at = &(*at)->next_due)
        if (*at == link) {
            *at = link->next_due;
            break;
        }
    if (link->is_held)
        DL_DELETE2(*tcp_held_list(net, link), link, prev_held, next_held);
}

static void leave_peer(struct tcp_net *net, struct tcp_link *link,
                       bool has_lost, int error)
{
    struct tcp_peer *peer = link->peer;

    if (peer == NULL)
        return;
    if (peer->link == link) {
        if (!link->is_up)
            peer->cause = -error;
        peer->nlosses += link->has_written;
        peer->nbreaks += link->is_up;
        if (has_lost)
            peer->untold = net->done_tail;
    }
    tcp_peer_disown(net, link);
}

void tcp_link_fail(struct tcp_net *net, struct tcp_link *link, int error)
{
    bool has_lost;

    log_debug("fabric: a connection ends: %s", strerror(error));
    if (net->is_server && link->is_up)
        tcp_packets_add(net, link->fd, &link->counted);
    leave_lists(net, link);
    if (link->message != NULL)
        pool_put(&net->pool, link->message);
    if (link->mr != NULL)
        link->mr->nusers--;
    if (link->offered != NULL)
        tcp_out_free(net, link->offered);
    tcp_delivery_abandon(net, link);
    has_lost = end_line(net, &link->reads);
    has_lost |= end_line(net, &link->offer.reads);
    has_lost |= end_line(net, &link->out);
    leave_peer(net, link, has_lost, error);
    /* A child may have it open, too: epoll would go on about it. */
    epoll_ctl(net->epoll_fd, EPOLL_CTL_DEL, link->fd, NULL);
    close(link->fd);
    fd_peers_add(-1);
    free(link->rest);
    free(link);
}
