/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Brings the kernel's pages and size of an open file up to date.
 *
 * Linux asks for the attributes before each read from the page cache. The mount
 * compares the file's version then, and drops the pages if it has changed. Under
 * a grant it *lends* the kernel the attributes for a moment, and takes them back
 * before it confirms a recall.
 *
 * Units    bytes, seconds.
 * Threads  any worker, unless a call says otherwise.
 * Failure  a read fails if the version cannot be had.
 */
#ifndef CAPSTAN_MOUNT_REFRESH_H
#define CAPSTAN_MOUNT_REFRESH_H

#include "mount/pages.h"

/**
 * Raise the kernel's size to that of a state, and drop the pages if the file has
 * grown. This can wait for the file's reads. Any thread but that of leases.
 *
 * @param wants_pages  also drop them unless they have the state's version.
 */
void refresh_file(struct fuse_fs *fs, const struct file_state *state,
                  bool wants_pages);

/** Prepare the readers of a file for a reply with its size. Linux would set that
 *  first, and show them zeros from the old last page.
 *  @param changes  the mount's, before the size was asked for. */
void refresh_readers(struct fuse_fs *fs, const struct capstan_stat *stat,
                     uint64_t changes);

/** Answer the GETATTR before a read, if pages_need_check(). */
void refresh_for_read(fuse_req_t req, struct open_file *file);

/** Note that this mount has set a file's size, before the kernel is answered. */
void refresh_note_cut(struct fuse_fs *fs, uint64_t ino);

/** Take lent attributes back, for capstan_grants_on_end(). Any thread. */
void refresh_recall(void *fs, uint64_t first, uint64_t count);

#endif
