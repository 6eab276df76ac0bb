/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An adaptive limit on the transfers of one kind that a rank keeps in flight.
 *
 * Too few leave a link idle for part of each round trip. Too many only queue,
 * and starve the other traffic of that link. So the window is a multiple of the
 * measured rate times the shortest time that a transfer has taken, like the
 * congestion window of TCP BBR. It doubles with each round trip until the link
 * is full.
 *
 * Units    bytes; seconds of any one clock.
 * Threads  pure; any.
 * Failure  none. Where times mislead, the window stays within its limits.
 */
#ifndef CAPSTAN_ADIO_COLL_WINDOW_H
#define CAPSTAN_ADIO_COLL_WINDOW_H

#include <stdint.h>

/* The limits of a window for one series of transfers. */
struct coll_window_limits {
    uint64_t unit_bytes; /* of a usual transfer */
    unsigned least;      /* transfers */
    unsigned most;
    unsigned patience; /* round trips that the window takes to shrink */
    double longest_s;  /* a transfer that takes longer has queued; 0: unknown */
};

/* Zero it to start. */
struct coll_window {
    struct coll_window_limits limits;
    double size;       /* transfers */
    double shortest_s; /* 0: not known */
    uint64_t ended_bytes;
};

/* The start of a transfer. */
struct coll_stamp {
    double at_s;
    uint64_t ended_bytes;
};

/** Set the limits for a series of transfers. Earlier measurements are kept if
 *  unit_bytes is unchanged. */
void coll_window_open(struct coll_window *window,
                      const struct coll_window_limits *limits);

/** Return how many transfers may be in flight now. */
unsigned coll_window_size(const struct coll_window *window);

/** Stamp the start of a transfer, for coll_window_measure(). */
struct coll_stamp coll_window_stamp(const struct coll_window *window,
                                    double now_s);

/** Adjust the window after a transfer of `bytes` has ended. */
void coll_window_measure(struct coll_window *window,
                         const struct coll_stamp *start, uint64_t bytes,
                         double now_s);

#endif
