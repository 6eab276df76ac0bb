/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Open directories that the last daemon has left.
 *
 * Threads  the main one, before workers start.
 * Failure  only for memory.
 */
#ifndef CAPSTAN_MOUNT_DIR_H
#define CAPSTAN_MOUNT_DIR_H

#include "mount/fs.h"

/** Open a directory again; the kernel knows where its listing stands.
 *  @return 0 or -ENOMEM. */
int dir_restore(struct fuse_fs *fs, struct handle_record *record);

#endif
