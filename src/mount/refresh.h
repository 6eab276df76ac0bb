/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Brings the kernel's pages and size of an open file up to date, as coherence.h decides.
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

#include "mount/parked.h"

#include <errno.h>

#define LOWERING_NS (5 * NS_PER_SEC) /* the longest one */
#define REFRESH_TOO_LARGE                                                      \
    (-EOVERFLOW) /* a round has left the kernel a larger size */

/* A loan in preparation. Zero: there will be none. */
struct loan {
    uint64_t stamp;    /* the node's, before the grants were looked at */
    uint64_t until_ns; /* it must begin by then */
    bool is_granted;   /* or is about to be */
    bool is_sealed;    /* it needs no grant */
};

/** Look at a file's grants, before it is asked about. @return 0 or -ETIMEDOUT. */
int refresh_begin_loan(fuse_req_t req, uint64_t ino, struct loan *loan_out);

/** The same in any thread. */
int refresh_find_grants(struct fuse_fs *fs, struct capstan_session *session,
                        uint64_t ino, struct loan *loan_out);

/* A worker names its open file, and another thread its session and a node. */
struct version_query {
    struct fuse_fs *fs;
    struct capstan_session *session;
    struct pages_node *node;
    struct open_file *file;
};

/** As capstan_file_version(), which grants can make needless.
 *  @param stat_inout  its size tells whether the file is small. */
int refresh_version(const struct version_query *query, const struct loan *loan,
                    uint64_t *version_out, struct capstan_stat *stat_inout);

/** Answer the GETATTR of a stat(2), now or later, and lend the attributes if the pages
 *  are current. */
void refresh_for_stat(fuse_req_t req, const struct capstan_stat *stat,
                      const struct loan *loan);

/** Answer the GETATTR of a read or seek. */
void refresh_for_read(fuse_req_t req, struct open_file *file);

/** Answer the GETATTR of flush_force_stat(). @return false: it is another caller's. */
bool refresh_for_lowering(fuse_req_t req, uint64_t ino);

/** Have the kernel ignore the attributes of a lookup, if they could harm its pages. */
void refresh_for_lookup(fuse_req_t req, const struct capstan_stat *stat);

/** @return the round that an opening must wait for, or 0. */
uint64_t refresh_for_open(fuse_req_t req, const struct file_state *state);

/** Go on once the kernel has a state. Any thread. @param kind  ON_STAT or ON_USE. */
void refresh_then(struct fuse_fs *fs, const struct file_state *state,
                  enum coherence_event_kind kind, struct sequel sequel);

/** Lend the attributes of a small file with its lookup, and update them for that.
 *  @return the loan's seconds, or 0. */
double refresh_lend(fuse_req_t req, struct capstan_stat *stat_inout);

/** Take lent attributes back, for capstan_grants_on_end(). Any thread. */
void refresh_recall(void *fs, uint64_t first, uint64_t count);

/** True if a loan's grant still holds, and the kernel has the pages and the size of the
 *  version that it covers. Any thread. */
bool refresh_is_needless(struct fuse_fs *fs, uint64_t ino,
                         const struct loan *loan);

/*
 * For any thread that holds the lock of the pages' table.
 */

struct verdict {
    uint64_t round; /* to wait for; or 0 */
    bool is_taken;  /* the answer need not be voided */
};

/** Take the step of ON_LOOKUP, ON_STAT or ON_USE, and start its job. */
struct verdict refresh_check(struct fuse_fs *fs, struct pages_node *node,
                             struct coherence_event event);

/** Borrow a session, and give up the lock. @return as capstan_session_open(). */
int refresh_take_session(struct fuse_fs *fs, uint32_t timeout_ms,
                         struct capstan_session **session_out);

/** Take the lock again. @param session  may be NULL. */
void refresh_give_session(struct pages *pages, struct capstan_session *session);

/** Ask the servers, without the lock meanwhile. @return the size, which may be unknown. */
uint64_t refresh_ask_size(struct fuse_fs *fs, struct pages_node *node);

/** @param is_quick  run the first round in this thread. */
void refresh_start_job(struct fuse_fs *fs, struct pages_node *node,
                       bool is_quick);
void refresh_start_lowering(struct fuse_fs *fs, struct pages_node *node);

/** Look at each open file every 0.1 s, until parked_stop(). */
void refresh_run_looks(const struct task *task);

#endif
