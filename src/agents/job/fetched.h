/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the movers of `capstan run` have fetched, and their failures.
 *
 * Units    bytes and nanoseconds.
 * Threads  one.
 * Failure  a sample without an answer is left out; the next one includes it.
 */
#ifndef CAPSTAN_AGENTS_JOB_FETCHED_H
#define CAPSTAN_AGENTS_JOB_FETCHED_H

#include "agents/job/run.h"

struct fetched {
    const struct run *run;
    struct capstan_session *session;
    struct run_fetched *sums; /* one for each path */
    bool has_movers;
    uint64_t start_ns;
    struct fetched_path {
        struct capstan_tier_traffic last;
        uint64_t whole_ns; /* the last sample that lacked no mover */
    } paths[RUN_PATHS_MAX];
    char failure[CAPSTAN_FAILURE_MAX]; /* the last one printed */
};

/** Begin to count. A shared cluster's earlier counts and failures are left out. */
void fetched_init(struct fetched *fetched, const struct run *run,
                  struct capstan_session *session, struct run_fetched *sums);

/** Add to the sums, and print a new failure. */
void fetched_sample(struct fetched *fetched);

/** Take the last sample, once the program has ended. */
void fetched_finish(struct fetched *fetched);

#endif
