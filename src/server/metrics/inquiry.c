/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/metrics/inquiry.h"

#include "base/thread.h"

void inquiry_init(struct inquiry *inquiry)
{
    atomic_init(&inquiry->is_open, false);
    pthread_mutex_init(&inquiry->lock, NULL);
    thread_cond_init(&inquiry->answered);
}

void inquiry_fini(struct inquiry *inquiry)
{
    pthread_cond_destroy(&inquiry->answered);
    pthread_mutex_destroy(&inquiry->lock);
}

void inquiry_open(struct inquiry *inquiry)
{
    atomic_store(&inquiry->is_open, true);
}

void inquiry_answer(struct inquiry *inquiry, const struct metrics_look *look)
{
    pthread_mutex_lock(&inquiry->lock);
    inquiry->look = *look;
    atomic_store(&inquiry->is_open, false);
    pthread_cond_signal(&inquiry->answered);
    pthread_mutex_unlock(&inquiry->lock);
}

bool inquiry_await(struct inquiry *inquiry, const struct timespec *until,
                   struct metrics_look *look_out)
{
    bool is_answered;
    int rc = 0;

    pthread_mutex_lock(&inquiry->lock);
    while (inquiry_is_open(inquiry) && rc == 0)
        rc = pthread_cond_timedwait(&inquiry->answered, &inquiry->lock, until);
    is_answered = !inquiry_is_open(inquiry);
    if (is_answered)
        *look_out = inquiry->look;
    pthread_mutex_unlock(&inquiry->lock);
    return is_answered;
}
