/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Starts the threads of libraries, and lets a thread pause.
 *
 * Threads  any.
 * Failure  a negative errno, not printed.
 */
#ifndef CAPSTAN_BASE_THREAD_H
#define CAPSTAN_BASE_THREAD_H

#include "base/clock.h"

#include <pthread.h>
#include <signal.h>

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

#endif
