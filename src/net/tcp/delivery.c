/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Ends RMA writes with net_op.awaits_delivery when the peer's host has
 * acknowledged their bytes. Peers take no part, so this works with every release.
 *
 * The happy path: such a write waits in its link's line once the kernel has it.
 * No event tells of acknowledgements, so polls ask for the unacknowledged bytes
 * (SIOCOUTQ), less often as the write gets older. The last segment is not waited
 * for, since a receiver may delay its acknowledgement for 40 ms.
 *
 * Possible failure modes are: a peer that does not read (the write ends after
 * WAIT_MAX_NS, and stall.c sees the next ones); a Unix socket (nothing waits).
 */
#include "net/tcp/tcp.h"

#include "base/number.h"

#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <utlist.h>

#define LOOK_MIN_NS (100 * NS_PER_US)
#define LOOKS 8 /* a write ends late by at most this part of its time */
#define WAIT_MAX_NS (500 * NS_PER_MS)

void tcp_delivery_await(struct tcp_net *net, struct tcp_link *link,
                        struct tcp_out *out)
{
    out->end = link->nsent;
    out->sent_ns = clock_now(net->clock);
    if (link->undelivered.first == NULL) {
        DL_APPEND2(net->delivering, link, prev_delivering, next_delivering);
        net->delivery_ns = link->delivery_ns = 0;
    }
    tcp_line_add(&link->undelivered, out);
}

/* End the writes below a position in the stream, and those that are too old. */
static void end_writes(struct tcp_net *net, struct tcp_link *link,
                       uint64_t position, uint64_t now)
{
    struct tcp_out *out;

    while ((out = link->undelivered.first) != NULL &&
           (out->end <= position || now >= out->sent_ns + WAIT_MAX_NS)) {
        tcp_end(net, out->op, 0);
        tcp_out_free(net, tcp_line_take(&link->undelivered));
    }
    if (out == NULL)
        DL_DELETE2(net->delivering, link, prev_delivering, next_delivering);
    else
        link->delivery_ns =
            now + greatest((now - out->sent_ns) / LOOKS, LOOK_MIN_NS);
}

void tcp_delivery_abandon(struct tcp_net *net, struct tcp_link *link)
{
    if (link->undelivered.first != NULL)
        end_writes(net, link, UINT64_MAX, 0);
}

/* Return the position in the stream up to which bytes count as delivered. */
static uint64_t delivered(const struct tcp_link *link)
{
    int unacknowledged = 0, segment = 0;
    socklen_t len = sizeof(segment);

    if (ioctl(link->fd, SIOCOUTQ, &unacknowledged) != 0 ||
        unacknowledged == 0 ||
        getsockopt(link->fd, IPPROTO_TCP, TCP_MAXSEG, &segment, &len) != 0)
        return link->nsent;
    return link->nsent + (uint64_t)segment - (uint64_t)unacknowledged;
}

int tcp_delivery_poll(struct tcp_net *net, int for_us)
{
    uint64_t now = clock_now(net->clock);
    struct tcp_link *link, *next;

    if (now >= net->delivery_ns) {
        net->delivery_ns = now + WAIT_MAX_NS;
        for (link = net->delivering; link != NULL; link = next) {
            next = link->next_delivering;
            if (now >= link->delivery_ns)
                end_writes(net, link, delivered(link), now);
            if (link->undelivered.first != NULL)
                net->delivery_ns = least(net->delivery_ns, link->delivery_ns);
        }
    }
    return (int)least((net->delivery_ns - now) / NS_PER_US + 1,
                      (uint64_t)for_us);
}
