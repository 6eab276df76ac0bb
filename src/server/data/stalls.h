/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps stalled clients from holding up the others.
 *
 * A client that is stopped, or computes without progress, holds buffers,
 * requests, messages and operations of the net until it reads again. All stalled
 * clients together may hold half of each. Beyond that, the connection that has
 * stalled longest is reset, and its client repeats its requests when it goes on.
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  without memory, a check misses some clients.
 */
#ifndef CAPSTAN_SERVER_DATA_STALLS_H
#define CAPSTAN_SERVER_DATA_STALLS_H

#include <stdint.h>

struct srv_target;

/* Zero it before the first call. */
struct stalls {
    uint64_t due_ns;
    bool is_crowded; /* clients held over half of something at the last check */
};

/** Check the clients, if that is due. @return how many were reset. */
int stalls_poll(struct srv_target *target, uint64_t now);

/** Return when stalls_poll() must run at the latest. */
static inline uint64_t stalls_next_timer(const struct stalls *stalls)
{
    return stalls->is_crowded ? stalls->due_ns : UINT64_MAX;
}

#endif
