/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Resolves host names, with a cache. When a host dies, links to it are opened
 * again and again, and a name server may have died with it: getaddrinfo(3) then
 * takes seconds.
 *
 * The happy path: a name that is new to the process is looked up in place.
 * Later its last addresses serve. A thread looks it up again, at most once in
 * AGAIN_NS; the caller gives that WAIT_MS, so that new addresses mostly serve
 * at once.
 *
 * Possible failure modes are:
 *  - name servers are silent, or know the name no more: its last addresses
 *    serve. For a new name, servers get -EAGAIN, and the thread goes on;
 *  - there is no thread: the same, until there is one.
 *
 * Names are the process's: a server that takes over a target opens a new
 * endpoint, and must not wait then. There are as many as the cluster has hosts,
 * and they are never freed, since a thread may be at one when the process ends.
 *
 * Threads  any; `lock` covers all.
 */
#include "net/real.h"

#include "base/clock.h"
#include "base/mem.h"
#include "base/thread.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <string.h>

#define AGAIN_NS NS_PER_SEC
#define WAIT_MS 50

struct host {
    struct host *next;
    struct net_addresses found; /* last; count 0: never */
    int rc;                     /* of the last look-up */
    int family;
    bool is_asked; /* a thread looks it up */
    uint64_t again_ns;
    char node[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct host *hosts;
static unsigned nasked; /* by threads, now */

/* Resolve a name with getaddrinfo(3). @return 0 or as net_lookup_code(). */
static int ask(const char *node, int family, int flags,
               struct net_addresses *found_out)
{
    const struct addrinfo hints = {
        .ai_flags = flags, .ai_family = family, .ai_socktype = SOCK_STREAM};
    struct addrinfo *list;
    int rc = getaddrinfo(node, NULL, &hints, &list);

    if (rc != 0)
        return net_lookup_code(rc);
    memset(found_out, 0, sizeof(*found_out));
    for (struct addrinfo *at = list;
         at != NULL && found_out->count < NET_ADDRESSES_MAX; at = at->ai_next) {
        struct net_address *next = &found_out->at[found_out->count];

        if (at->ai_addrlen > sizeof(next->to))
            continue;
        memcpy(&next->to, at->ai_addr, at->ai_addrlen);
        next->len = at->ai_addrlen;
        found_out->count++;
    }
    freeaddrinfo(list);
    return found_out->count > 0 ? 0 : -ENXIO;
}

static void note(struct host *host, int rc, const struct net_addresses *found)
{
    host->rc = rc;
    if (rc == 0)
        host->found = *found;
    host->again_ns = clock_now(clock_real()) + AGAIN_NS;
}

static void *ask_aside(void *arg)
{
    struct host *host = arg;
    struct net_addresses found;
    int rc = ask(host->node, host->family, 0, &found);

    pthread_mutex_lock(&lock);
    note(host, rc, &found);
    host->is_asked = false;
    nasked--;
    pthread_mutex_unlock(&lock);
    return NULL;
}

/*
 * Look a name up again in a thread, and wait up to WAIT_MS. Do not wait while
 * another look-up is pending: there may be one for each target.
 */
static void refresh(struct host *host)
{
    bool is_worth_it = nasked == 0;

    if (host->is_asked || clock_now(clock_real()) < host->again_ns ||
        thread_start(NULL, ask_aside, host) != 0)
        return;
    host->is_asked = true;
    nasked++;
    for (int i = 0; i < WAIT_MS && is_worth_it && host->is_asked; i++) {
        pthread_mutex_unlock(&lock);
        poll(NULL, 0, 1);
        pthread_mutex_lock(&lock);
    }
}

static struct host *host_of(const char *node, int family)
{
    size_t size = strlen(node) + 1;
    struct host *host;

    for (host = hosts; host != NULL; host = host->next)
        if (host->family == family && strcmp(host->node, node) == 0)
            return host;
    host = mem_calloc(1, sizeof(*host) + size);
    if (host == NULL)
        return NULL;
    memcpy(host->node, node, size);
    host->family = family;
    host->rc = -EAGAIN;
    host->next = hosts;
    hosts = host;
    return host;
}

static int find(struct host *host, bool is_server,
                struct net_addresses *found_out)
{
    int rc;

    if (host->found.count == 0 && !is_server) {
        pthread_mutex_unlock(&lock);
        rc = ask(host->node, host->family, 0, found_out);
        pthread_mutex_lock(&lock);
        note(host, rc, found_out);
        return rc;
    }
    refresh(host);
    *found_out = host->found;
    return host->found.count > 0 ? 0 : host->rc;
}

/* Set the port of all addresses from a service: a port's number or name. */
static int add_port(const char *service, struct net_addresses *found)
{
    const struct addrinfo hints = {.ai_family = AF_INET,
                                   .ai_socktype = SOCK_STREAM};
    struct addrinfo *list;
    in_port_t port;
    int rc = getaddrinfo(NULL, service, &hints, &list);

    if (rc != 0)
        return net_lookup_code(rc);
    port = ((struct sockaddr_in *)list->ai_addr)->sin_port;
    freeaddrinfo(list);
    for (unsigned i = 0; i < found->count; i++)
        if (found->at[i].to.any.sa_family == AF_INET)
            found->at[i].to.in.sin_port = port;
        else
            found->at[i].to.in6.sin6_port = port;
    return 0;
}

int net_look_up(const char *node, const char *service, int family,
                bool is_server, struct net_addresses *found_out)
{
    int rc = ask(node, family, AI_NUMERICHOST, found_out);
    struct host *host;

    if (rc != 0) {
        pthread_mutex_lock(&lock);
        host = host_of(node, family);
        rc = host == NULL ? -ENOMEM : find(host, is_server, found_out);
        pthread_mutex_unlock(&lock);
    }
    return rc == 0 ? add_port(service, found_out) : rc;
}
