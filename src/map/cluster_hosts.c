/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds which servers share a machine, however they spell its address.
 */
#include "map/cluster.h"

#include "base/mem.h"

#include <ifaddrs.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>

/* Resolve a node's name. @return NULL if it has no address. */
static struct addrinfo *look_up(const char *node)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list;

    return getaddrinfo(node, NULL, &hints, &list) == 0 ? list : NULL;
}

static void forget(struct addrinfo *list)
{
    if (list != NULL)
        freeaddrinfo(list);
}

static bool is_loopback(const struct sockaddr *address)
{
    const struct sockaddr_in *v4 = (const void *)address;
    const struct sockaddr_in6 *v6 = (const void *)address;

    return address->sa_family == AF_INET
               ? ntohl(v4->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET
               : address->sa_family == AF_INET6 &&
                     IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr);
}

/* True if the list has a non-loopback address of this machine. */
static bool has_own_address(const struct addrinfo *list)
{
    struct ifaddrs *all;
    bool has = false;

    if (getifaddrs(&all) != 0)
        return false;
    for (; list != NULL; list = list->ai_next)
        for (const struct ifaddrs *own = all; own != NULL; own = own->ifa_next)
            has |= own->ifa_addr != NULL &&
                   own->ifa_addr->sa_family == list->ai_family &&
                   !is_loopback(list->ai_addr) &&
                   memcmp(own->ifa_addr, list->ai_addr, list->ai_addrlen) == 0;
    freeifaddrs(all);
    return has;
}

/*
 * True if two lists of addresses name the same machine. Loopback matches this
 * machine's other addresses, because Debian resolves its own name to 127.0.1.1.
 */
static bool overlap(const struct addrinfo *a, const struct addrinfo *list)
{
    if (a != NULL && list != NULL &&
        is_loopback(a->ai_addr) != is_loopback(list->ai_addr) &&
        has_own_address(is_loopback(a->ai_addr) ? list : a))
        return true;
    for (; a != NULL; a = a->ai_next)
        for (const struct addrinfo *b = list; b != NULL; b = b->ai_next)
            if (a->ai_addrlen == b->ai_addrlen &&
                memcmp(a->ai_addr, b->ai_addr, a->ai_addrlen) == 0)
                return true;
    return false;
}

bool cluster_is_same_node(const char *a, const char *b)
{
    struct addrinfo *as, *bs;
    bool is_same;

    if (strcmp(a, b) == 0)
        return true;
    as = look_up(a);
    bs = look_up(b);
    is_same = overlap(as, bs);
    forget(as);
    forget(bs);
    return is_same;
}

bool cluster_is_own_node(const char *node)
{
    struct addrinfo *list = look_up(node);
    bool is_own =
        list != NULL && (is_loopback(list->ai_addr) || has_own_address(list));

    forget(list);
    return is_own;
}

/*
 * Group the servers by host. Compares the names as text if memory is short or a
 * name does not resolve.
 */
void cluster_hosts(const struct cluster *cluster, unsigned *hosts_out)
{
    const struct cluster_server *servers = cluster->servers;
    struct addrinfo **lists = NULL;

    for (unsigned i = 1; lists == NULL && i < cluster->servers_count; i++)
        if (strcmp(servers[i].node, servers[0].node) != 0)
            lists = mem_calloc(cluster->servers_count, sizeof(*lists));
    for (unsigned i = 0; i < cluster->servers_count; i++) {
        unsigned j = 0;

        while (strcmp(servers[j].node, servers[i].node) != 0)
            j++;
        if (j == i && lists != NULL) {
            lists[i] = look_up(servers[i].node);
            for (j = 0; j < i && !overlap(lists[i], lists[j]); j++)
                ;
        }
        hosts_out[i] = j < i ? hosts_out[j] : i;
    }
    for (unsigned i = 0; lists != NULL && i < cluster->servers_count; i++)
        forget(lists[i]);
    free(lists);
}
