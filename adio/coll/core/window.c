/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each transfer that ends gives a rate: the bytes that ended while it was under
 * way, by the time that it took. The size moves towards what that rate asks for.
 *
 * A rank has 2 to 64 chunks on their way to other nodes and 4 to 32 reads, and an
 * aggregator has 2 to 16 rounds, of about 4 ms each at the rate of its last
 * collective. Each number follows the rate times the shortest time that a
 * transfer has taken. Within a chain, reads run only a little ahead of sends.
 *
 * A fixed number leaves fast links idle, or fills the queues of slow ones and
 * starves a node's own reads. The first collective of an open file starts with
 * the least numbers, and doubles them with each round trip. If a few transfers
 * are much faster than the rest, as from a server on the rank's own host, the
 * numbers stay small. The first open on a communicator takes two more Allreduces,
 * to time a round trip.
 *
 * Possible failure modes: none.
 */
#include "adio/coll/core/window.h"

/* The bytes of one round trip are on the way. The rest waits at the ends, so
 * that neither a late answer nor TCP's pacing leaves the link idle. */
#define GAIN 2.5
#define OWN_TIME                                                               \
    0.5 /* of a transfer: its bytes take time even on no distance */

static double within(const struct coll_window_limits *limits, double size)
{
    if (size > limits->most)
        size = limits->most;
    return size > limits->least ? size : limits->least;
}

void coll_window_open(struct coll_window *window,
                      const struct coll_window_limits *limits)
{
    if (limits->unit_bytes != window->limits.unit_bytes)
        *window = (struct coll_window){.shortest_s = limits->longest_s};
    window->limits = *limits;
    window->size = within(limits, window->size);
}

unsigned coll_window_size(const struct coll_window *window)
{
    return (unsigned)(window->size + 0.5);
}

struct coll_stamp coll_window_stamp(const struct coll_window *window,
                                    double now_s)
{
    return (struct coll_stamp){now_s, window->ended_bytes};
}

void coll_window_measure(struct coll_window *window,
                         const struct coll_stamp *start, uint64_t bytes,
                         double now_s)
{
    const struct coll_window_limits *limits = &window->limits;
    double took_s = now_s - start->at_s, ended, change;

    window->ended_bytes += bytes;
    /* A short transfer is sooner over, and MPI may send it another way. */
    if (took_s <= 0 || bytes <= limits->unit_bytes / 2)
        return;
    if (window->shortest_s == 0 || took_s < window->shortest_s)
        window->shortest_s = took_s;
    ended = (double)(window->ended_bytes - start->ended_bytes) /
            (double)limits->unit_bytes;
    change =
        GAIN * (ended * window->shortest_s / took_s - OWN_TIME) - window->size;
    if (change < 0)
        change /= window->size * limits->patience;
    window->size = within(limits, window->size + (change < 1 ? change : 1));
}
