/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan run`: a program with a cluster of its own. It calls the commands
 * up, sync, mount and down, and owns only their order.
 *
 * Units    bytes, seconds.
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_AGENTS_JOB_RUN_H
#define CAPSTAN_AGENTS_JOB_RUN_H

#include "admin/deploy/job.h"
#include "agents/job/program.h"

#define RUN_PATHS_MAX 64
#define RUN_UP_WORDS_MAX 64
#define RUN_WARN_AUTO UINT64_MAX
#define RUN_NOT_EXPORTED 75 /* EX_TEMPFAIL */
#define RUN_FAILED 125      /* as env(1) and timeout(1) have it */

/* The sum of the lines of a `sync --report`. */
struct run_traffic {
    uint64_t files;
    uint64_t bytes;
    double seconds;
    double longest_sec;        /* of one pass */
    char checkpoint[PATH_MAX]; /* the newest whole one; "": none */
};

/* An --in or an --out. */
struct run_path {
    char repository[PATH_MAX];
    char inside[PATH_MAX]; /* with "capstan:" */
    bool is_output;
    struct run_traffic in, out;
};

struct run {
    /* The options. */
    const char *scratch;
    const char *mount;
    struct run_path paths[RUN_PATHS_MAX];
    unsigned npaths;
    const char *up_words[RUN_UP_WORDS_MAX];
    unsigned nup_words;
    bool has_agent;
    bool is_deleting;
    bool is_requeueing;
    bool is_json;
    uint64_t warn_sec; /* before the time limit; 0: never */
    int warn_signal;
    struct program program;

    char root[PATH_MAX];
    struct job job;
    pid_t guard; /* supervise_guard(), or 0 */
    int guard_fd;
    struct agent *mounts;
    unsigned nmounts;
    bool is_exported;
};

/** Run the whole job. @return the exit status. */
int run_job(struct run *run);

/** Finish the exports of a job that has ended. @return the exit status. */
int run_rescue(const char *root);

/* --- places.c --- */

/** True if a path is `top`, or lies below it. Both are taken as text. */
bool run_is_within(const char *path, const char *top);

/** Refuse a mount, scratch directory or repository that would hide or hold
 *  another one. @return 0 or -1. */
int run_check_places(const struct run *run);

/* --- report.c --- */

/** Name the file for a `sync --report`. @param file_out  PATH_MAX bytes. */
void run_report_file(const struct run *run, unsigned index, bool is_export,
                     char *file_out);

/** Read the traffic of all paths from those files. */
void run_report_read(struct run *run);

void run_report_print(const struct run *run);

/* --- report_lines.c --- */

/** Add up the whole lines of such a file. A missing one is empty. */
void run_traffic_read(const char *file, struct run_traffic *traffic_out);

#endif
