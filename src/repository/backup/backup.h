/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan backup`: copies the files of a running cluster to a repository, and
 * brings them back. (admin/save backs up the directories of stopped servers.)
 *
 *     scan.c        finds the names of the trees
 *     upload.c      copies the files that have changed
 *     manifest.c    knows the previous run, and writes this one
 *     create.c      leads these three
 *     restore.c, compare.c, verify.c, list.c, prune.c
 *     repository.c  runs and objects in the repository; order.c sorts the runs
 *     contents.c    checksums of the cluster's files
 *     reader.c      the entries and bytes of a run
 *
 * This header has what all share: options, counts, reports and the rate limit.
 *
 * Units    bytes.
 * Threads  any, except where a call says otherwise.
 * Failure  a problem with one name is reported and counted, and the work goes
 *          on. Any other is printed, and stops all threads.
 */
#ifndef CAPSTAN_REPOSITORY_BACKUP_BACKUP_H
#define CAPSTAN_REPOSITORY_BACKUP_BACKUP_H

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "transfer/fs/fs.h"
#include "console/json.h"
#include "console/progress.h"
#include "console/tool.h"

/* "20261228T070000.123456789Z-CLUSTER-TREES", the last two in 16 digits each */
#define RUN_TIME_LEN 26
#define RUN_NAME_LEN 60

struct backup_options {
    struct tool_place place;
    struct fs_options how;
    const char *repository;
    const char *manifest, *to; /* may be NULL */
    char **paths;              /* absolute, without ".", and sorted */
    size_t npaths;
    uint64_t jobs, rate, keep; /* rate 0: no limit */
    bool is_json, is_overwriting;
};

enum backup_count {
    BACKUP_DONE, /* names that were copied, restored, verified or found equal */
    BACKUP_BYTES,
    BACKUP_UNCHANGED,
    BACKUP_ABSENT, /* files that have only an origin */
    BACKUP_REPLACED,
    BACKUP_DIFFERENT,
    BACKUP_CHANGING,
    BACKUP_FAILED,
    BACKUP_RUNS_REMOVED,
    BACKUP_BYTES_REMOVED,
    BACKUP_COUNTS
};

struct backup {
    struct backup_options options;
    struct capstan_session *session; /* the main thread's; may be NULL */
    struct fs *repo;                 /* likewise */
    struct usage *usage;             /* during backup_prune() */
    char run[RUN_NAME_LEN + 1];      /* that was made or read, or "" */
    struct progress progress;
    _Atomic uint64_t counts[BACKUP_COUNTS];
    atomic_bool is_stopped;
    pthread_mutex_t lock; /* over the rest */
    struct json json;     /* inside the array of problems */
    uint64_t due_ns;      /* when the rate allows the bytes so far */
};

/* Run one command, on the main thread. The result is in `counts`. */
void backup_create(struct backup *backup);
void backup_restore(struct backup *backup);
void backup_compare(struct backup *backup);
void backup_verify(struct backup *backup);
void backup_list(struct backup *backup);

/** Remove old runs and their objects; after backup_create() only runs of the
 *  same cluster and trees. */
void backup_prune(struct backup *backup);

/** Print and count a problem with one name. */
[[gnu::format(printf, 4, 5)]] void backup_report(struct backup *backup,
                                                 enum backup_count kind,
                                                 const char *path,
                                                 const char *format, ...);

/** Report a failed call on a name. Stops the command if the cause concerns all
 *  names, as a silent server does. */
void backup_fail(struct backup *backup, struct capstan_session *session,
                 const char *path, int code);

/** Stop the command; only the first cause is printed. @return -ECANCELED. */
[[gnu::format(printf, 2, 3)]] int backup_stop(struct backup *backup,
                                              const char *format, ...);

/** Stop the command if `rc`, the result of a call on `repo`, is a failure.
 *  @return 0 or -ECANCELED. */
int backup_check(struct backup *backup, const struct fs *repo, int rc);

/** As backup_check(), for a failed allocation or spool write or read. */
int backup_check_local(struct backup *backup, int rc);

bool backup_is_stopped(const struct backup *backup);

/** Rate limit: sleep until this many more bytes may be transferred. */
void backup_pace(struct backup *backup, uint64_t bytes);

/** True if `path` is one of the trees, or lies below one. */
bool backup_is_below(const char *path, char *const *trees, size_t count);

#endif
