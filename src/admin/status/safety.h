/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides whether a set of servers can stop at once. They can if each of their
 * targets is in sync elsewhere, and if etcd, which decides on primaries, keeps
 * its majority without their hosts.
 *
 * Threads  one.
 * Failure  texts that are too long are cut; more reasons than there is room for
 *          are counted.
 */
#ifndef CAPSTAN_ADMIN_STATUS_SAFETY_H
#define CAPSTAN_ADMIN_STATUS_SAFETY_H

#include <stddef.h>

#include "admin/status/copies.h"

#define SAFETY_REASONS_MAX 64

struct safety_stop {
    const char *const *servers; /* names */
    size_t count;
};

/* A member of etcd. */
struct safety_member {
    const char *place; /* "host:port" */
    bool is_up;
    bool is_to_stop; /* with its host */
};

struct safety {
    char reasons[SAFETY_REASONS_MAX][COPIES_TEXT_MAX]; /* why not */
    size_t count; /* 0: it is safe; it may exceed the room */
};

/** The host of a member, without the brackets of an IPv6 address. */
void safety_member_host(const char *place, char *host, size_t size);

bool safety_stops(const struct safety_stop *stop, const char *server);

/** True if this node has a server with copies that is not in `stop`, so that
 *  the host must stay up. */
bool safety_keeps_node(const struct safety_stop *stop,
                       const struct capstan_copies *list, size_t count,
                       const char *node);

/** Choose a target's primary for when these servers stop: the current one if it
 *  stays, else a copy in sync on the server with the fewest primaries.
 *  @return NULL: there is none. */
const struct capstan_copy *safety_heir(const struct safety_stop *stop,
                                       const struct capstan_copies *list,
                                       size_t count, size_t target);

void safety_assess(const struct safety_stop *stop,
                   const struct capstan_copies *list, size_t count,
                   const struct safety_member *members, size_t nmembers,
                   struct safety *out);

#endif
