/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Counts the packets that the kernel has sent again, which tell of a lossy link
 * (tcp(7), TCP_INFO).
 *
 * Possible failure modes are: a Unix socket has no packets, and counts nothing.
 */
#include "net/tcp/tcp.h"

#include <linux/tcp.h>

uint64_t tcp_resent(const struct net *net, uint64_t peer)
{
    const struct tcp_link *link = tcp_of(net)->peers[peer]->link;
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);

    if (link != NULL)
        getsockopt(link->fd, IPPROTO_TCP, TCP_INFO, &info, &len);
    return info.tcpi_total_retrans;
}

/* The kernel counts in 32 bits, so only the differences are added. */
void tcp_packets_add(struct tcp_net *net, int fd, struct tcp_counted *counted)
{
    struct net_packets *packets = &net->packets;
    struct tcp_name here = {.len = sizeof(here.address)};
    struct net_card_packets card = {.sent = 0};
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);
    unsigned i = 0;

    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0 ||
        getsockname(fd, &here.address.any, &here.len) != 0 ||
        getnameinfo(&here.address.any, here.len, card.address,
                    sizeof(card.address), NULL, 0, NI_NUMERICHOST) != 0)
        return;
    while (i < packets->count &&
           strcmp(packets->cards[i].address, card.address) != 0)
        i++;
    if (i == NIC_LIST_MAX)
        return;
    if (i == packets->count)
        packets->cards[packets->count++] = card;
    packets->cards[i].sent += info.tcpi_data_segs_out - counted->sent;
    packets->cards[i].resent += info.tcpi_total_retrans - counted->resent;
    *counted =
        (struct tcp_counted){info.tcpi_data_segs_out, info.tcpi_total_retrans};
}

void tcp_packets(const struct net *base, struct net_packets *packets_out)
{
    struct tcp_net *net = tcp_of(base);

    if (net->packets.count == 0) /* an idle server has a card too */
        tcp_packets_add(net, net->listen_fd, &(struct tcp_counted){0});
    for (struct tcp_link *link = net->links; link != NULL; link = link->next)
        if (link->is_up)
            tcp_packets_add(net, link->fd, &link->counted);
    *packets_out = net->packets;
}
