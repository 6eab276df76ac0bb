/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds how many bytes in flight keep a link or a device busy with a short queue.
 * It needs only the time that transfers take, as delay-based congestion control
 * does. Beside neighbours it aims at a queue of 2 ms. Alone it allows 50 ms, which
 * only bounds the wait of the first neighbour.
 *
 * Units    bytes, nanoseconds.
 * Threads  any. A transfer is left out if another thread is noting one.
 * Failure  none.
 */
#ifndef CAPSTAN_SERVER_DATA_WINDOW_H
#define CAPSTAN_SERVER_DATA_WINDOW_H

#include <stdatomic.h>
#include <stdint.h>

struct window {
    _Atomic uint64_t bytes;
    _Atomic uint64_t floor;   /* the fewest bytes */
    _Atomic uint64_t mean_ns; /* time of a transfer, in the last round */
    atomic_bool was_full; /* users set this when the window holds them back */
    bool is_shared;
    atomic_bool is_locked; /* guards the rest */
    uint64_t base_ns;      /* the lowest mean since the last probe */
    uint64_t resume;       /* `bytes` after the running probe; 0 if none runs */
    uint64_t probe_ns;     /* no probe begins before this */
    unsigned nrounds;      /* since the last probe */
    uint64_t noted_ns;     /* end of the last transfer */
    uint64_t round_ns;     /* start of this round */
    uint64_t ended_bytes;  /* of transfers that have ended in it */
    uint64_t round_bytes;  /* of those that have also begun in it */
    double round_byte_ns; /* the sum of its transfers' bytes times their time */
};

void window_init(struct window *window, bool is_shared);

/** Account for a transfer that has ended. This may change `bytes`. */
void window_note(struct window *window, uint64_t bytes, uint64_t began_ns,
                 uint64_t now);

/** Shrink a window that has been idle, since the next client's link may be slower. */
void window_age(struct window *window, uint64_t now);

/** Return the time after which a transfer waits for more than the queue. */
uint64_t window_patience(const struct window *window);

#endif
