/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The way to the kernel: a mounted session of libfuse, and its capabilities.
 *
 * Threads  the main one, before the thread pool starts.
 * Failure  libfuse says it on stderr.
 */
#ifndef CAPSTAN_MOUNT_CHANNEL_H
#define CAPSTAN_MOUNT_CHANNEL_H

#include "mount/fs.h"
#include "mount/options.h"

/** Mount, for the keeper. @return a session that only holds the device, or NULL. */
struct fuse_session *channel_mount(const struct mount_options *given);

/** Make the session that serves a mounted device. @return NULL on failure. */
struct fuse_session *channel_attach(struct fuse_fs *fs, int device);

/** Repeat the kernel's first request to libfuse, if an earlier daemon has answered it. */
void channel_resume(struct fuse_fs *fs);

#endif
