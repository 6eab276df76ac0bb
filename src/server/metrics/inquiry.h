/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lets another thread read a target's counters. They belong to the reactor,
 * which copies them between two turns.
 *
 * Units    CLOCK_MONOTONIC.
 * Threads  inquiry_answer() on the reactor; the others on one other thread. The
 *          lock guards the counters and the end of is_open; it is held for a
 *          copy only.
 * Failure  a stalled reactor does not answer.
 */
#ifndef CAPSTAN_SERVER_INQUIRY_H
#define CAPSTAN_SERVER_INQUIRY_H

#include "server/metrics/text.h"

#include <pthread.h>
#include <stdatomic.h>
#include <time.h>

struct inquiry {
    atomic_bool is_open; /* asked, not answered */
    pthread_mutex_t lock;
    pthread_cond_t answered;
    struct metrics_look look;
};

void inquiry_init(struct inquiry *inquiry);
void inquiry_fini(struct inquiry *inquiry);

/** Request the counters. The caller then wakes the reactor. */
void inquiry_open(struct inquiry *inquiry);

/** True if a request waits for its answer. */
static inline bool inquiry_is_open(const struct inquiry *inquiry)
{
    return atomic_load_explicit(&inquiry->is_open, memory_order_relaxed);
}

void inquiry_answer(struct inquiry *inquiry, const struct metrics_look *look);

/** Wait for the answer. @return false: none came; it may come later, and then
 *  answers the next inquiry. */
bool inquiry_await(struct inquiry *inquiry, const struct timespec *until,
                   struct metrics_look *look_out);

#endif
