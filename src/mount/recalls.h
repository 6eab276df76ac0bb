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

struct recalls;

/**
 * Start the thread.
 * @param session_p  uses the mount's grants; taken on success, and set to NULL.
 * @return 0 or -errno.
 */
int recalls_start(struct capstan_session **session_p,
                  struct recalls **recalls_out);

/** Stop it, and set *recalls_p to NULL. A NULL *recalls_p is allowed. */
void recalls_stop(struct recalls **recalls_p);

#endif
