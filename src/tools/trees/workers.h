/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A thread pool ("crew") for jobs of one kind. Each thread has a session of its
 * own.
 *
 * Units    -
 * Threads  crew_add() by the one that started the crew.
 * Failure  said on stderr; crew_end() tells of any.
 */
#ifndef CAPSTAN_TOOLS_CREW_H
#define CAPSTAN_TOOLS_CREW_H

#include "tools/tool.h"

#define CREW_JOBS_MAX 64
#define CREW_ALONE UINT64_MAX

/* The callbacks that define a pool's jobs. */
struct crew_trade {
    const struct tool_place *place; /* of the sessions; NULL: none is needed */
    void *ctx;
    /** Create a thread's own state, its `kit`; NULL: none is needed.
     *  @return 0 or -1 (printed); unfit() follows in either case. */
    int (*fit)(void *ctx, struct capstan_session *session, void **kit_out);
    void (*unfit)(void *kit);
    /** Do a job, and free it. @return 0 or -1 (printed). */
    int (*work)(void *ctx, struct capstan_session *session, void *kit,
                void *job);
    /** Free a job that is not done: the command was interrupted, or the thread
     *  has no session. */
    void (*drop)(void *ctx, void *job);
    /** The bytes of a job, or CREW_ALONE. Jobs in a row that fit one batch
     *  (batch.h) go to work_many(). NULL: all go to work(). */
    uint64_t (*weigh)(void *ctx, const void *job);
    int (*work_many)(void *ctx, struct capstan_session *session, void *kit,
                     void **jobs, size_t count);
};

struct crew;

/**
 * Start a pool.
 * @param trade  borrowed.
 * @param jobs  1 .. CREW_JOBS_MAX at a time; fewer if descriptors are short.
 * @param session  borrowed: with one job at a time no thread is started, and
 * crew_add() works with it, or crew_wait() on the last batch.
 * @return 0 or -1.
 */
int crew_start(const struct crew_trade *trade, unsigned jobs,
               struct capstan_session *session, struct crew **crew_out);

/** Queue a job, which the pool then owns; blocks while the queue is full. */
void crew_add(struct crew *crew, void *job);

/** Wait for the jobs so far. @return 0, or -1: one since the last wait failed. */
int crew_wait(struct crew *crew);

/** Wait for all jobs, and free; *crew_p becomes NULL. @return 0 or -1. */
int crew_end(struct crew **crew_p);

#endif
