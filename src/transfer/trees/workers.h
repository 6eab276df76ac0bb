/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A thread pool with a bounded queue, for jobs of one kind; small jobs are
 * batched. Each thread has a session of its own.
 *
 * Units    -
 * Threads  pool_add() by the one that started the pool.
 * Failure  said on stderr; pool_end() tells of any.
 */
#ifndef CAPSTAN_TRANSFER_TREES_WORKERS_H
#define CAPSTAN_TRANSFER_TREES_WORKERS_H

#include "console/tool.h"

#define POOL_JOBS_MAX 64
#define POOL_ALONE UINT64_MAX

/* The callbacks that define a pool's jobs. */
struct pool_ops {
    const struct tool_place *place; /* of the sessions; NULL: none is needed */
    void *ctx;
    /** Create a thread's own state, its `thread_state`; NULL: none is needed.
     *  @return 0 or -1 (printed); destroy_state() follows in either case. */
    int (*create_state)(void *ctx, struct capstan_session *session,
                        void **state_out);
    void (*destroy_state)(void *thread_state);
    /** Do a job, and free it; NULL: work_many() does single jobs too.
     *  @return 0 or -1 (printed). */
    int (*work)(void *ctx, struct capstan_session *session, void *thread_state,
                void *job);
    /** Free a job that is not done: the command was interrupted, or the thread
     *  has no session. */
    void (*drop)(void *ctx, void *job);
    /** The bytes of a job, or POOL_ALONE. Jobs in a row that fit one batch
     *  (batch.h) go to work_many(). NULL: all go to work(). */
    uint64_t (*weigh)(void *ctx, const void *job);
    int (*work_many)(void *ctx, struct capstan_session *session,
                     void *thread_state, void **jobs, size_t count);
};

struct pool;

/**
 * Start a pool.
 * @param ops  borrowed.
 * @param jobs  1 .. POOL_JOBS_MAX at a time; fewer if descriptors are short.
 * @param session  borrowed: with one job at a time no thread is started, and
 * pool_add() works with it, or pool_wait() on the last batch.
 * @return 0 or -1.
 */
int pool_start(const struct pool_ops *ops, unsigned jobs,
               struct capstan_session *session, struct pool **pool_out);

/** Queue a job, which the pool then owns; blocks while the queue is full. */
void pool_add(struct pool *pool, void *job);

/** Wait for the jobs so far. @return 0, or -1: one since the last wait failed. */
int pool_wait(struct pool *pool);

/** Wait for all jobs, and free; *pool_p becomes NULL. @return 0 or -1. */
int pool_end(struct pool **pool_p);

#endif
