/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Resolves a peer by ARP before a verbs connection. The provider would do that
 * inside the first send, and block for 2 s if the host is dead: a target that
 * calls a lost copy would hardly serve anything else. So we start ARP
 * ourselves, by an empty datagram, and let operations wait in line until it has
 * an answer.
 *
 * Possible failure modes are: IPv6, a peer behind a router, an interface that is
 * not found. The provider is asked then, and may block.
 */
#include "net/ofi/ofi.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <net/if_arp.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define ASK_NS (500 * NS_PER_MS) /* between datagrams to one peer */

void ofi_neighbors_init(struct ofi_net *net)
{
    struct sockaddr_in own;
    struct ifaddrs *list;

    if (net->info->addr_format != FI_SOCKADDR_IN || getifaddrs(&list) != 0)
        return;
    memcpy(&own, net->ports[0].name, sizeof(own));
    for (struct ifaddrs *at = list; at != NULL; at = at->ifa_next) {
        const struct sockaddr_in *in = (const void *)at->ifa_addr;

        if (in != NULL && in->sin_family == AF_INET &&
            in->sin_addr.s_addr == own.sin_addr.s_addr)
            snprintf(net->interface, sizeof(net->interface), "%s",
                     at->ifa_name);
    }
    freeifaddrs(list);
}

bool ofi_interface_is_down(const struct ofi_net *net)
{
    struct ifreq request = {0};
    bool is_down;
    int fd;

    if (net->interface[0] == '\0')
        return false;
    fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    memcpy(request.ifr_name, net->interface, sizeof(request.ifr_name));
    is_down = ioctl(fd, SIOCGIFFLAGS, &request) == 0 &&
              (request.ifr_flags & IFF_UP) == 0;
    close(fd);
    return is_down;
}

/*
 * Query the ARP table for a peer.
 * @return 1: its hardware address is known; 0: not yet; -1: it has no entry.
 */
static int look(int fd, const struct ofi_net *net, const struct sockaddr_in *to)
{
    struct arpreq request = {0};

    memcpy(&request.arp_pa, to, sizeof(*to));
    memcpy(request.arp_dev, net->interface, sizeof(request.arp_dev));
    if (ioctl(fd, SIOCGARP, &request) != 0)
        return -1;
    return (request.arp_flags & ATF_COM) != 0;
}

bool ofi_neighbor_is_pending(struct ofi_net *net, struct ofi_peer *peer)
{
    uint64_t now_ns = clock_now(net->clock);
    struct sockaddr_in to;
    int fd, state;

    if (net->interface[0] == '\0')
        return false;
    if (ofi_interface_is_down(net))
        return true;
    fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return false;
    memcpy(&to, peer->name, sizeof(to));
    state = look(fd, net, &to);
    if (state != 1 && now_ns >= peer->next_arp_ns) {
        peer->next_arp_ns = now_ns + ASK_NS;
        if (sendto(fd, "", 0, 0, (struct sockaddr *)&to, sizeof(to)) == 0)
            state = look(fd, net, &to);
    }
    close(fd);
    return state == 0;
}
