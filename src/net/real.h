/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Helpers of the real network drivers: address look-up, random memory keys,
 * waiting, open errors, and the endpoint that listens on both RDMA and TCP.
 *
 * Units    nanoseconds.
 * Threads  the endpoint's owner.
 * Failure  see each call.
 */
#ifndef CAPSTAN_NET_REAL_H
#define CAPSTAN_NET_REAL_H

#include "base/spin.h"
#include "net/net.h"

#include <netdb.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/epoll.h>

/**
 * Find this machine's source address, as digits, on the route to the first of
 * config->toward that has one; loopback only if there is no other. An endpoint
 * that may listen anywhere takes it, since its name carries one address.
 *
 * @return false: config names no nodes, or none has a route.
 */
bool net_source_find(const struct net_config *config, char text[NI_MAXHOST]);

/** True if the endpoint listens at a fixed service, which others know. */
static inline bool net_is_server(const struct net_config *config)
{
    return config->service != NULL &&
           strcmp(config->service, NET_ANY_PORT) != 0;
}

/** Say why an endpoint cannot be opened: in config->why, else in the log. */
[[gnu::format(printf, 2, 3)]] void net_explain(const struct net_config *config,
                                               const char *format, ...);

#define NET_NO_SLINGSHOT                                                       \
    "provider cxi: this process has no Slingshot network. Slurm gives one to " \
    "the steps of srun, and CAPSTAN_SLINGSHOT names a site's"

#define NET_TCP "capstan-tcp"

/** Open an endpoint of config->provider, with the shortcut unless that is off. */
int net_open_one(const struct net_config *config, struct net **net_out);

/** Open an endpoint that has several cards of libfabric, or two networks.
 *  @param tcp  where it listens besides, or NULL. @return as net_open(). */
int net_multi_open(const struct net_config *tcp,
                   const struct net_config *fabric, struct net **net_out);

/** True in a forked child whose libfabric may have the parent's card open. */
bool net_ofi_has_parents_card(void);

/* The calls of net_ofi that multi.c needs. */

/** True if `buffer` is one of the endpoint's receive buffers. */
bool net_ofi_has_buffer(const struct net *net, const void *buffer);

/** Return the descriptor that signals its events, if caps.has_wait_fd. */
int net_ofi_wait_fd(const struct net *net);

/* A peer that takes nothing for so long has stalled. */
#define NET_STALL_NS (500 * NS_PER_MS)

/* The last look at a peer's progress, for net_stalled(). */
struct net_progress {
    uint64_t count;
    uint64_t since_ns; /* 0: no operation waited */
};

/** Return how long operations have waited without a change of `count`. */
static inline uint64_t net_progress_look(struct net_progress *progress,
                                         bool is_waiting, uint64_t count,
                                         uint64_t now_ns)
{
    if (!is_waiting || count != progress->count || progress->since_ns == 0)
        *progress = (struct net_progress){count, is_waiting ? now_ns : 0};
    return is_waiting ? now_ns - progress->since_ns : 0;
}

/** Translate an error of getaddrinfo(3) into a negative code. */
int net_lookup_code(int error);

#define NET_ADDRESSES_MAX 8

struct net_addresses {
    unsigned count;
    struct net_address {
        socklen_t len;
        union {
            struct sockaddr any;
            struct sockaddr_in in;
            struct sockaddr_in6 in6;
        } to;
    } at[NET_ADDRESSES_MAX];
};

/**
 * Find the addresses of a host and service, in the order of getaddrinfo(3). A
 * name that the process has found before is looked up again in the background
 * (lookup.c).
 *
 * @param family     AF_UNSPEC: any.
 * @param is_server  do not wait for a new name either.
 * @return 0, or as net_lookup_code(); -EAGAIN also: it is being looked up.
 */
int net_look_up(const char *node, const char *service, int family,
                bool is_server, struct net_addresses *found_out);

/** Tell whether a call to the node `called` reaches an endpoint at this machine's
 *  node `own`. @return 0, -EHOSTUNREACH, or -EAGAIN while a name is looked up. */
int net_reaches(const char *called, const char *own);

/* A buffer of random numbers, so that one system call serves many keys. */
struct net_keys {
    uint64_t numbers[32];
    unsigned nleft;
};

/**
 * Make a key that cannot be guessed, even from other keys.
 * @return 0 if the system gives no random numbers.
 */
uint64_t net_key_make(struct net_keys *keys);

/** As epoll_wait(2), but also honours timeouts below a millisecond. */
int net_epoll_wait(int epoll_fd, struct epoll_event *events, int most,
                   int for_us);

/**
 * Implement net_wait(): poll, spin while spins catch events (base/spin.h), then
 * sleep. It yields between polls, since the peers that it waits for may need
 * the same CPUs.
 */
int net_wait_awake(struct net *net, const struct clock *clock,
                   struct spin *spin, uint64_t until_ns);

#endif
