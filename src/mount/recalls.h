/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The thread that answers the servers' recalls of this mount's grants, over a session
 * of its own. It sleeps while the mount has no lease.
 *
 * Threads  the main thread.
 * Failure  said at recalls_start().
 */
#ifndef CAPSTAN_MOUNT_RECALLS_H
#define CAPSTAN_MOUNT_RECALLS_H

#include <capstan/session.h>

#include <pthread.h>
#include <stdatomic.h>

struct recalls {
    struct capstan_session *session; /* uses the mount's grants */
    pthread_t thread;
    int event_fd;
    atomic_bool is_ending;
};

/** Start the thread, once `session` is set. @return 0 or -errno. */
int recalls_start(struct recalls *recalls);

/** End the thread, and close its session. */
void recalls_stop(struct recalls *recalls);

#endif
