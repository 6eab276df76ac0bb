/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan run`: a program with a cluster of its own, or as the guest of a
 * shared one. It calls the commands up, sync, import, mount and down, and owns
 * their order.
 *
 * Units    bytes, seconds.
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_AGENTS_JOB_RUN_H
#define CAPSTAN_AGENTS_JOB_RUN_H

#include <capstan/tier.h>

#include "admin/deploy/job.h"
#include "agents/job/program.h"
#include "agents/job/view_node.h"
#include "base/process.h"
#include "repository/sync/patterns.h"

#define RUN_PATHS_MAX 64
#define RUN_UP_WORDS_MAX 64
#define RUN_PATTERNS_MAX 256 /* options, of one path */
#define RUN_NAMES_MAX 5      /* of discarded or stray files, in the report */
#define RUN_SAVED                                                              \
    "saved-" /* before a root's name: where a rescue puts strays */
#define RUN_WARN_AUTO UINT64_MAX
#define RUN_NOT_EXPORTED 75 /* EX_TEMPFAIL */
#define RUN_FAILED 125      /* as env(1) and timeout(1) have it */

/* The sum of the lines of a `sync --report`. */
struct run_traffic {
    uint64_t files;
    uint64_t bytes;
    double seconds;
    double longest_sec; /* of one pass */
    uint64_t commit;    /* the last that stands; 0: none */
    uint64_t saves;     /* commits with more than appends */
    uint64_t aside;     /* 1: the last cut was set aside */
    char kind[16];      /* of that commit, as `capstan commits` says */
    char
        checkpoint[PATH_MAX]; /* the name that the last save filled; "": none */
};

/* An --in, --import or --out. */
struct run_path {
    char repository[PATH_MAX];
    char inside[PATH_MAX]; /* with "capstan:" */
    const char *typed;     /* DIR, if it keeps its own path; else NULL */
    bool is_output, is_import;
    char origin[CAPSTAN_REPOSITORY_MAX]; /* its name among movers, or "" */
    struct patterns patterns;
    const char *pattern_words[RUN_PATTERNS_MAX]; /* the same, as options */
    unsigned npattern_words;
    struct run_traffic in, out;
};

/* A forked part of `capstan run`. */
struct run_child {
    pid_t pid; /* 0: none */
    int fd;    /* a socket to it */
};

/* Files that lie in no --out. */
struct run_files {
    uint64_t files, bytes;
    bool is_partial; /* there may be more */
    char names[RUN_NAMES_MAX][PATH_MAX];
};

/* What movers have taken from a path's repository. */
struct run_fetched {
    uint64_t bytes;      /* with repeats */
    uint64_t waited_ns;  /* by reads, on the node that has waited longest */
    int64_t local_bytes; /* read from node caches, less their filling */
    uint64_t files;      /* whole ones of an import; only for --json */
    int64_t last_ns;     /* from the program's start to the last of those */
};

/* What the job's own servers, and its movers, have done. */
struct run_served {
    uint64_t sent_bytes; /* to all readers, the exports too */
    uint64_t restarts;
    bool is_lost; /* one dies again and again */
    struct run_fetched fetched[RUN_PATHS_MAX];
};

/* The steps of run.c. */
enum run_step {
    RUN_PREPARING, /* 1 to 3 */
    RUN_ATTENDING,
    RUN_EXPORTING,
    RUN_PURGING, /* 6, or else: */
    RUN_KEEPING,
    RUN_REQUEUEING
};

struct run {
    /* The options. */
    const char *const *options; /* as typed; the program's words follow */
    const char *scratch;
    const char *mount;
    struct run_path paths[RUN_PATHS_MAX];
    unsigned npaths;
    const char *up_words[RUN_UP_WORDS_MAX];
    unsigned nup_words;
    const char *hosts; /* NULL: as `up` chooses; for a guest, this machine */
    const char *agent;
    unsigned copies;        /* 0: not given */
    char cluster[PATH_MAX]; /* the file of a shared cluster, or "" */
    uint64_t attempts;      /* in a row without a commit; 0: any number */
    bool is_anonymous;
    bool copies_links; /* also below an import that keeps its path */
    bool is_deleting;
    bool is_requeueing;
    bool keeps_cache;
    bool is_json;
    uint64_t warn_sec; /* before the time limit; 0: never */
    int warn_signal;
    struct program program;

    enum run_step step;
    char root[PATH_MAX];
    char view[PATH_MAX]; /* VIEW of view/view.h, if the job has one */
    struct job job;
    pid_t guard; /* supervise_guard(), or 0 */
    int guard_fd;
    char mount_point[PATH_MAX];
    struct run_child services, prefetch, monitor;
    struct run_served served;
    bool has_served;   /* the monitor has answered */
    unsigned fetchers; /* nodes that have movers */
    int64_t start_ns;  /* wall time after staging */
    uint64_t program_ms;
    uint64_t staging_ms, export_ms; /* waits for the repositories */
    bool has_rescued;               /* the last attempt's results */
    bool is_warm;                   /* its cluster is an earlier job's */
    bool is_exported;
    struct run_files discarded, strays;
};

static inline bool run_is_guest(const struct run *run)
{
    return *run->cluster != '\0';
}

static inline bool run_has_imports(const struct run *run)
{
    for (unsigned i = 0; i < run->npaths; i++)
        if (run->paths[i].is_import)
            return true;
    return false;
}

static inline bool run_has_outputs(const struct run *run)
{
    for (unsigned i = 0; i < run->npaths; i++)
        if (run->paths[i].is_output)
            return true;
    return false;
}

/** True if a search has found files, or may have missed some. */
static inline bool run_has_files(const struct run_files *found)
{
    return found->files > 0 || found->is_partial;
}

/** Run the whole job. @return the exit status. */
int run_job(struct run *run);

/** True if the program and the mounts mark open files, for the cuts of an --out. */
bool run_announces(const struct run *run);

/** Finish the exports of a job that has ended, and save its strays.
 *  @return the exit status. */
int run_rescue(const char *root);

/* --- child.c --- */

/** A child's work. @param fd  its socket. @return 0 or -1. */
typedef int run_child_fn(const struct run *run, int fd);

/** Fork. @return 0 or -1. */
int run_child_start(const struct run *run, run_child_fn *work,
                    struct run_child *child_out);

/** Wait for a child's answer. A new signal kills it. @return 0 or -1. */
int run_child_read(struct run_child *child, void *answer, size_t size);

/** End the child's input, and wait for its end. */
void run_child_end(struct run_child *child);

/** All three, for a child that only answers. @return 0 or -1. */
int run_child_ask(const struct run *run, run_child_fn *work, void *answer,
                  size_t size);

/** In a child: send the answer. @return 0 or -1. */
int run_child_answer(int fd, const void *answer, size_t size);

/** In a child: wait so long. @return false: its input has ended. */
bool run_child_rests(int fd, int ms);

/** In a child: open a session. @param session_out  NULL after a failure.
 *  @return 0 or -1. */
int run_session_open(const struct run *run,
                     struct capstan_session **session_out);

/** Run a command of ours. A signal to this process interrupts it.
 *  @return 0 or -1. */
int run_command(const char *const *argv);

/* --- environment.c --- */

/** Set the variables that the program needs. @return 0 or -1. */
int run_environment_set(const struct run *run);

/* --- own_paths.c --- */

struct hosts;

/** True if directories are to show the cluster at their own paths. */
bool run_has_view(const struct run *run);

/** Refuse the job if it needs a view, and this host can have none.
 *  @return 0 or -1. */
int run_view_check(const struct run *run);

/** Say what a host lacks, and print a command that works there. */
void run_view_refuse(const struct run *run, const char *host,
                     enum view_lack lack);

/** The end of the line that starts a node's services.
 *  @return a text that the caller frees, or NULL. */
char *run_view_options(const struct run *run, const struct hosts *hosts);

/** Have the program start in the view. @return 0 or -1. */
int run_view_prepare(struct run *run);

/** Print the view's part of the report. @return false: a process has missed it. */
bool run_view_report(const struct run *run);

/* --- stage.c --- */

/** Bring the outputs in, and start their watchers. @return 0 or -1. */
int run_stage_outputs(struct run *run);

/** Bring the other paths in. @return 0 or -1. */
int run_stage_inputs(struct run *run);

/** Note in a shared cluster that the directories of the --outs have all results. */
void run_stage_mark_exported(const struct run *run);

/* --- warm.c --- */

/** What a job and a cache must have in common: release, hosts and the cluster's options. */
uint64_t run_cache_key(const struct run *run);

/** Set the names of the last job aside. @return 0 or -1. */
int run_cache_open(const struct run *run);

/** Give a staged path the bytes that a warm cluster has. @return 0 or -1. */
int run_cache_reuse(const struct run *run, const struct run_path *path);

/** Remove the rest of the last job's files. @return 0 or -1. */
int run_cache_close(const struct run *run);

/* --- services_start.c --- */

/** Start the mounts and movers of all nodes. @return 0 or -1. */
int run_services_start(struct run *run);

/** End a guest's services, and wait for them.
 *  @param is_down  the job's own servers have stopped: wait for theirs. */
void run_services_end(struct run *run, bool is_down);

/* --- prefetch.c --- */

/** Queue the imports' files, until all have arrived or the input ends. */
run_child_fn run_prefetch;

/* --- monitor.c --- */

/** Answer with one byte, and follow the servers and movers. Answer with a struct
 *  run_served when the input ends, or when a server is lost. */
run_child_fn run_monitor;

/** End that child, and take its answer. */
void run_monitor_end(struct run *run);

/* --- discarded.c --- */

struct json;

/** Answer with a struct run_files. */
run_child_fn run_discarded_find;

void run_files_add(struct run_files *found, const char *path, uint64_t size);

/** Print a line with the files, if there are any. @param fate  begins it. */
void run_files_print(const struct run_files *found, const char *fate);
void run_files_json(const struct run_files *found, const char *key,
                    struct json *json);

/* --- strays.c --- */

/** Record where the program may leave files, if the job has such a limit.
 *  @return 0 or -1. */
int run_strays_prepare(const struct run *run);

/** Answer with a struct run_files of the files that lie elsewhere. */
run_child_fn run_strays_find;

/** Keep the cluster of a job that has lost its `capstan run`, if it has such files.
 *  @return true if it is kept. */
bool run_strays_hold(const char *root, const struct job *job);

/** Start a rescue's movers, and copy those files to a private directory in the working one.
 *  @return 0, also if there are none; or -1. */
int run_strays_save(const char *root);

/* --- requeue.c --- */

/** Requeue the job if the options ask for that, and it gets further.
 *  @param number  the signal that has ended this attempt, or 0. */
void run_requeue(const struct run *run, int number);

/* --- places.c --- */

/** True if a path is `top`, or lies below it. Both are taken as text. */
bool run_is_within(const char *path, const char *top);

/** Spell a directory as the cluster has it if its links are not followed.
 *  @param inside_out  PATH_MAX bytes. @return 0 or -1. */
int run_spell_inside(const char *directory, char *inside_out);

/** Give each directory that keeps its own path a repository and a path in the cluster.
 *  @return 0 or -1. */
int run_place_own_paths(struct run *run);

/** Set the `origin` of an --out, whose directory may be yet to come. @return 0 or -1. */
int run_name_output(struct run_path *path);

/** Refuse an --out that holds another path. Refuse a mount, scratch directory or
 *  repository that would hide or hold another one. @return 0 or -1. */
int run_check_places(const struct run *run);

/** Warn if Slurm deletes the scratch directory with the job. */
void run_warn_of_scratch(const struct run *run);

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
