/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The way to the kernel: a mounted session of libfuse, and its capabilities.
 *
 * Threads  channel_mount() in the main one, before the thread pool starts.
 * Failure  libfuse says it on stderr.
 */
#ifndef CAPSTAN_MOUNT_CHANNEL_H
#define CAPSTAN_MOUNT_CHANNEL_H

#include "mount/fs.h"

/** Mount. @return 0 or -1. */
int channel_mount(struct fuse_session *fuse, const char *point);

/** What the mount wants of the kernel: the operation `init`. */
void channel_want(void *ctx, struct fuse_conn_info *conn);

#endif
