/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the parts of one pass share:
 *
 *     pass.c       matches the two listings, and makes directories
 *     compare.c    decides of a file: unchanged, to be copied, or in conflict
 *     settle.c     holds back what a program may still be writing
 *     publish.c    gives the copies their names in order
 *     transfer.c   records and counts what tools/copy copies
 *     delete.c     --delete and its guards
 *     overlap.c    refuses sides that lie inside each other
 *
 * Units, threads and failure as sync.h.
 */
#ifndef CAPSTAN_TOOLS_PASS_H
#define CAPSTAN_TOOLS_PASS_H

#include "tools/copy/copy.h"
#include "tools/sync/sync.h"

#define PASS_PATH_MAX (2 * PATH_MAX)

/* A thread's own session and handles. */
struct worker {
    struct pass *pass;
    struct capstan_session *session;
    struct fs *from, *to;
    struct copier copier;
};

/** @param worker  NULL: the job is dropped, and need only be ended.
 *  @return 0 or -1. */
typedef int pass_job_fn(struct worker *worker, void *job);

/* Jobs that may go in batches: as struct crew_trade. */
struct pass_batching {
    uint64_t (*weigh)(const void *job);
    int (*work)(struct worker *worker, void **jobs, size_t count);
};

struct pass {
    struct sync *sync;
    struct inventory *source, there;
    char outside[PATH_MAX]; /* the top of the side that is not the cluster */
    bool is_deleting;
    bool is_incomplete; /* something is not there yet, so nothing is deleted */
    bool is_failed;
    struct origin_index origins;
    struct worker self; /* the caller's */
    struct crew_trade trade;
    struct crew *crew; /* started by the first job */
    pass_job_fn *work;
    const struct pass_batching *batching; /* of its jobs; changed between waits */
};

/** Have a worker do a job. All until pass_wait() are of one kind. */
void pass_add(struct pass *pass, pass_job_fn *work, void *job);
void pass_wait(struct pass *pass);

/** The path by which records know a key. @param path  PASS_PATH_MAX bytes. */
void pass_outside_path(const struct pass *pass, const char *key, char *path);

/** Say and count that the last call of the worker's session has failed.
 *  @return -1. */
int pass_fail_inside(struct worker *worker, const char *key, int code);

/** Can it be told from the listings that a file need not be copied? */
bool compare_looks_same(const struct pass *pass, const struct item *item);

/** Set `may_be_renamed`, once it is known what is deleted. @return 0 or -1. */
int compare_mark_renamed(struct pass *pass);

/** Set the state of a due file or symbolic link: a job for items. */
pass_job_fn compare_item;

/** Say and count a conflict. @return -1. */
int compare_conflict(struct worker *worker, struct item *item,
                     const char *what);

/** For --watch: set `hold` and ITEM_WAITING, between comparing and publishing.
 *  @return 0 or -1. */
int settle_all(struct pass *pass);

/** Copy all items that are ITEM_COPY. @return 0 or -1. */
int publish_all(struct pass *pass);

/** Is this a name with which programs declare a checkpoint complete? */
bool publish_is_marker(const char *key);

/** Does the item replace something, and is it no log? */
bool publish_is_rewrite(const struct item *item);
bool publish_is_log(const char *key);

/** Is this a name of rows of text, which are a log if a program is adding to
 *  them? Unlike a log, it may be data: half of it never replaces a whole one. */
bool publish_is_table(const char *key);

/* An item on its way. */
struct transfer {
    struct copy copy; /* first */
    struct item *item;
    struct record record;
    struct record_text text; /* in a batch */
};

void transfer_init(struct transfer *transfer, struct item *item);

/** Copy all but the name; any worker may go on from here, and ends with
 *  copy_discard(). @return 0, or the failure's code. */
int transfer_stage(struct worker *worker, struct transfer *transfer);

/** Instead: make it ready for copy_batch_stage(). */
void transfer_join_batch(const struct pass *pass, struct transfer *transfer);

/** See that the destination is as it was listed. @return 0 or -1. */
int transfer_check(struct worker *worker, const struct transfer *transfer);

/** Remove the file that an item is going to replace. @return 0 or -1. */
int transfer_withdraw(struct worker *worker, struct item *item);

/** Publish and count the item. @return 0 or -1. */
int transfer_commit(struct worker *worker, struct transfer *transfer);

/** Of a copy that has its name: remember, verify and count it. @return 0 or -1. */
int transfer_conclude(struct worker *worker, struct transfer *transfer);

/** For a copier: name what a transfer's item replaces, once. */
void transfer_tell_loss(void *sync, const struct copy *copy);

/** Mark what stays, remove what killed runs have left. */
void delete_sweep(struct pass *pass);

/** Once the listings are matched: clear `is_deleting` unless it is safe.
 *  @return 0 or -1. */
int delete_check(struct pass *pass);

/** Remove an item of the destination that is in the way, with all below it, if
 *  that is allowed. @return 0 or -1. */
int delete_obstacle(struct pass *pass, struct item *there);

/** May an import replace this file by something else?
 *  @param what  says how the source differs. @return 0 or -1. */
int delete_allows(struct pass *pass, struct item *there, const char *what);

/** Delete what is still due in the destination. @return 0 or -1. */
int delete_rest(struct pass *pass);

/** Before files are rewritten beside a marker that has left the source: delete
 *  that marker, or else fail those files. @return 0 or -1. */
int delete_stale_markers(struct pass *pass);

/** Once both are listed: fail if one side lies inside the other, through a
 *  mount of the cluster. @return 0 or -1. */
int overlap_check(struct pass *pass);

#endif
