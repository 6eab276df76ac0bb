/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Ends connections on the providers tcp and net of libfabric 1.17.
 *
 * These free an RMA read twice if they close a connection while its bytes arrive
 * (tcpx_ep_flush_all_queues()), and ofi_rxm then crashes. ofi_rxm fetches long
 * messages by such reads too, which we do not see. The providers do cope with a
 * socket that ends.
 *
 * The happy path: a server shuts the socket down, the provider fails the
 * operations and closes the connection, and only then is the address removed. New
 * operations wait in the peer's line meanwhile. libfabric does not tell a peer's
 * socket, so we send an empty message and look which socket takes it. A client
 * closes connections only with its endpoint.
 *
 * On all providers over TCP, a client also tells its sockets to drop what they
 * have not sent when the process is killed.
 *
 * Possible failure modes are:
 *  - the socket is full and takes nothing. Then all full sockets to that host end
 *    that have stalled; their clients connect again;
 *  - no socket is found, or no descriptor is free to list them. We try again,
 *    at growing intervals;
 *  - an endpoint is closed during a read. The provider keeps it until the process
 *    ends, since a poll could now send from memory that the owner has freed.
 */
#include "net/ofi/ofi.h"

#include "base/mem.h"

#include <dirent.h>
#include <linux/sockios.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <utlist.h>

#define LEAVE_NS (100 * NS_PER_MS) /* a client that has left closes by then */
#define NAP_MIN_NS (2 * NS_PER_MS)

union address {
    struct sockaddr any;
    struct sockaddr_in in;
    struct sockaddr_in6 in6;
};

struct connection {
    int fd;
    union address remote;
    bool is_candidate; /* it may lead to the peer that is looked for */
    uint64_t written;  /* bytes, before the empty message */
};

struct connections {
    bool is_listed;
    struct connection *all;
    size_t count, room;
};

bool ofi_hang_up_is_needed(const struct ofi_net *net)
{
    const char *name = net->info->fabric_attr->prov_name;

    return net->lib->version() < FI_VERSION(1, 18) &&
           (strcmp(name, "tcp;ofi_rxm") == 0 ||
            strcmp(name, "net;ofi_rxm") == 0);
}

/* --- Sockets --- */

/* List the process's sockets once, for all peers that are due. */
static void list_connections(struct connections *list)
{
    DIR *dir = list->is_listed ? NULL : opendir("/proc/self/fd");
    const struct dirent *entry;

    list->is_listed = true;
    if (dir == NULL)
        return;
    while ((entry = readdir(dir)) != NULL) {
        struct connection one = {.fd = atoi(entry->d_name)};
        socklen_t len = sizeof(one.remote);

        if (entry->d_name[0] == '.' ||
            (getpeername(one.fd, &one.remote.any, &len) != 0 &&
             errno != ENOTCONN))
            continue;
        if (mem_reserve(&list->all, &list->room, list->count + 1,
                        sizeof(one)) != 0)
            break;
        list->all[list->count++] = one;
    }
    closedir(dir);
}

static bool is_same_host(const union address *a, const union address *b)
{
    if (a->any.sa_family != b->any.sa_family)
        return false;
    return a->any.sa_family == AF_INET
               ? a->in.sin_addr.s_addr == b->in.sin_addr.s_addr
               : IN6_ARE_ADDR_EQUAL(&a->in6.sin6_addr, &b->in6.sin6_addr);
}

/*
 * True if we have called the peer by this connection, or its host has called our
 * endpoint. sockaddr_in6 has its port at the same place.
 */
static bool may_lead_to(const struct connection *one,
                        const struct ofi_peer *peer)
{
    union address theirs, ours, local = {0};
    socklen_t len = sizeof(local);

    memcpy(&theirs, peer->name, sizeof(theirs));
    memcpy(&ours, peer->port->name, sizeof(ours));
    return is_same_host(&one->remote, &theirs) &&
           (one->remote.in.sin_port == theirs.in.sin_port ||
            (getsockname(one->fd, &local.any, &len) == 0 &&
             local.in.sin_port == ours.in.sin_port));
}

static struct tcp_info info_of(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);

    getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len);
    return info;
}

/* Count the bytes that a socket has taken. Acknowledgements arrive at any time. */
static uint64_t count_written(int fd)
{
    uint64_t acked;
    int queued = 0;

    do {
        acked = info_of(fd).tcpi_bytes_acked;
        ioctl(fd, SIOCOUTQ, &queued);
    } while (acked != info_of(fd).tcpi_bytes_acked);
    return acked + (unsigned)queued;
}

static bool is_stuck(int fd)
{
    struct pollfd room = {.fd = fd, .events = POLLOUT};

    return poll(&room, 1, 0) == 0 &&
           info_of(fd).tcpi_last_data_sent * NS_PER_MS >= NET_STALL_NS;
}

/* --- Peers --- */

/* Send an empty message. @return false: the provider has no connection. */
static bool probe(struct ofi_peer *peer)
{
    ssize_t rc = fi_inject(peer->port->ep, "", 0, peer->addr);

    peer->is_refused = rc != 0 && rc != -FI_EAGAIN;
    return rc == 0;
}

/* Another thread may write to the same peer at once, so two sockets prove nothing. */
static void shut_down(struct ofi_peer *peer, struct connections *list)
{
    unsigned nfound = 0;
    int found = -1;

    list_connections(list);
    for (size_t i = 0; i < list->count; i++) {
        struct connection *one = &list->all[i];

        one->is_candidate = may_lead_to(one, peer);
        one->written = one->is_candidate ? count_written(one->fd) : 0;
    }
    probe(peer);
    for (size_t i = 0; i < list->count; i++) {
        const struct connection *one = &list->all[i];

        if (one->is_candidate && count_written(one->fd) > one->written) {
            found = one->fd;
            nfound++;
        }
    }
    if (nfound == 1)
        shutdown(found, SHUT_RDWR);
    for (size_t i = 0; nfound == 0 && i < list->count; i++)
        if (list->all[i].is_candidate && is_stuck(list->all[i].fd))
            shutdown(list->all[i].fd, SHUT_RDWR);
}

void ofi_hang_up_start(struct ofi_net *net, struct ofi_peer *peer)
{
    bool may_leave = peer->nrefs == 0 && peer->posted == NULL;

    if (!peer->hang_up.is_under_way)
        DL_APPEND2(net->hanging_up, peer, hang_up.prev, hang_up.next);
    peer->hang_up.is_under_way = true;
    peer->hang_up.nap_ns = NAP_MIN_NS;
    peer->hang_up.due_ns = clock_now(net->clock) + (may_leave ? LEAVE_NS : 0);
}

void ofi_hang_ups_poll(struct ofi_net *net)
{
    uint64_t now_ns = clock_now(net->clock);
    struct connections list = {0};
    struct ofi_peer *peer, *next;

    DL_FOREACH_SAFE2 (net->hanging_up, peer, next, hang_up.next) {
        if (now_ns < peer->hang_up.due_ns)
            continue;
        if (probe(peer)) {
            shut_down(peer, &list);
            peer->hang_up.due_ns = now_ns + peer->hang_up.nap_ns;
            if (peer->hang_up.nap_ns < NET_STALL_NS / 2)
                peer->hang_up.nap_ns *= 2;
            continue;
        }
        DL_DELETE2(net->hanging_up, peer, hang_up.prev, hang_up.next);
        peer->hang_up.is_under_way = false;
        ofi_peer_hung_up(net, peer);
    }
    free(list.all);
}

/* --- Killed clients --- */

/* True for the socket at which the endpoint listens; accepted ones inherit from it. */
static bool is_listener(const struct connection *one,
                        const struct ofi_port *port)
{
    union address ours, local = {0};
    socklen_t len = sizeof(local);

    memcpy(&ours, port->name, sizeof(ours));
    return one->remote.any.sa_family == AF_UNSPEC &&
           getsockname(one->fd, &local.any, &len) == 0 &&
           is_same_host(&local, &ours) && local.in.sin_port == ours.in.sin_port;
}

static void set_linger(const struct ofi_peer *peer, struct connections *list,
                       struct linger linger)
{
    list_connections(list);
    for (size_t i = 0; i < list->count; i++)
        if (may_lead_to(&list->all[i], peer) ||
            is_listener(&list->all[i], peer->port))
            setsockopt(list->all[i].fd, SOL_SOCKET, SO_LINGER, &linger,
                       sizeof(linger));
}

static bool is_tcp_client(const struct ofi_net *net)
{
    return !net->is_server && !net->is_verbs && ofi_info_has_ports(net->info);
}

void ofi_abort_at_kill(const struct ofi_net *net, const struct ofi_peer *peer)
{
    struct connections list = {0};

    if (is_tcp_client(net))
        set_linger(peer, &list, (struct linger){.l_onoff = 1});
    free(list.all);
}

void ofi_flush_at_close(const struct ofi_net *net)
{
    struct connections list = {0};

    for (size_t i = 0; i < net->npeers && is_tcp_client(net); i++)
        if (net->peers[i] != nullptr && net->peers[i]->port != nullptr)
            set_linger(net->peers[i], &list, (struct linger){0});
    free(list.all);
}

/* --- Endpoints --- */

/* A receive cannot be cancelled while the provider fetches its message. */
static bool is_fetching(const struct ofi_net *net, const struct ofi_port *port)
{
    struct fi_cq_err_entry entry = {0};
    size_t ncancelled = 0;

    for (size_t i = 0; i < net->pool.nbuffers; i++)
        if (net->receives[i].port == port)
            fi_cancel(&port->ep->fid, &net->receives[i].context);
    while (fi_cq_readerr(port->cq, &entry, 0) == 1) {
        const struct ofi_slot *slot = entry.op_context;

        ncancelled += slot != NULL && slot->buffer != NULL;
        entry = (struct fi_cq_err_entry){0};
    }
    return ncancelled < port->nposted;
}

bool ofi_may_close(struct ofi_net *net)
{
    if (!net->must_hang_up || net->ports[0].ep == NULL)
        return true;
    for (size_t i = 0; i < OFI_OPS_MAX; i++)
        if (net->slots[i].op != NULL && net->slots[i].is_read)
            return false;
    return !is_fetching(net, &net->ports[0]);
}
