/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copies the files of a tree, several at a time.
 *
 * Units    -
 * Threads  copy_jobs_add() by the one that started them.
 * Failure  said on stderr; copy_jobs_end() tells of any.
 */
#ifndef CAPSTAN_TOOLS_COPY_JOBS_H
#define CAPSTAN_TOOLS_COPY_JOBS_H

#include <stdatomic.h>

#include "tools/copy/origins.h"
#include "tools/trees/tree.h"

struct copy_jobs;

/**
 * Start the workers.
 * @param opts  borrowed.
 * @param session  borrowed: with one job at a time no thread is started, and
 * copy_jobs_add() copies through it. NULL if neither side is remote.
 * @param is_timed_out  borrowed: set by a clone's first timeout, and then no
 * more files are linked.
 * @param origins  borrowed; may be NULL.
 * @return 0 or -1.
 */
int copy_jobs_start(const struct tree_options *opts,
                    struct capstan_session *session, struct progress *progress,
                    atomic_bool *is_timed_out, struct origin_index *origins,
                    struct copy_jobs **jobs_out);

/** Queue a file for copying; blocks while the queue is full.
 *  @param stat_buf  of the file that is copied.
 *  @param is_free  `to` lies in a directory that was just made. */
void copy_jobs_add(struct copy_jobs *jobs, const char *from, const char *to,
                   const struct capstan_stat *stat_buf, bool is_free);

/** Wait for the copies queued so far. */
void copy_jobs_wait(struct copy_jobs *jobs);

/** Wait for all copies, and free; *jobs_p becomes NULL. @return 0 or -1. */
int copy_jobs_end(struct copy_jobs **jobs_p);

#endif
