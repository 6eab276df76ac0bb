/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the operations on open files have to do with locks.
 *
 * Threads  any of the crew's.
 * Failure  as each call says.
 */
#ifndef CAPSTAN_POSIX_FUSE_LOCK_H
#define CAPSTAN_POSIX_FUSE_LOCK_H

#include "posix/fuse_open.h"

/** @return 0, or -EIO: the open file has lost its locks, so another program may
 *  be changing what they guarded. */
int fs_locks_check(const struct open_file *file);

/** A descriptor is closed: end the process's locks, then answer with rc. */
void fs_locks_close(fuse_req_t req, const struct fuse_file_info *info, int rc);

/** The open file ends, and so do its locks. */
void fs_locks_release(struct fuse_fs *fs, struct open_file *file);

#endif
