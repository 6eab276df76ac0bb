/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Writes back only the bytes of a mapped page that programs have changed.
 *
 * Linux hands over whole pages, whose other bytes may be stale. So while a file is
 * open for both reading and writing, the mount keeps a *twin* of each of its cached
 * pages: the bytes as they were read or last written. The method is that of Munin
 * and TreadMarks.
 *
 * Twins take a sixteenth of the memory, or of `ulimit -m`, and 1 GiB at most. Near
 * that bound a thread has the kernel write and drop the oldest pages.
 *
 * Units    bytes.
 * Threads  any worker; create and destroy the main thread.
 * Failure  a page without a twin is written whole, which is logged.
 */
#ifndef CAPSTAN_MOUNT_TWINS_H
#define CAPSTAN_MOUNT_TWINS_H

#include "mount/fs.h"

/* Bytes on their way into or out of the page cache. */
struct page_bytes {
    uint64_t ino;
    uint64_t offset;
    size_t size;
    const char *data;
};

/** @return NULL without memory or a thread. */
struct twins *twins_create(struct fuse_session *fuse);
void twins_destroy(struct twins **twins_p);

/** Keep a file's twins until twins_close(). The caller then has the pages dropped
 *  that it has already. @return 0 or -ENOMEM. */
int twins_open(struct twins *twins, uint64_t ino);
void twins_close(struct twins *twins, uint64_t ino);

/** Note a size that the kernel is about to get.
 *  @param is_own  a call through this mount has made it. */
void twins_note_size(struct twins *twins, uint64_t ino, uint64_t size,
                     bool is_own);

/** Wait for room, before pages are filled; `data` is not used.
 *  @return a ticket for twins_fill(), or 0 if the file needs no twins. */
uint64_t twins_begin(struct twins *twins, const struct page_bytes *bytes);

/** Note the bytes that a read or write(2) puts into pages. @return 0 or -ENOMEM. */
int twins_fill(struct twins *twins, const struct page_bytes *bytes,
               uint64_t ticket);

/** Write what has changed in dirty pages. @return as capstan_file_write(). */
int twins_write_back(struct twins *twins, const struct page_bytes *bytes,
                     struct capstan_file *handle);

#endif
