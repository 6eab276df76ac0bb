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

/* A loan in preparation. Zero: there will be none. */
struct loan {
    uint64_t stamp;    /* the node's, before the grants were looked at */
    uint64_t until_ns; /* it must begin by then */
    bool is_granted;   /* or is about to be */
    bool is_sealed;    /* it needs no grant */
};

/** Look at a file's grants, before it is asked about. @return 0 or -ETIMEDOUT. */
int refresh_begin_loan(fuse_req_t req, uint64_t ino, struct loan *loan_out);

/** As capstan_file_version(), which grants can make needless.
 *  @param stat_inout  its size tells whether the file is small. */
int refresh_version(struct fuse_fs *fs, struct open_file *file,
                    const struct loan *loan, uint64_t *version_out,
                    struct capstan_stat *stat_inout);

/** Answer with attributes, and lend them if the pages are current. Unless stat(2) may
 *  show them, st_blocks is left at the size, which saves requests. */
void refresh_reply(fuse_req_t req, const struct capstan_stat *stat,
                   bool is_for_stat, const struct loan *loan);

/** Lend the attributes of a small file with its lookup, and update them for that.
 *  @return the loan's seconds, or 0. */
double refresh_lend(fuse_req_t req, struct capstan_stat *stat_inout);

/** Raise the kernel's size to that of a state, and drop the pages unless they have its
 *  version. This can wait for the file's reads. Any thread but that of leases. */
void refresh_file(struct fuse_fs *fs, const struct file_state *state);

/** Prepare the readers of a file for a reply with its size. Linux would set that
 *  first, and show them zeros from the old last page.
 *  @param changes  the mount's, before the size was asked for. */
void refresh_readers(struct fuse_fs *fs, const struct capstan_stat *stat,
                     uint64_t changes);

/** Answer the GETATTR of an opening that uses the page cache. */
void refresh_for_read(fuse_req_t req, struct open_file *file);

/** Note that this mount has set a file's size, before the kernel is answered. */
void refresh_note_cut(struct fuse_fs *fs, uint64_t ino);

/** Take lent attributes back, for capstan_grants_on_end(). Any thread. */
void refresh_recall(void *fs, uint64_t first, uint64_t count);

#endif
