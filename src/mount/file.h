/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the operations on open files share.
 *
 * Threads  any worker.
 * Failure  as the library's calls.
 */
#ifndef CAPSTAN_MOUNT_FILE_H
#define CAPSTAN_MOUNT_FILE_H

#include "mount/open.h"

/** Open a file again that the last daemon has left; in the main thread.
 *  @return 0, -ENOMEM or -EINVAL. */
int file_restore(struct fuse_fs *fs, struct handle_record *record);

/** Get the file in the thread's session, unless it has lost its locks. */
int file_usable(struct open_file *open_file, struct capstan_file **file_out);

/** Bring the file's writes to the device. */
int file_sync(fuse_req_t req, struct open_file *open_file);

#endif
