/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A long yield proves little alone: a server or a rank may have had a burst of work.
 * So each further one that comes soon makes the pause four times as long, and a
 * thread beside a computing one finally loses a 64th of its time to its trials.
 */
#include "base/spin.h"

#include "base/clock.h"
#include "base/number.h"

#include <sched.h>

constexpr uint64_t TICK_MIN_NS = NS_PER_MS;
constexpr uint64_t PAUSE_MAX_NS =
    NS_PER_SEC; /* the process may have been stopped */
constexpr unsigned FACTOR_MAX = 64;
constexpr unsigned SHORT_YIELDS =
    16; /* in a row, which show that the CPU is free */
constexpr long NAP_NS = 20 * NS_PER_US;

static thread_local struct {
    uint64_t until_ns; /* the end of the pause */
    unsigned factor;   /* the last pause over its yield; 0: the CPU was free */
    unsigned nshort;   /* yields since the last long one */
} crowd;

/* True if a yield was as long as another thread's time slice. Such a slice lasts until
 * one of Linux's ticks. Many ranks that share a core give shorter delays. */
static bool is_slice(uint64_t gone_ns)
{
    struct timespec tick = {};

    if (gone_ns < TICK_MIN_NS / 2)
        return false;
    clock_getres(CLOCK_MONOTONIC_COARSE, &tick);
    return gone_ns > (uint64_t)tick.tv_nsec / 2;
}

bool spin_is_crowded(void)
{
    return crowd.factor != 0 && clock_now(clock_real()) < crowd.until_ns;
}

bool spin_yield(void)
{
    uint64_t before_ns = clock_now(clock_real()), gone_ns;

    if (before_ns < crowd.until_ns)
        return false;
    sched_yield();
    gone_ns = clock_now(clock_real()) - before_ns;
    if (is_slice(gone_ns)) {
        crowd.factor =
            crowd.factor == 0 ? 4 : least(4 * crowd.factor, FACTOR_MAX);
        crowd.until_ns =
            before_ns + gone_ns + least(crowd.factor * gone_ns, PAUSE_MAX_NS);
        crowd.nshort = 0;
    } else if (++crowd.nshort == SHORT_YIELDS) {
        crowd.factor = 0;
    }
    return true;
}

void spin_relax(void)
{
    if (!spin_yield())
        nanosleep(&(struct timespec){.tv_nsec = NAP_NS}, nullptr);
}
