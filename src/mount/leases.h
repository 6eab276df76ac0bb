/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The thread that renews a mount's leases on locks and on long-open files, over a
 * session of its own. It answers requests for locks itself, so a program that
 * waits for one occupies no worker.
 *
 * Threads  leases_submit() any worker; leases_grant() the thread of leases;
 *          the rest the main thread.
 * Failure  an errno for the program, and the cause in the log.
 */
#ifndef CAPSTAN_MOUNT_LEASES_H
#define CAPSTAN_MOUNT_LEASES_H

#include "mount/lock_leases.h"

/** Set fs->leases, and start the thread. @return 0, -ENOMEM or -EAGAIN. */
int leases_start(struct fuse_fs *fs);

/** Stop the thread, after the thread pool has ended. */
void leases_stop(struct leases *leases);

/** Queue a lock request for the thread. Takes it; it is from malloc(3). */
void leases_submit(struct leases *leases, struct lock_request *request);

/** Call lock_leases_list(), between two of the thread's steps. Any worker. */
void leases_list(struct leases *leases, capstan_activity_fn *each, void *ctx);

/** Tell a program that it has its lock, once the kernel has dropped what may be
 *  stale of the file. Takes the request, and does not wait. */
void leases_grant(struct lock_request *request);

#endif
