/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Brings the kernel's pages and size of an open file up to date.
 *
 * Linux asks for the attributes before each read from the page cache. The mount
 * compares the file's version then, and drops the pages if it has changed. Under
 * a grant it *lends* the kernel the attributes for a moment, and takes them back
 * before it confirms a recall.
 *
 * The version ignores this mount's own changes, so each of those must itself drop or
 * spoil the pages that it makes stale. Files with updaters keep the others (twins.h).
 *
 * Units    bytes, seconds.
 * Threads  any worker, unless a call says otherwise.
 * Failure  a read fails if the version cannot be had.
 */
#ifndef CAPSTAN_MOUNT_REFRESH_H
#define CAPSTAN_MOUNT_REFRESH_H

#include "mount/pages.h"

struct pages_node;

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

/** Answer a GETATTR, now or later, and lend the attributes if the pages are current.
 *  Unless stat(2) may show them, st_blocks is left at the size, which saves requests.
 *  @param changes  the mount's, before they were asked for. */
void refresh_reply(fuse_req_t req, const struct capstan_stat *stat,
                   bool is_for_stat, const struct loan *loan, uint64_t changes);

/** Lend the attributes of a small file with its lookup, and update them for that.
 *  @return the loan's seconds, or 0. */
double refresh_lend(fuse_req_t req, struct capstan_stat *stat_inout);

/** True if the kernel lacks the size of a state, or may have pages of another
 *  version. Any thread. */
bool refresh_is_due(struct fuse_fs *fs, const struct file_state *state);

/** The same for a lock, which also drops the attributes. Any thread. */
bool refresh_is_due_for_lock(struct fuse_fs *fs,
                             const struct file_state *state);

/** Do what is due; for parked.c. This waits for the kernel. The lock of the pages'
 *  table is held, but not meanwhile. */
void refresh_kernel(struct fuse_fs *fs, struct pages_node *node,
                    const struct file_state *state, bool has_changed);

/** Give the kernel a size that this mount's own calls have made; likewise. */
void refresh_raise(struct fuse_fs *fs, const struct file_state *state);

/** Have the kernel ignore the attributes of an entry, if they would harm its pages. */
void refresh_guard(struct fuse_fs *fs, const struct file_state *state);

/** Answer the GETATTR of an opening that uses the page cache. */
void refresh_for_read(fuse_req_t req, struct open_file *file, uint64_t changes);

/** Note a size that the kernel will take from an answer in any case.
 *  @param is_cut  this mount has set it. */
void refresh_note_size(struct fuse_fs *fs, uint64_t ino, uint64_t size,
                       bool is_cut);

/** Take lent attributes back, for capstan_grants_on_end(). Any thread. */
void refresh_recall(void *fs, uint64_t first, uint64_t count);

/** True if a loan's grant still holds, and the kernel has the pages and the size of the
 *  version that it covers. Any thread. */
bool refresh_is_needless(struct fuse_fs *fs, uint64_t ino,
                         const struct loan *loan);

#endif
