/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks that the servers' nodes resolve to addresses that all hosts can reach.
 *
 * A server listens at the address to which its node resolves on its own host,
 * and clients call the one to which it resolves on theirs. Debian's /etc/hosts
 * maps a host's own name to 127.0.1.1: servers then listen at all addresses,
 * except with libfabric's ofi_rxm. If all nodes are written as loopback, that
 * is taken as intended.
 */
#include "admin/check/check.h"

#include <netdb.h>
#include <netinet/in.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

static bool is_loopback(const char *address)
{
    return strncmp(address, "127.", 4) == 0 || strcmp(address, "::1") == 0;
}

static bool is_meant_local(const char *node)
{
    return is_loopback(node) || strcmp(node, "localhost") == 0;
}

/* True if a socket can be bound to this address. */
static bool is_here(const struct addrinfo *at)
{
    int fd = socket(at->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool is_bound = fd >= 0 && bind(fd, at->ai_addr, at->ai_addrlen) == 0;

    if (fd >= 0)
        close(fd);
    return is_bound;
}

/* Resolve a node as servers and clients do: the first IPv4 address, else the
 * first one.
 * @return 0 or as getaddrinfo(3). */
static int look_up(struct check_server *server)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list, *chosen;
    int rc = getaddrinfo(server->node, NULL, &hints, &list);

    if (rc != 0)
        return rc;
    for (chosen = list; chosen != NULL && chosen->ai_family != AF_INET;)
        chosen = chosen->ai_next;
    if (chosen == NULL)
        chosen = list;
    rc = getnameinfo(chosen->ai_addr, chosen->ai_addrlen, server->address,
                     sizeof(server->address), NULL, 0, NI_NUMERICHOST);
    server->is_here = rc == 0 && is_here(chosen);
    freeaddrinfo(list);
    return rc;
}

static bool is_own_name(const char *node)
{
    char own[HOST_NAME_MAX + 1] = "";
    size_t len;

    gethostname(own, sizeof(own) - 1);
    len = strcspn(own, ".");
    return len > 0 && strncasecmp(node, own, len) == 0 &&
           (node[len] == '\0' || node[len] == '.');
}

static void check_address(struct check *check,
                          const struct check_server *server,
                          const char *provider)
{
    if (is_meant_local(server->node))
        check_add(check, "give the host's name or address as node",
                  "server %s: node %s is another host on each host",
                  server->name, server->node);
    else if (!is_own_name(server->node) || strstr(provider, "rxm") != NULL)
        check_add(check,
                  "in /etc/hosts, give the name the address that other hosts "
                  "reach",
                  "server %s: node %s leads to %s, where no other host reaches "
                  "it",
                  server->name, server->node, server->address);
}

void check_names(struct check *check, struct check_server *servers,
                 size_t count, const char *provider)
{
    bool is_local = true;

    for (size_t i = 0; i < count; i++)
        is_local = is_local && is_meant_local(servers[i].node);
    for (size_t i = 0; i < count; i++) {
        int rc = look_up(&servers[i]);

        if (rc == 0 && is_loopback(servers[i].address) && !is_local)
            check_address(check, &servers[i], provider);
        else if (rc != 0)
            check_add(check,
                      "name the host in DNS or in /etc/hosts of all hosts, or "
                      "give its address as node",
                      "server %s: no address for node %s: %s", servers[i].name,
                      servers[i].node, gai_strerror(rc));
    }
}
