/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Records which job a root belongs to, and whether its data may be deleted.
 *
 *     ROOT/job.mark       on each host: struct job
 *     ROOT/job.shared     this host has seen the state file
 *     ROOT/job.cache      the stopped cluster may serve a job with this key
 *     ROOT/job.export-*   the command of an unfinished `sync --watch`
 *     ROOT/job.paths      where the program of `capstan run` may leave files
 *     ROOT/job.report-*   what each `sync` of `capstan run` has moved
 *     ~/.capstan/job-ID.*.state   enum job_state, and the command for a rescue
 *
 * A job's owner is `capstan run`, or else the batch script. The state file lies
 * in the home directory, since Slurm starts no step in a job that is ending,
 * and later jobs run on other hosts. A host that cannot see it deletes nothing
 * by itself.
 *
 * Units    -
 * Threads  one.
 * Failure  -1, after a message.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_JOB_H
#define CAPSTAN_ADMIN_DEPLOY_JOB_H

#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/types.h>

#define JOB_MARK "job.mark"
#define JOB_SHARED "job.shared"
#define JOB_CACHE "job.cache"
#define JOB_EXPORT "job.export-"
#define JOB_PATHS "job.paths"
#define JOB_REPORT "job.report-"

enum job_flag {
    JOB_SCRATCH = 1, /* the data go with the job, once they are exported */
    JOB_CREATOR = 2, /* the job has made the cluster */
    JOB_RUN = 4,     /* the owner is `capstan run` */
    /* The cluster is not the job's. The root has no servers, and its cluster
     * file is a symbolic link. */
    JOB_GUEST = 8
};

struct job {
    uint32_t number; /* Slurm's, or 0 */
    uint32_t attempt;
    unsigned flags;
    uint64_t machine; /* the owner's: base/machine.h */
    pid_t pid;
    uint64_t start_ticks;      /* of that process, since pids are reused */
    char state_file[PATH_MAX]; /* "": none */
};

enum job_state {
    JOB_RUNNING,   /* and no export is unfinished */
    JOB_EXPORTING, /* the data must stay, also if the job is killed */
    JOB_KEPT,      /* servers are to stop, and the data stay */
    JOB_RELEASED,  /* servers are to stop, and scratch goes; no state file */
    JOB_UNKNOWN
};

/* --- job.c --- */

/** Read a root's mark. @return false: it has none. */
bool job_read(const char *root, struct job *job_out);

/** Close a root to other users if its mark says that it is a job's scratch. */
int job_protect_root(const char *root);

/** Mark a root as this job's. A former mark's state file is kept. */
int job_mark(const char *root, unsigned flags, struct job *job_out);

/** True if this process belongs to that attempt of that job. */
bool job_is_ours(const struct job *job);

/** True if the owner was started on this host, since its last boot. */
bool job_is_led_here(const struct job *job);

/** True if the owner runs on this host. */
bool job_has_owner(const struct job *job);

enum job_state job_get_state(const char *root, const struct job *job);
int job_set_state(const char *root, const struct job *job,
                  enum job_state state);

/** Print the command that exports the data of a job that has ended. */
void job_print_rescue(const char *root, FILE *out);

/** Warn of data that this state file keeps. */
void job_warn_of_kept(const char *state_file);

/* --- job_roots.c --- */

/** Make and mark a new root for `capstan run`, in a scratch directory.
 *  @param cluster  the file of a cluster whose guest the job is, or NULL.
 *  @param root_out  PATH_MAX bytes. */
int job_root_create(const char *scratch, const char *cluster, char *root_out,
                    struct job *job_out);

/** Leave a root, whose job has ended in order, to a later job. It is released all the
 *  same, so a job that does not take it deletes it. */
int job_root_leave_cache(const char *root, const struct job *job, uint64_t key);

/** Mark such a root of this user as this job's. @param root_out  PATH_MAX bytes. */
bool job_root_take_cache(const char *scratch, uint64_t key, char *root_out,
                         struct job *job_out);

/** Keep sweeps and other jobs off a root, until the descriptor is closed.
 *  @return -1 if it is missing. */
int job_root_hold(const char *root);

/** Find a root in which this job's last attempt has left exports unfinished, on
 *  nodes that this attempt has. @param root_out  PATH_MAX bytes. */
bool job_root_find_unexported(const char *scratch, char *root_out);

/** Before `up` makes a root in a Slurm job: clear an earlier attempt's root or
 *  set it aside, unless this attempt can go on with it.
 *  @param may_continue  false: the cluster is a new one in any case. */
int job_root_prepare(const char *root, bool may_continue);

/** Mark a locked root for `up` in a Slurm job. Fails for a root that another
 *  job has made, while that job runs.
 *  @param is_scratch  the root has the job's default name. */
int job_root_claim(const char *root, bool is_scratch);

/** Refuse a job's purge of a cluster that is not the job's own. */
int job_root_check_purge(const char *root);

typedef void job_visit_fn(const char *path, const void *ctx);

/** Visit the scratch roots in this root's directory, also those of other users. */
void job_roots_visit(const char *root, job_visit_fn *visit, const void *ctx);

/** Delete the scratch roots beside this one whose jobs have ended without an
 *  unfinished export. */
void job_roots_sweep(const char *root);

/* --- job_exports.c --- */

/** Record this process's command as an export, if the root is a job's.
 *  @param note_out  PATH_MAX bytes, for job_export_end(); "" if it is not. */
int job_export_begin(const char *root, char *note_out);

/** Record that the export is complete. */
void job_export_end(const char *note);

/** Keep the data as for an unfinished export, until a rescue restarts the exports. */
int job_export_hold(const char *root, const struct job *job);

/** The number of unfinished exports, also of earlier jobs; or -1. */
int job_exports_count(const char *root);

/** Set the state to EXPORTING if there are any, and else to RUNNING. */
int job_update_state(const char *root, const struct job *job);

/** Start those of the job's exports again whose process is gone.
 *  @param job  NULL: a rescue, of any job's. The repository may have moved on
 *              meanwhile, so nothing is deleted there, and newer files stay. */
int job_exports_restart(const char *root, const struct job *job);

#endif
