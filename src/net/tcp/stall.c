/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tells a stalled peer from a slow link, by what the kernel knows of a
 * connection (tcp(7), TCP_INFO).
 *
 * A peer that does not read closes its window: everything sent is acknowledged,
 * and nothing more leaves. Over a slow link, segments are always in flight. A
 * peer that does not send looks the same as one whose segments are lost, so it
 * gets time for a few retransmissions.
 *
 * Possible failure modes are: a Unix socket has no TCP_INFO, and no slow link
 * either. Its system calls are counted instead.
 */
#include "net/tcp/tcp.h"

#include <errno.h>
#include <netinet/tcp.h>

#define UNSENT_NS (2 * NS_PER_SEC)  /* for bytes that the peer should send */
#define UNACKED_NS (5 * NS_PER_SEC) /* for a host that has vanished */
#define RECLAIM_EVERY_NS (100 * NS_PER_MS)

static uint64_t from(uint64_t least_ns, uint64_t idle_ns)
{
    return idle_ns >= least_ns ? idle_ns : 0;
}

/* Return how long a link that waits for its peer has stalled, or 0. */
static uint64_t stalled_ns(const struct tcp_net *net, struct tcp_link *link)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);

    if (getsockopt(link->fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0)
        return from(NET_STALL_NS,
                    net_progress_look(&link->progress, true, link->ntransfers,
                                      clock_now(net->clock)));
    if (info.tcpi_unacked > 0)
        return from(UNACKED_NS, info.tcpi_last_ack_recv * NS_PER_MS);
    if (link->out.first != NULL)
        return from(NET_STALL_NS, info.tcpi_last_data_sent * NS_PER_MS);
    if (link->is_held || info.tcpi_last_data_sent * NS_PER_MS < NET_STALL_NS)
        return 0;
    return from(UNSENT_NS, info.tcpi_last_data_recv * NS_PER_MS);
}

uint64_t tcp_stalled(struct net *base, uint64_t id)
{
    struct tcp_net *net = tcp_of(base);
    struct tcp_link *link = net->peers[id]->link;

    if (link == NULL || !link->is_up ||
        (link->out.first == NULL && link->reads.first == NULL &&
         link->offer.reads.first == NULL))
        return 0;
    return stalled_ns(net, link);
}

/* Close with a RST, so that the kernel frees the unsent bytes too. */
static void reset_link(struct tcp_net *net, struct tcp_link *link)
{
    const struct linger at_once = {.l_onoff = 1};

    setsockopt(link->fd, SOL_SOCKET, SO_LINGER, &at_once, sizeof(at_once));
    tcp_link_fail(net, link, ECONNRESET);
}

void tcp_reset(struct net *base, uint64_t id)
{
    struct tcp_net *net = tcp_of(base);

    if (net->peers[id]->link != NULL)
        reset_link(net, net->peers[id]->link);
}

void tcp_reclaim_receives(struct tcp_net *net)
{
    uint64_t now_ns = clock_now(net->clock);
    struct tcp_link *next;

    if (now_ns < net->next_reclaim_ns)
        return;
    net->next_reclaim_ns = now_ns + RECLAIM_EVERY_NS;
    for (struct tcp_link *link = net->links; link != NULL; link = next) {
        next = link->next;
        if (link->message != NULL && stalled_ns(net, link) > 0)
            reset_link(net, link);
    }
}
