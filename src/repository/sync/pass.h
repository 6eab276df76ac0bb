/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Declarations shared by the parts of a sync pass:
 *
 *     pass.c       matches the two listings, and makes directories
 *     compare.c    classifies a file: unchanged, to be copied, or in conflict
 *     narrow.c     follows a change of a mode or ACL alone
 *     publish.c    copies the files, the small ones in batches
 *     hidden.c     hides new directories until they are whole
 *     transfer.c   records and counts what transfer/copy copies
 *     delete.c     --delete and its guards
 *     overlap.c    refuses sides that lie inside each other
 *
 * Units, threads and failure as sync.h.
 */
#ifndef CAPSTAN_REPOSITORY_SYNC_PASS_H
#define CAPSTAN_REPOSITORY_SYNC_PASS_H

#include "transfer/copy/copy.h"
#include "repository/sync/sync.h"

#define PASS_PATH_MAX (2 * PATH_MAX)
#define COMPARE_NOT_CLOSED                                                     \
    "a program has emptied it and has not closed it, or a write has failed; "  \
    "if that program has ended, --overwrite copies all the same"
#define STAGE_IN_DAMAGED                                                       \
    "is damaged: its bytes are not those of its commit; remove it, or "        \
    "`touch` "                                                                 \
    "it to use it as it is"

/* A thread's own session and handles. */
struct worker {
    struct pass *pass;
    struct capstan_session *session;
    struct fs *from, *to;
    struct copier copier;
    struct parent {    /* the last directory that was looked at, on each side */
        size_t number; /* its item's index plus 2; 0: none */
        struct heritage heritage;
    } parents[2];
};

/** Do one job.
 *  @param worker  NULL: the job is dropped, and only needs its cleanup.
 *  @return 0 or -1. */
typedef int pass_job_fn(struct worker *worker, void *job);

/* Jobs that may go in batches: as struct pool_ops. */
struct pass_batching {
    uint64_t (*weigh)(const struct sync *sync, const void *job);
    int (*work)(struct worker *worker, void **jobs, size_t count);
};

struct pass {
    struct sync *sync;
    struct inventory *source, there;
    char outside[PATH_MAX]; /* the top of the side that is not the cluster */
    bool is_deleting;
    bool is_failed;
    int64_t
        first_sync_ns; /* into the cluster's directory from this source; 0: none */
    void *hidden;      /* the keys of the hidden directories, for tsearch(3) */
    struct origin_index origins;
    struct worker self; /* the caller's */
    struct pool_ops ops;
    struct pool *pool; /* started by the first job */
    pass_job_fn *work;
    const struct pass_batching
        *batching; /* of its jobs; changed between waits */
};

/** List the source's plain tree. @return 0 or -1. */
int pass_list(struct sync *sync, struct inventory *source_out);

/** List the destination. @return 0, and then pass_end() follows; or -1. */
int pass_begin(struct pass *pass, struct sync *sync, struct inventory *source);

/** @return -1 if anything has failed. */
int pass_end(struct pass *pass);

/** Set `there` and `obstacle` of the source's items. */
void pass_match(struct pass *pass);

/** Compare the files and links that are due. */
void pass_visit_all(struct pass *pass);

/** Set `is_needed` of the directories that the destination gets. */
void pass_mark_needed(struct pass *pass);

/** The name of a repository in records. @param path  PATH_MAX bytes. */
void pass_name_place(const struct fs *repo, char *path);

/** Open another handle of the same repository. @return NULL without memory. */
struct fs *pass_reopen(const struct fs *repo, struct capstan_session *session);

/** Queue a job for the workers. All jobs until pass_wait() must be of one
 *  kind. */
void pass_add(struct pass *pass, pass_job_fn *work, void *job);
void pass_wait(struct pass *pass);

/** Make a key's full path outside the cluster, which names its sync record.
 *  @param path  PASS_PATH_MAX bytes. */
void pass_outside_path(const struct pass *pass, const char *key, char *path);

/** Print and count the failure of the last call on the worker's session.
 *  @return -1. */
int pass_fail_inside(struct worker *worker, const char *key, int code);

/** True if the listings alone show that a file need not be copied. */
bool compare_looks_same(const struct pass *pass, const struct item *item);

/** True for two files of the same size and time. */
bool compare_is_alike(const struct fs_entry *a, const struct fs_entry *b);

/** True if a file outside has changed, if only in its attributes, since its copy in
 *  the cluster was made. The copy's atime tells when that was. */
bool compare_is_changed_since_copy(const struct sync *sync,
                                   const struct item *item);

/** Flag the source's files that may have been renamed over one of equal size
 *  and time. Call it once it is known what is deleted. @return 0 or -1. */
int compare_mark_renamed(struct pass *pass);

/** Read when this source was first synced into the cluster's directory. */
void compare_read_first_sync(struct pass *pass);

/** Record the present time as that, unless an earlier one is on record. */
void compare_write_first_sync(struct pass *pass);

/** Compare a due file or symbolic link, and set its state. The job is an
 *  item. */
pass_job_fn compare_item;

/** Print and count a conflict. @return -1. */
int compare_conflict(struct worker *worker, struct item *item,
                     const char *what);

/** Take from the destination's unchanged items the rights that their sources have
 *  lost. Call it before the comparison, which renews the records; but in an export
 *  after it, since the comparison goes by the ctimes outside.
 *  @param last  an earlier listing, whose changes are followed already; or NULL. */
void narrow_all(struct pass *pass, const struct inventory *last);

/** Hide a directory that is about to be made, unless it lies in a hidden one, or
 *  the pass hides none. @return 0 or -1. */
int hidden_add(struct pass *pass, const char *key);

/** List a hidden directory of the destination under its final key, if that is free. */
inventory_key_fn hidden_final_key;

/** Remove the hidden directories that were not listed so. */
void hidden_sweep(struct pass *pass);

/** Rename the hidden directories that are whole. @return 0 or -1. */
int hidden_reveal_all(struct pass *pass);

/** Copy all items that are ITEM_COPY. @return 0 or -1. */
int publish_all(struct pass *pass);

/* An item that is being copied. */
struct transfer {
    struct copy copy; /* first */
    struct item *item;
    struct sync_record record;
    struct record_text text; /* in a batch */
};

void transfer_init(struct transfer *transfer, struct item *item);

/** Copy a file without publishing it. Any worker may go on from here, and ends
 *  with copy_discard().
 *  @return 0, or the failure's code. */
int transfer_stage(struct worker *worker, struct transfer *transfer);

/** True if --on-demand leaves an item's bytes in the repository. */
bool transfer_is_absent(const struct sync *sync, const struct item *item);

/** Write the sync record of a copy that the caller has made. @return 0 or -1. */
int transfer_record(struct worker *worker, struct transfer *transfer);

/** Prepare a transfer for copy_batch_stage(), in place of transfer_stage(). */
void transfer_join_batch(struct worker *worker, struct transfer *transfer);

/** Read the rights of an item of `repo`. @return 0, or a code with its text. */
int transfer_read_rights(struct fs *repo, const struct item *item,
                         struct rights *rights_out);

/** Make the copy of a directory, with its ACLs. @return 0 or -1. */
int transfer_make_directory(struct worker *worker, const struct item *item,
                            uint64_t names);

/** Give a staged item its name, and count it. @return 0 or -1. */
int transfer_commit(struct worker *worker, struct transfer *transfer);

/** After publishing: record an S3 ETag, --verify, and count.
 *  @return 0 or -1. */
int transfer_conclude(struct worker *worker, struct transfer *transfer);

/** Report, once, what a transfer overwrites. This is a copier's announce(). */
void transfer_tell_loss(void *sync, const struct copy *copy);

/** Mark the destination's items that --delete must keep, and remove the
 *  temporary files of killed runs. */
void delete_sweep(struct pass *pass);

/** Clear `is_deleting` unless deleting is safe. The listings must have been
 *  matched.
 *  @return 0 or -1. */
int delete_check(struct pass *pass);

/** Remove an item of the destination that is in the way, with all below it, if
 *  that is allowed. @return 0 or -1. */
int delete_obstacle(struct pass *pass, struct item *there);

/** Fail unless an import may replace this file with another type of entry: it
 *  must have made the file, and --delete must be on.
 *  @return 0 or -1.
 *  @param what  says how the source differs. */
int delete_allows(struct pass *pass, struct item *there, const char *what);

/** Delete the destination's items that the source lacks. @return 0 or -1. */
int delete_rest(struct pass *pass);

/** Fail if one side lies inside the other, through a mount of the cluster. Both
 *  must have been listed.
 *  @return 0 or -1. */
int overlap_check(struct pass *pass);

#endif
