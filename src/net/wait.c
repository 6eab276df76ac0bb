/* SPDX-License-Identifier: BSD-3-Clause */
#include "net/real.h"

#include <poll.h>
#include <time.h>

/* Longer than a server takes for a small request. A spin that outlasts that
 * keeps a core from the thread that is waited for, where cores are few. */
#define SPIN_NS (80 * NS_PER_US)
#define SLEEP_MAX_US 100000
#define NAP_MIN_NS (20 * NS_PER_US)
#define NAP_MAX_NS (1 * NS_PER_MS)

static int to_us(uint64_t ns)
{
    uint64_t us = (ns + NS_PER_US - 1) / NS_PER_US;

    return us < SLEEP_MAX_US ? (int)us : SLEEP_MAX_US;
}

int net_epoll_wait(int epoll_fd, struct epoll_event *events, int most,
                   int for_us)
{
    const struct timespec time = {.tv_nsec = for_us * 1000L};
    struct pollfd fd = {.fd = epoll_fd, .events = POLLIN};

    if (for_us == 0 || for_us >= 1000)
        return epoll_wait(epoll_fd, events, most, (for_us + 999) / 1000);
    return ppoll(&fd, 1, &time, NULL) > 0
               ? epoll_wait(epoll_fd, events, most, 0)
               : 0;
}

/*
 * Sleep briefly, longer each time up to a millisecond. This serves drivers
 * without a descriptor, where no event ends a sleep.
 */
static void nap(uint64_t *nap_ns, uint64_t limit_ns)
{
    uint64_t ns = limit_ns < *nap_ns ? limit_ns : *nap_ns;

    nanosleep(&(struct timespec){.tv_nsec = (long)ns}, NULL);
    if (*nap_ns < NAP_MAX_NS)
        *nap_ns *= 2;
}

int net_wait_awake(struct net *net, const struct clock *clock,
                   struct spin *spin, uint64_t until_ns)
{
    bool can_sleep = net_caps(net)->has_wait_fd;
    bool is_spinning = !can_sleep || (!spin_is_crowded() && spin_begin(spin));
    uint64_t now_ns = clock_now(clock), nap_ns = NAP_MIN_NS;
    uint64_t spin_until_ns = now_ns + (is_spinning ? SPIN_NS : 0);
    int nhandled;

    if (!is_spinning &&
        now_ns < until_ns) /* this ends at once if there is work */
        net_sleep(net, to_us(until_ns - now_ns));
    while ((nhandled = net_poll(net)) == 0) {
        now_ns = clock_now(clock);
        if (now_ns >= until_ns)
            return 0;
        if (now_ns < spin_until_ns && spin_yield())
            continue;
        if (is_spinning)
            spin_end(spin, false);
        is_spinning = false;
        if (can_sleep)
            net_sleep(net, to_us(until_ns - now_ns));
        else
            nap(&nap_ns, until_ns - now_ns);
    }
    if (is_spinning)
        spin_end(spin, true);
    return nhandled;
}
