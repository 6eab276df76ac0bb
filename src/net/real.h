/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What drivers of real networks share.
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
 * Find the address of this machine by which others reach it, as digits. An
 * endpoint's name carries one address. An endpoint that may listen anywhere
 * takes the address from which the first of the nodes that must reach it is
 * reached, loopback only if there is no other.
 *
 * @return false: config names no nodes, or none has a route.
 */
bool net_source_find(const struct net_config *config, char text[NI_MAXHOST]);

/** Does the endpoint listen at a service that others know? */
static inline bool net_is_server(const struct net_config *config)
{
    return config->service != NULL &&
           strcmp(config->service, NET_ANY_PORT) != 0;
}

/** Say why an endpoint cannot be opened: in config->why, else in the log. */
void net_explain(const struct net_config *config, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/** Open a server's endpoint on two networks. @return as net_open(). */
int net_dual_open(const struct net_config *tcp, const struct net_config *rdma,
                  struct net **net_out);

/* What a dual endpoint needs of its endpoint of net_ofi. */

/** Is it one of the endpoint's receive buffers? */
bool net_ofi_has_buffer(const struct net *net, const void *buffer);

/** The descriptor that shows its events, if caps.has_wait_fd. */
int net_ofi_wait_fd(const struct net *net);

/** Prepare for a sleep on that. @return for how long at most; 0: do not. */
int net_ofi_arm(struct net *net, int for_us);

/** The code for a failure of getaddrinfo(3). */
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
 * name that the process has found before is looked up aside (lookup.c).
 *
 * @param family     AF_UNSPEC: any.
 * @param is_server  do not wait for a new name either.
 * @return 0, or as net_lookup_code(); -EAGAIN also: it is being looked up.
 */
int net_look_up(const char *node, const char *service, int family,
                bool is_server, struct net_addresses *found_out);

/* Random numbers in stock: one system call for many. */
struct net_keys {
    uint64_t numbers[32];
    unsigned nleft;
};

/** A key that nobody can guess, from other keys either. @return 0: the system
 *  gives none. */
uint64_t net_key_make(struct net_keys *keys);

/** epoll_wait(2), but below a millisecond the time counts, too. */
int net_epoll_wait(int epoll_fd, struct epoll_event *events, int most,
                   int for_us);

/**
 * net_wait(): poll, spin while spins catch events (base/spin.h), then sleep. It
 * yields between polls: the processors are shared with the peers that it waits
 * for.
 */
int net_wait_awake(struct net *net, const struct clock *clock,
                   struct spin *spin, uint64_t until_ns);

#endif
