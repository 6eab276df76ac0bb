/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Protects imported files against the loss of their origin. A file that a
 * command replaces, deletes or renames may be the origin of the user's files in
 * the cluster, and their only copy. These dependents are fetched first, and
 * pinned meanwhile. Afterwards no mover releases them, since their origin has
 * changed.
 *
 *     origins_hold() ...  before a file goes
 *     origins_drop()      when they have gone, or stay after all
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  any share an index; each has its own guard.
 * Failure  the file must stay, and the guard's `cause` says why.
 */
#ifndef CAPSTAN_TRANSFER_COPY_ORIGINS_H
#define CAPSTAN_TRANSFER_COPY_ORIGINS_H

#include <pthread.h>

#include "transfer/fs/file.h"

/* The user's files that have an origin, listed once, at the first use. */
struct origin_index {
    pthread_mutex_t lock;
    bool is_listed, has_warned;
    int rc; /* not 0: the cluster could not be asked */
    struct dependent *files;
    size_t count, room;
};

#define ORIGIN_INDEX_INIT                                                      \
    ((struct origin_index){.lock = PTHREAD_MUTEX_INITIALIZER})

void origin_index_fini(struct origin_index *index);

/* The caller sets the fields above `pins`, and zeroes the rest. */
struct origin_guard {
    struct origin_index *index;      /* NULL: nothing is guarded */
    struct capstan_session *session; /* NULL: none could be opened */
    /* Only known dependents count, not those of repositories that this host
     * does not see. */
    bool is_lenient;
    bool
        is_optional; /* if the cluster cannot be asked, that is only a warning */
    /* Not NULL: victims lie there, and are held (held.h) for files with soft seals. */
    struct fs *repo;
    uint64_t writer;
    struct origin_pin *pins;
    size_t count, room;
    char cause[CAPSTAN_ERROR_TEXT_MAX + 128];
};

/* A regular file that is about to be replaced, deleted or renamed. */
struct origin_victim {
    const char *path; /* here, in the cluster, or with s3:// */
    const char *etag; /* in S3; else NULL */
    bool is_in_cluster;
    bool is_in_place; /* it is overwritten, and so are its other names */
    uint64_t ino, size;
    int64_t mtime_ns;
};

struct origin_victim origin_victim_of(const char *path, bool is_in_cluster,
                                      const struct capstan_stat *stat_buf);

/** True if this host has a mount of a cluster. Only through a mount can a file
 *  in the cluster be an origin. */
bool origins_may_be_in_cluster(void);

/** True if this host has ever run the cluster's mover for a directory above a local
 *  file, as each import does. That needs no server. */
bool origins_had_mover(const char *cluster_file, const char *path);

/** True if the user has files with an origin, or the listing has failed. */
bool origins_may_exist(struct origin_guard *guard);

/** True if some repository may lie on a FUSE mount; otherwise no file of the
 *  cluster is an origin. Costs a listing for each repository. Call
 *  origins_may_exist() first. */
bool origins_may_be_mounted(struct origin_guard *guard);

/** True if it is certain that no file of the cluster depends on the victim. */
bool origins_are_absent(struct origin_guard *guard,
                        const struct origin_victim *victim);

/** Pin and fetch the dependents of a file.
 *  @return 0, or a negative code, and then nothing is held. */
int origins_hold(struct origin_guard *guard,
                 const struct origin_victim *victim);

/** origins_hold() as the guard of output_overwrite(); `ctx` is the guard. */
output_guard_fn origins_hold_old;

/** origins_hold() for the regular file at `path`, if there is one.
 *  @param known  its stat, or NULL.
 *  @return 0, or -1 (printed). */
int origins_hold_path(struct origin_guard *guard, const struct side *side,
                      const char *path, const struct capstan_stat *known);

/** Unpin the files that the guard has pinned. Allowed without a hold. */
void origins_drop(struct origin_guard *guard);

#endif
