/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Starts the threads of libraries, and lets a thread pause or wait.
 *
 * Threads  any.
 * Failure  a negative errno, not printed.
 */
#ifndef CAPSTAN_BASE_THREAD_H
#define CAPSTAN_BASE_THREAD_H

#include "base/clock.h"

#include <pthread.h>
#include <signal.h>
#include <sys/stat.h>

/** Start a thread with all signals blocked: they belong to the program.
 *  @param thread_out  NULL: the thread is detached. */
static inline int thread_start(pthread_t *thread_out, void *(*run)(void *),
                               void *arg)
{
    sigset_t all, before;
    pthread_t own;
    int rc;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    rc = pthread_create(thread_out != NULL ? thread_out : &own, NULL, run, arg);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (rc == 0 && thread_out == NULL)
        pthread_detach(own);
    return -rc;
}

/** Sleep for so long, or until a signal is handled. */
static inline void thread_sleep(uint64_t ns)
{
    struct timespec time = {(time_t)(ns / NS_PER_SEC), (long)(ns % NS_PER_SEC)};

    nanosleep(&time, NULL);
}

/** True if the process has no other thread. Without /proc that is unknown. */
static inline bool thread_is_alone(void)
{
    struct stat tasks;

    return stat("/proc/self/task", &tasks) == 0 && tasks.st_nlink == 3;
}

/** Initialize a condition whose timed waits end at a thread_due(). Setting the
 *  time of day then does not prolong them. */
static inline void thread_cond_init(pthread_cond_t *cond)
{
    pthread_condattr_t attributes;

    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(cond, &attributes);
    pthread_condattr_destroy(&attributes);
}

/** The time of CLOCK_MONOTONIC that lies `ns` ahead. */
static inline struct timespec thread_due(uint64_t ns)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return clock_timespec(clock_stamp(&now) + (int64_t)ns);
}

/* Tells a thread that works at intervals to end. */
struct thread_stop {
    pthread_mutex_t lock;
    pthread_cond_t raised;
    bool is_raised;
};

static inline void thread_stop_init(struct thread_stop *stop)
{
    *stop = (struct thread_stop){.lock = PTHREAD_MUTEX_INITIALIZER};
    thread_cond_init(&stop->raised);
}

static inline void thread_stop_raise(struct thread_stop *stop)
{
    pthread_mutex_lock(&stop->lock);
    stop->is_raised = true;
    pthread_cond_signal(&stop->raised);
    pthread_mutex_unlock(&stop->lock);
}

/** Wait for at most `ns`. @return true: the thread is to end. */
static inline bool thread_stop_wait(struct thread_stop *stop, uint64_t ns)
{
    const struct timespec due = thread_due(ns);
    bool is_raised;

    pthread_mutex_lock(&stop->lock);
    while (!stop->is_raised &&
           pthread_cond_timedwait(&stop->raised, &stop->lock, &due) == 0)
        continue;
    is_raised = stop->is_raised;
    pthread_mutex_unlock(&stop->lock);
    return is_raised;
}

#endif
