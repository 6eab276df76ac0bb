/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A clock that stands still until moved. It belongs to one thread.
 */
#ifndef CAPSTAN_DOUBLES_CLOCK_H
#define CAPSTAN_DOUBLES_CLOCK_H

#include "base/clock.h"

struct clock_virtual {
    struct clock clock; /* first: a pointer to it is a pointer to this */
    uint64_t now_ns;
};

static inline uint64_t clock_virtual_now(const struct clock *clock)
{
    return ((const struct clock_virtual *)clock)->now_ns;
}

/** Start a virtual clock at 1 s. */
static inline void clock_virtual_init(struct clock_virtual *clock)
{
    clock->clock.now_ns = clock_virtual_now;
    clock->clock.wall_ns = clock_virtual_now;
    clock->now_ns = NS_PER_SEC;
}

/** Move a virtual clock to now_ns; a time in the past is ignored. */
static inline void clock_virtual_set(struct clock_virtual *clock,
                                     uint64_t now_ns)
{
    if (now_ns > clock->now_ns)
        clock->now_ns = now_ns;
}

#endif
