/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The mover: a daemon for one user and one repository. Its threads bring readers
 * the bytes of absent files (pieces.c), and fetch whole files (mover.c); the first
 * thread evicts files (eviction.c).
 *
 * Units    bytes, seconds.
 * Threads  each has a session of its own.
 * Failure  a fetch that fails is logged on stderr, and its readers get the
 *          text. While servers do not answer, the mover goes on trying.
 */
#ifndef CAPSTAN_AGENTS_MOVER_MOVER_H
#define CAPSTAN_AGENTS_MOVER_MOVER_H

#include "console/options.h"
#include "repository/tier/origin.h"

/* 0 and NULL: not given. */
struct mover_options {
    struct tool_place place;
    char repository[CAPSTAN_REPOSITORY_MAX];
    const char *pid_file, *archive;
    uint64_t jobs, high, low, space;
    uint64_t release_after, archive_after, keep_unread;
    struct fs_options how;
    /* It is one of a job's, whose prefetches are guesses. They give way to
     * readers on the link, and to readers and writers in the cluster. */
    bool is_of_job;
    void (*on_ready)(void); /* called once, when the servers know it */
};

/** Rows for an options table; `capstan import` has them too. */
#define MOVER_OPTIONS(o)                                                       \
    OPT_FLAG(0, "anonymous", &(o)->how.is_anonymous,                           \
             "use no credentials, for a public bucket"),                       \
        OPT_SIZE(0, "space", "SIZE", &(o)->space, 1, UINT64_MAX / 4,           \
                 "capacity for files that can be released (the free "          \
                 "space)"),                                                    \
        OPT_SIZE(0, "high", "PERCENT", &(o)->high, 1, 100,                     \
                 "high watermark: stop filling (100)"),                        \
        OPT_SIZE(0, "low", "PERCENT", &(o)->low, 1, 100,                       \
                 "low watermark: stop releasing files (as --high)"),           \
        OPT_AGE(0, "release-after", &(o)->release_after, 1,                    \
                "release files that were not read for AGE"),                   \
        OPT_AGE(0, "keep-unread", &(o)->keep_unread, 1,                        \
                "keep files that lie unread for AGE (1d)")

/** The options with which a mover opens a repository; they limit the wait for a
 *  silent one, since readers wait too. */
struct fs_options mover_repo_options(const struct mover_options *options,
                                     fs_stopped_fn *is_stopped);

/** Check the options. @return OPTIONS_RUN or TOOL_USAGE (printed). */
int mover_options_check(const struct mover_options *options);

/** Fetch and evict until a signal comes.
 *  @return 0, or -1: it could not begin. */
int mover_run(const struct mover_options *options);

/** Print a line with the time on stderr. */
[[gnu::format(printf, 1, 2)]] void mover_log(const char *format, ...);

#endif
