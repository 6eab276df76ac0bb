/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names of endpoints: the socket address at which one listens.
 *
 * The happy path: an endpoint listens at the configured node, or at the address
 * by which others reach this machine (net/source.c). IPv4 goes first where a
 * host name has both. An endpoint listens at all addresses if its node is this
 * host's own name and leads to loopback here, as by Debian's /etc/hosts.
 *
 * Provider "shm" has Unix sockets in the abstract name space, which the kernel
 * frees with the process: "capstan-<uid>-<service>" and a zero byte. A service
 * that may be any gets a random one.
 *
 * After an Internet address a name has a random number, which authenticates it:
 * an incoming connection gets a peer's messages only if it presents the peer's
 * whole name. An endpoint tells its number to peers that it looked up, which
 * are servers, and to nobody else. Those peers have a number that this endpoint
 * keeps to itself, so they are served by its own connections alone. Names
 * without a number (0) are anybody's. Unix sockets need none: the kernel tells
 * the user. With net.distrusts_ports each look-up draws both numbers anew, so that
 * whoever listens at one address cannot pass for us at another, or later.
 *
 * The connecting side first sends its name, so that the other side sends by the
 * same connection; until then no other frame is taken. A name is the address at
 * which an endpoint listens and 8 random bytes that prove it: a `sockaddr_in`
 * with the proof in its last 8 bytes, or a `sockaddr_in6` and the proof behind
 * it.
 *
 * Possible failure modes are: an unknown host name, an address that is none of
 * this machine's, a service that is no port, or no plain word for "shm".
 */
#include "net/real.h"
#include "net/tcp/tcp.h"

#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#define SERVICE_MAX 60
#define IN6_NAME_BYTES (sizeof(struct sockaddr_in6) + sizeof(uint64_t))
#define UNIX_HEAD (offsetof(struct sockaddr_un, sun_path) + 1)

bool tcp_name_is(const struct tcp_name *a, const struct tcp_name *b)
{
    return a->len == b->len && memcmp(&a->address, &b->address, a->len) == 0;
}

/* --- Numbers --- */

/*
 * Store the authenticating number in a name: in the padding of sockaddr_in, or
 * after sockaddr_in6. Unix names get none.
 */
void tcp_name_number(struct tcp_name *name, uint64_t number)
{
    int family = name->address.any.sa_family;

    if (family == AF_UNIX)
        return;
    if (family == AF_INET6)
        name->len = IN6_NAME_BYTES;
    memcpy((char *)&name->address + name->len - sizeof(number), &number,
           sizeof(number));
}

bool tcp_name_has(const struct tcp_name *name, uint64_t number)
{
    struct tcp_name other = *name;

    tcp_name_number(&other, number);
    return name->address.any.sa_family != AF_UNIX && tcp_name_is(name, &other);
}

int tcp_address_prove(struct tcp_net *net)
{
    uint64_t numbers[2];

    if (getrandom(numbers, sizeof(numbers), 0) != (ssize_t)sizeof(numbers))
        return -EIO;
    net->address = net->name;
    tcp_name_number(&net->address, 0);
    tcp_name_number(&net->name, numbers[0]);
    net->found_number = numbers[1];
    if (net->name.address.any.sa_family != AF_UNIX)
        net->caps.address_len = net->name.len - sizeof(uint64_t);
    return 0;
}

/* --- Unix sockets --- */

static bool is_plain(const char *text)
{
    size_t len = strspn(text, "abcdefghijklmnopqrstuvwxyz"
                              "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.");

    return len > 0 && len <= SERVICE_MAX && text[len] == '\0';
}

static int name_unix(const char *service, struct tcp_name *name_out)
{
    struct sockaddr_un *un = &name_out->address.un;
    char any[SERVICE_MAX];
    uint64_t number = 0;
    int len;

    if (service == NULL || strcmp(service, NET_ANY_PORT) == 0) {
        if (getrandom(&number, sizeof(number), 0) < 0)
            return -errno;
        snprintf(any, sizeof(any), "any-%016llx", (unsigned long long)number);
        service = any;
    }
    if (!is_plain(service))
        return -EINVAL;
    memset(name_out, 0, sizeof(*name_out));
    un->sun_family = AF_UNIX;
    len = snprintf(un->sun_path + 1, sizeof(un->sun_path) - 1, "capstan-%u-%s",
                   (unsigned)getuid(), service);
    name_out->len = (socklen_t)(UNIX_HEAD + (size_t)len + 1);
    return 0;
}

/*
 * True for an abstract Unix address: zero bytes first and last, none between.
 */
static bool is_unix_name(const void *name, size_t len)
{
    const struct sockaddr_un *un = name;

    return len > UNIX_HEAD + 1 && len <= sizeof(*un) &&
           un->sun_family == AF_UNIX && un->sun_path[0] == '\0' &&
           strnlen(un->sun_path + 1, len - UNIX_HEAD) == len - UNIX_HEAD - 1;
}

/* --- Internet addresses --- */

/*
 * Resolve a host and service, preferring IPv4. @return 0 or as net_look_up().
 */
static int look_up(const char *node, const char *service, int family,
                   bool is_server, struct tcp_name *name_out)
{
    struct net_addresses found;
    const struct net_address *chosen = &found.at[0];
    int rc = net_look_up(node, service, family, is_server, &found);

    if (rc != 0)
        return rc;
    for (unsigned i = found.count; i-- > 0;)
        if (found.at[i].to.any.sa_family == AF_INET)
            chosen = &found.at[i];
    memset(name_out, 0, sizeof(*name_out));
    name_out->len = chosen->len;
    memcpy(&name_out->address, &chosen->to, chosen->len);
    return 0;
}

static in_port_t *port_of(struct tcp_name *name)
{
    return name->address.any.sa_family == AF_INET
               ? &name->address.in.sin_port
               : &name->address.in6.sin6_port;
}

/*
 * Set `name` to the IPv4 address of the first non-loopback interface that is
 * up, else to loopback.
 */
static void find_any(struct tcp_name *name)
{
    struct in_addr *address = &name->address.in.sin_addr;
    struct ifaddrs *list = NULL;

    address->s_addr = htonl(INADDR_LOOPBACK);
    if (getifaddrs(&list) != 0)
        return;
    for (struct ifaddrs *at = list; at != NULL; at = at->ifa_next)
        if (at->ifa_addr != NULL && at->ifa_addr->sa_family == AF_INET &&
            (at->ifa_flags & (IFF_UP | IFF_LOOPBACK)) == IFF_UP) {
            *address = ((struct sockaddr_in *)at->ifa_addr)->sin_addr;
            break;
        }
    freeifaddrs(list);
}

/* True if the address is this machine's: a socket can be bound to it. */
static bool is_here(const struct tcp_name *name)
{
    struct tcp_name any = *name;
    int fd = socket(name->address.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool is_bound;

    if (fd < 0)
        return false;
    *port_of(&any) = 0;
    is_bound = bind(fd, &any.address.any, any.len) == 0;
    close(fd);
    return is_bound;
}

int tcp_address_own(const struct net_config *config, struct tcp_name *name_out,
                    bool *is_everywhere_out)
{
    const char *service =
        config->service == NULL ? NET_ANY_PORT : config->service;
    const char *node = config->node;
    char source[NI_MAXHOST];

    if (strcmp(config->provider, "shm") == 0)
        return name_unix(service, name_out);
    if (node == NULL && net_source_find(config, source))
        node = source;
    if (look_up(node == NULL ? "127.0.0.1" : node, service, AF_UNSPEC, false,
                name_out) != 0)
        return -EINVAL;
    *is_everywhere_out =
        node != NULL && net_is_own_loopback(node, &name_out->address.any);
    if (node == NULL || *is_everywhere_out)
        find_any(name_out);
    return is_here(name_out) ? 0 : -EINVAL;
}

int tcp_address_find(const struct tcp_net *net, const char *node,
                     const char *service, struct tcp_name *name_out)
{
    int family = net->name.address.any.sa_family;
    int rc;

    if (family == AF_UNIX)
        return name_unix(service, name_out) == 0 ? 0 : -EHOSTUNREACH;
    rc = look_up(node, service, family, net->is_server, name_out);
    if (rc != 0)
        return rc;
    if (net_is_own_loopback(node, &name_out->address.any))
        find_any(name_out); /* as that endpoint has */
    tcp_name_number(name_out, net->found_number);
    return 0;
}

/* True for an IPv6 name without a number, as other versions send it. */
static bool is_bare_in6(const struct tcp_name *name, size_t len)
{
    return name->address.any.sa_family == AF_INET6 &&
           len == sizeof(struct sockaddr_in6);
}

bool tcp_address_is_valid(const struct tcp_net *net, const void *bytes,
                          size_t len)
{
    struct tcp_name name = {0};

    if (len > sizeof(name.address))
        return false;
    memcpy(&name.address, bytes, len);
    if (net->name.address.any.sa_family == AF_UNIX)
        return is_unix_name(&name.address, len);
    return (len == net->name.len || is_bare_in6(&name, len)) &&
           name.address.any.sa_family == net->name.address.any.sa_family &&
           *port_of(&name) != 0;
}
