/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Has the kernel write a file's dirty pages, and keep them.
 *
 * FUSE has no message for that. So a thread of the daemon opens the file through the
 * mount, by a name that only this thread finds, and calls fsync(2). The mount answers
 * these requests without a server.
 *
 * Units    none.
 * Threads  flush_file() any thread but a worker; the rest any worker.
 * Failure  the mount point may no longer lead to the mount, as after `umount -l`.
 */
#ifndef CAPSTAN_MOUNT_FLUSH_H
#define CAPSTAN_MOUNT_FLUSH_H

#include "mount/fs.h"

#define FLUSH_HANDLE 0u /* of such an opening */

/** @return 0; -ENOENT if the file cannot be reached; or the error of a write-back,
 *  which Linux then no longer gives to the next close(2). */
int flush_file(struct fuse_fs *fs, uint64_t ino);

/** Answer a request of flush_file(). @return false if it is another caller's. */
bool flush_answer_lookup(fuse_req_t req);
bool flush_answer_open(fuse_req_t req, struct fuse_file_info *info);

#endif
