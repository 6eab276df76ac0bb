/* SPDX-License-Identifier: BSD-3-Clause */
#include "net/real.h"

#include <errno.h>
#include <limits.h>
#include <netinet/in.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

#define TOWARD_MAX 8 /* nodes that are asked about; each may be a look-up */

bool net_is_own_loopback(const char *node, const struct sockaddr *address)
{
    const struct sockaddr_in *in = (const struct sockaddr_in *)address;
    char own[HOST_NAME_MAX + 1] = "";
    size_t len;

    gethostname(own, sizeof(own) - 1);
    len = strcspn(own, ".");
    own[len] = '\0';
    return address->sa_family == AF_INET &&
           ntohl(in->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET && len > 0 &&
           strncasecmp(node, own, len) == 0 &&
           (node[len] == '\0' || node[len] == '.') &&
           strcasecmp(own, "localhost") != 0;
}

int net_lookup_code(int error)
{
    switch (error) {
    case EAI_NONAME:
    case EAI_NODATA:
    case EAI_ADDRFAMILY:
        return -ENXIO;
    case EAI_AGAIN:
        return -EAGAIN;
    case EAI_MEMORY:
        return -ENOMEM;
    default:
        return -EHOSTUNREACH;
    }
}

static bool is_loopback(const char *address)
{
    return strncmp(address, "127.", 4) == 0 || strcmp(address, "::1") == 0;
}

/*
 * Find the source address for `to`, by connecting a datagram socket. That sends
 * nothing, but makes the kernel choose a source.
 */
static bool source_of(const struct addrinfo *to, char text[NI_MAXHOST])
{
    int fd = socket(to->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    struct sockaddr_storage here;
    socklen_t len = sizeof(here);
    bool is_found;

    if (fd < 0)
        return false;
    is_found = connect(fd, to->ai_addr, to->ai_addrlen) == 0 &&
               getsockname(fd, (struct sockaddr *)&here, &len) == 0 &&
               getnameinfo((struct sockaddr *)&here, len, text, NI_MAXHOST,
                           NULL, 0, NI_NUMERICHOST) == 0;
    close(fd);
    return is_found;
}

static bool source_toward(const char *node, char text[NI_MAXHOST])
{
    const struct addrinfo hints = {.ai_socktype = SOCK_DGRAM};
    struct addrinfo *list;
    bool is_found = false;

    /* Any service will do. */
    if (getaddrinfo(node, "1", &hints, &list) != 0)
        return false;
    for (struct addrinfo *at = list; at != NULL && !is_found; at = at->ai_next)
        is_found = at->ai_family == AF_INET && source_of(at, text);
    for (struct addrinfo *at = list; at != NULL && !is_found; at = at->ai_next)
        is_found = source_of(at, text);
    freeaddrinfo(list);
    return is_found;
}

bool net_source_find(const struct net_config *config, char text[NI_MAXHOST])
{
    char next[NI_MAXHOST];
    bool is_found = false;

    for (unsigned i = 0; i < config->toward_count && i < TOWARD_MAX; i++) {
        if (!source_toward(config->toward[i], next))
            continue;
        if (!is_found || !is_loopback(next))
            memcpy(text, next, NI_MAXHOST);
        is_found = true;
        if (!is_loopback(next))
            break;
    }
    return is_found;
}

/* True if an endpoint at this node listens at all addresses of this machine,
 * and `called` is one of them: a socket can be bound to it. */
static bool is_among_all(const char *node, const struct net_address *own,
                         const struct net_address *called)
{
    int fd = -1;
    bool is_bound;

    if (net_is_own_loopback(node, &own->to.any) || strcmp(node, "0.0.0.0") == 0)
        fd = socket(called->to.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    is_bound = bind(fd, &called->to.any, called->len) == 0;
    close(fd);
    return is_bound;
}

int net_reaches(const char *called, const char *own)
{
    struct net_addresses theirs, ours;
    int rc = net_look_up(called, NET_ANY_PORT, AF_UNSPEC, true, &theirs);

    if (rc == 0)
        rc = net_look_up(own, NET_ANY_PORT, AF_UNSPEC, true, &ours);
    for (unsigned i = 0; rc == 0 && i < theirs.count * ours.count; i++) {
        const struct net_address *a = &theirs.at[i / ours.count];
        const struct net_address *b = &ours.at[i % ours.count];

        if ((a->len == b->len && memcmp(&a->to, &b->to, a->len) == 0) ||
            net_is_own_loopback(called, &a->to.any) || is_among_all(own, b, a))
            return 0;
    }
    return rc == -EAGAIN ? rc : -EHOSTUNREACH;
}
