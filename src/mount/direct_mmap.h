/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Asks the kernel to allow shared mmap(2) of files opened with FUSE direct_io.
 *
 * Linux 6.6 allows them if the answer to INIT asks for it, by a flag that
 * libfuse 3.14 does not know. Without them the mount uses the page cache.
 *
 * Threads  the main one, before the thread pool starts.
 * Failure  libfuse says it on stderr.
 */
#ifndef CAPSTAN_MOUNT_DIRECT_MMAP_H
#define CAPSTAN_MOUNT_DIRECT_MMAP_H

#include "mount/fs.h"

/**
 * Have the INIT exchange of a mounted session ask for such mappings. It sets
 * fuse_fs.is_mmap_direct if the kernel offers them.
 *
 * @return 0 or -1.
 */
int direct_mmap_negotiate(struct fuse_session *fuse);

#endif
