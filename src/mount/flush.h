/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Has the kernel write a file's dirty pages, show its size, or ask for a new one.
 *
 * FUSE has no message for these. So a thread of the daemon opens the file through the
 * mount, by a name that only this thread finds, and calls fsync(2) or statx(2). The mount
 * answers these requests without a server.
 *
 * Units    none.
 * Threads  a call that makes requests any thread but a worker; the rest any.
 * Failure  the mount point may no longer lead to the mount, as after `umount -l`.
 */
#ifndef CAPSTAN_MOUNT_FLUSH_H
#define CAPSTAN_MOUNT_FLUSH_H

#include "mount/fs.h"

#define FLUSH_HANDLE 0u /* of such an opening */

/** @return 0; -ENOENT if the file cannot be reached; or the error of a write-back,
 *  which Linux then no longer gives to the next close(2). */
int flush_file(struct fuse_fs *fs, uint64_t ino);

/** Open a file with O_PATH, which voids the answers under way. @return it, or -1. */
int flush_open_path(struct fuse_fs *fs, uint64_t ino);

/** Get the attributes that the kernel has, without a request. @return 0 or -errno. */
int flush_known(int fd, struct stat *attr_out);

/** Have the kernel ask for the attributes. It takes the size, and then waits for pages. */
void flush_force_stat(struct fuse_fs *fs, int fd);

/** Return that descriptor if a request is flush_force_stat()'s; else -1. */
int flush_forced_fd(fuse_req_t req);

/** Answer a request of these calls. @return false if it is another caller's. */
bool flush_answer_lookup(fuse_req_t req);
bool flush_answer_open(fuse_req_t req, struct fuse_file_info *info);

#endif
