/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copies the files of a tree in a thread pool; a clone seals and links them.
 *
 * Units    -
 * Threads  copy_jobs_add() by the one that started them.
 * Failure  said on stderr; copy_jobs_end() tells of any.
 */
#ifndef CAPSTAN_TRANSFER_TREES_COPY_JOBS_H
#define CAPSTAN_TRANSFER_TREES_COPY_JOBS_H

#include <pthread.h>
#include <stdatomic.h>

#include "transfer/copy/origins.h"
#include "transfer/trees/tree.h"
#include "transfer/trees/workers.h"

#define COPY_JOBS_LOCKS 64

/* The caller sets the fields above `is_timed_out`, and zeroes the rest. */
struct copy_jobs {
    const struct tree_options *opts;
    struct progress *progress;
    struct origin_index *origins; /* may be NULL */
    /* A clone's top directory, at which relative paths begin; set before the
     * first job. 0: there is none, and all paths are absolute. */
    uint64_t top;
    /* Set by a clone's first timeout, after which no more files are linked:
     * each would wait again. */
    atomic_bool is_timed_out;
    pthread_mutex_t locks[COPY_JOBS_LOCKS]; /* by the destination's inode */
    struct pool_ops ops;
    struct pool *pool;
    bool is_failed; /* beside what pool_end() tells */
};

/**
 * Start the workers.
 * @param session  borrowed: with one job at a time no thread is started, and
 * copy_jobs_add() copies through it. NULL if neither side is remote.
 * @return 0 or -1.
 */
int copy_jobs_start(struct copy_jobs *jobs, struct capstan_session *session);

/** Queue a file for copying; blocks while the queue is full.
 *  @param is_free  `to` lies in a directory that was just made.
 *  @param is_copied_out  NULL, or set before copy_jobs_wait() returns. */
void copy_jobs_add(struct copy_jobs *jobs, const struct side_entry *source,
                   const char *to, bool is_free, bool *is_copied_out);

/** Wait for the copies queued so far.
 *  @return 0, or -1: one since the last wait has failed. */
int copy_jobs_wait(struct copy_jobs *jobs);

/** Wait for all copies, and end the workers. @return 0 or -1. */
int copy_jobs_end(struct copy_jobs *jobs);

#endif
