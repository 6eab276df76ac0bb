/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the mount asks of the kernel's cache.
 *
 * A call that *waits* needs the locks of pages. Their holders wait for workers, so a
 * worker must leave such a call to another thread (refresh.h), unless nothing can
 * hold a page of the file.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  none: an inode that the kernel has forgotten has no pages.
 */
#ifndef CAPSTAN_MOUNT_NOTIFY_H
#define CAPSTAN_MOUNT_NOTIFY_H

#include <stdint.h>

#define FILE_END UINT64_MAX

struct fuse_session;

/* The bytes from `begin` to before `end`, which may be FILE_END. */
struct byte_range {
    uint64_t begin, end;
};

#define WHOLE_FILE ((struct byte_range){0, FILE_END})

/** Drop an inode's attributes. Linux also ignores those of all replies that are under
 *  way, but shows them to the callers of stat(2). */
void notify_void(struct fuse_session *fuse, uint64_t ino);

/** The same, and write and drop the pages that a range touches. This waits. */
void notify_drop(struct fuse_session *fuse, uint64_t ino,
                 struct byte_range range);

/** Raise the kernel's size, which is not 0. This waits, and can leave an empty last
 *  page. */
void notify_raise(struct fuse_session *fuse, uint64_t ino, uint64_t size);

#endif
