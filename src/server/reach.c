/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/reach.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <netinet/in.h>
#include <string.h>

#include "net/net.h"

static bool is_loopback(const struct sockaddr *address)
{
    const struct sockaddr_in *in = (const struct sockaddr_in *)address;
    const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)address;

    if (address->sa_family == AF_INET6)
        return IN6_IS_ADDR_LOOPBACK(&in6->sin6_addr);
    return ntohl(in->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
}

static bool is_far(const char *node)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list;
    bool is_found = false;

    if (getaddrinfo(node, NULL, &hints, &list) != 0)
        return false;
    for (struct addrinfo *at = list; at != NULL; at = at->ai_next)
        is_found = is_found || !is_loopback(at->ai_addr) ||
                   net_is_own_loopback(node, at->ai_addr);
    freeaddrinfo(list);
    return is_found;
}

bool srv_is_reachable(const struct cluster *cluster,
                      const struct cluster_server *server)
{
    return strcmp(cluster->provider, "shm") != 0 &&
           (is_far(server->node) || server->cards != NULL ||
            (server->rdma != NULL && is_far(server->rdma)));
}
