/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Serves FUSE's flock and fcntl requests through the lease thread, detects lost
 * locks, and releases a file's locks at close.
 *
 * Threads  any worker.
 * Failure  as each call says.
 */
#ifndef CAPSTAN_MOUNT_LOCK_OPS_H
#define CAPSTAN_MOUNT_LOCK_OPS_H

#include "mount/open.h"

/**
 * Check that an open file still has its locks. A reader whose shared flock(2) has
 * lapsed waits here until the mount has taken it again.
 * @return 0; -EIO: they are lost, so another program may be changing the data
 *         that they guarded; or the error of a silent server.
 */
int fs_locks_check(const struct open_file *file);

/** Get the file's lock user, or create it. @return NULL without memory. */
struct lock_user *fs_locks_user(struct fuse_fs *fs, struct open_file *file);

/** Let a file stay without the locks that it has lost under the last daemon.
 *  @return 0 or -ENOMEM. */
int fs_locks_restore(struct fuse_fs *fs, struct open_file *file);

/** Release the process's locks when it closes a descriptor; answer with rc. */
void fs_locks_close(fuse_req_t req, const struct fuse_file_info *info, int rc);

/** Release the locks of an open file that ends. */
void fs_locks_release(struct fuse_fs *fs, struct open_file *file);

#endif
