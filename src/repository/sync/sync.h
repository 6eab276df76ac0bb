/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan sync: copies changed files between the cluster and a directory or S3.
 * A pass (pass.h) compares both listings with each other and with the records
 * of the last sync (record.h). --hosts runs parts of one on other hosts
 * (spread.c, helpers.h). --watch exports commits (repository/watch), and so does any sync to
 * a repository that has some. A sync from there takes the last one (stage_in.c).
 *
 * Units    bytes.
 * Threads  the caller's, and workers during a pass.
 * Failure  said on stderr and counted; the other files go on.
 */
#ifndef CAPSTAN_REPOSITORY_SYNC_SYNC_H
#define CAPSTAN_REPOSITORY_SYNC_SYNC_H

#include "console/json.h"

#include "base/thread.h"
#include "console/progress.h"
#include "transfer/fs/acls.h"
#include "repository/sync/inventory.h"
#include "repository/sync/patterns.h"
#include "transfer/trees/workers.h"

struct sync_options {
    struct tool_place place;
    const char *source, *destination; /* as typed */
    const char *hosts, *agent, *report;
    uint64_t jobs;
    uint64_t delete_max; /* UINT64_MAX: no limit */
    uint64_t interval_ms;
    uint64_t commit; /* to stage in; 0: the last */
    struct patterns patterns;
    unsigned share, shares; /* this host's part of --hosts; 0 shares: all */
    bool is_from_cluster;
    bool is_dry, is_json, is_deleting, is_verifying, is_anonymous, is_watching;
    bool is_following, is_updating, is_overwriting, may_miss;
    bool has_all_hosts, is_helper, shows_progress, is_on_demand;
    struct fs_s3_options s3;
};

#define SYNC_OPTIONS_INIT(jobs_)                                               \
    {.jobs = (jobs_),                                                          \
     .delete_max = UINT64_MAX,                                                 \
     .interval_ms = 2000,                                                      \
     .patterns.option.take = patterns_take}

/** Rows for an options table: what sync and import have in common. */
#define SYNC_SELECTION_OPTIONS(options)                                        \
    {0,           "include",                                                   \
     "PATTERN",   "include only the files that match",                         \
     OPTION_EACH, &(options)->patterns.option,                                 \
     0,           0},                                                          \
        {0,           "exclude",                                               \
         "PATTERN",   "neither copy nor delete the files that match",          \
         OPTION_EACH, &(options)->patterns.option,                             \
         0,           0},                                                      \
        {0,           "exclude-from",                                          \
         "FILE",      "exclude the patterns in FILE, one a line",              \
         OPTION_EACH, &(options)->patterns.option,                             \
         0,           0},                                                      \
        {0,           "files-from",                                            \
         "FILE",      "include only the paths in FILE, one a line",            \
         OPTION_EACH, &(options)->patterns.option,                             \
         0,           0},                                                      \
        OPT_SIZE(0, "max-delete", "N", &(options)->delete_max, 0, INT64_MAX,   \
                 "delete nothing if that would remove more than N files"),     \
        OPT_FLAG('L', "copy-links", &(options)->is_following,                  \
                 "follow symbolic links")

struct sync_counts {
    uint64_t copied, bytes, unchanged, deleted, skipped, failed;
    uint64_t conflicts;     /* among the failed */
    uint64_t outward_links; /* symbolic links that leave the source */
};

struct sync;

/* The arguments of acls_give() for a copy. */
struct sync_rights {
    struct rights rights;
    unsigned flags;
};

/* The operations with which `capstan import` makes absent files instead of
 * copies. Each takes a worker's session and its own `to`; on failure it prints
 * and counts the error, and returns -1. */
struct sync_importer {
    /** Decide on a file or link of the source: set its state, and count it
     *  unless that is ITEM_COPY. */
    int (*compare)(struct sync *sync, struct capstan_session *session,
                   struct fs *to, struct item *item);
    /** Make a file, link or directory; count a file or link.
     *  @param rights  those that a file must get; NULL: those of a new file. */
    int (*make)(struct sync *sync, struct capstan_session *session,
                struct fs *to, const struct item *item,
                const struct sync_rights *rights);
    /** Decide whether --delete may remove this file or empty directory.
     *  @return 1 (yes), 0 or -1. */
    int (*may_delete)(struct sync *sync, const struct item *there);
};

/* The state of --report and --progress. */
struct sync_report {
    FILE *file;
    struct sync_counts before; /* the counts when the pass began */
    uint64_t start_ns;
    uint64_t commit, commit_said; /* the last that stands, or was staged in */
    enum commit_kind kind;        /* of that commit */
    bool has_save;                /* one in this pass has more than appends */
    bool is_aside; /* the last cut was set aside, and not committed */
    char checkpoint[NAME_MAX +
                    1]; /* the name in the top that the last save filled */
    pthread_t ticker;
    struct thread_stop has_ended;
    bool has_ticker;
};

struct sync {
    struct sync_options options;
    const struct sync_importer *import; /* NULL: files are copied */
    struct watch_evictor *evictor;      /* of --watch --on-demand */
    uint64_t writer;                    /* of its commits */
    int64_t committed_ns; /* when the source's records last changed */
    struct capstan_session *session;
    struct fs *from, *to; /* a `from` that is set beforehand is borrowed */
    struct fs_options how;
    const char *only;  /* the source is this file of `from` */
    struct fs *parent; /* then `from`; owned */
    bool is_compared;  /* --verify: other hosts have verified */
    bool is_missing;   /* the source is missing, with --if-exists */
    uint64_t unread,
        unread_said;         /* parts of the source that cannot be listed */
    uint64_t failed_before;  /* failures before this pass */
    struct staging *staging; /* the source has commits */
    bool has_damage;         /* a file of its commit has a wrong checksum */
    bool has_commits;        /* the destination has, so no pass has run */
    bool is_committing;
    bool has_news;     /* the commit under way has more than appends */
    bool is_adopting;  /* it copies nothing, and a real one follows */
    bool is_watched;   /* --watch has passed its checks */
    bool is_looking;   /* more commits follow this one */
    bool is_of_run;    /* an export of `capstan run`, which has no options */
    bool has_objected; /* --delete was refused in the pass before */
    struct helpers *helpers; /* NULL: there are no other hosts */
    struct sync_report report;
    struct progress progress;
    pthread_mutex_t lock; /* over the rest */
    struct sync_counts counts;
    unsigned failures_in_a_row;
    unsigned passes_left; /* after this one, if it is overtaken */
    bool is_overtaken;    /* another sync has renamed a hidden directory */
    struct json json;
};

enum sync_event {
    SYNC_COPIED,
    SYNC_UNCHANGED,
    SYNC_DELETED,
    SYNC_SKIPPED,
    SYNC_FAILED,
    SYNC_CONFLICT
};

/** Count an entry; --dry-run prints it. Any thread. */
void sync_count(struct sync *sync, enum sync_event event,
                const struct fs_entry *entry);

/** Print a message about a file. Any thread. */
[[gnu::format(printf, 4, 5)]] void sync_tell(struct sync *sync,
                                             const struct fs *repo,
                                             const char *key,
                                             const char *format, ...);

/** Print and count the repository's error. Any thread. @return -1. */
int sync_fail(struct sync *sync, const struct fs *repo);

/** True after an interrupt, after so many failures in a row that the other files
 *  would fail too, or if the pass is overtaken. */
bool sync_is_stopped(struct sync *sync);

/** Open --report, and start the lines of --progress, or the signs of life of
 *  --share. @return 0 or -1; report_stop() follows in either case. */
int report_start(struct sync *sync);
void report_stop(struct sync *sync);

void report_begin_pass(struct sync *sync);

/** Append a line to --report. */
void report_end_pass(struct sync *sync, bool is_last, bool is_complete);

/** Note a commit that this sync has made. */
void report_commit(struct sync *sync, const struct commit *commit);

/** List the source. @return 0 or -1. */
int sync_list(struct sync *sync, struct inventory *source_out);

enum sync_extent {
    SYNC_CHECK,   /* make the top, and ask the guards */
    SYNC_OUTLINE, /* make the directories too */
    SYNC_ALL
};

/** Sync the ITEM_DUE items up to `extent`, and set their states.
 *  @return 0 or -1. */
int sync_pass(struct sync *sync, struct inventory *source,
              enum sync_extent extent);

/** List the source, and run a pass; again if that is overtaken. */
int sync_once(struct sync *sync, enum sync_extent extent);

/** True if --hosts leaves a file to the helpers, rather than to one share. */
bool sync_is_large(const struct sync *sync, const struct fs_entry *entry);

/** Run a pass in which the hosts of --hosts copy the files. @return 0 or -1. */
int sync_spread(struct sync *sync);

#endif
