/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps a job's servers alive through Slurm's signals, and ends the job's
 * cluster in order if its owner (admin/deploy/job.h) is killed.
 *
 * Slurm sends warnings, and SIGTERM at a preemption, to every step but the
 * batch script. At the job's end it sends SIGTERM to all, and SIGKILL after
 * KillWait. So SIGTERM does not tell a part that its servers are not needed.
 *
 * Units    -
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_AGENTS_JOB_SUPERVISE_H
#define CAPSTAN_AGENTS_JOB_SUPERVISE_H

#include <signal.h>

#include "admin/deploy/job.h"

/* The signals that serve as warnings, for an initializer. */
#define SUPERVISE_WARNINGS                                                     \
    SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGALRM, SIGXCPU, SIGURG

/* Tells `capstan run` of a signal to the job's steps, which is its value. */
#define SUPERVISE_RELAY SIGRTMIN

enum supervise_end {
    SUPERVISE_GONE, /* all children have ended */
    SUPERVISE_STOP, /* stop the servers */
    SUPERVISE_PURGE /* and delete their data */
};

/** Hold warnings back for supervise_part(). Children will ignore them. */
void supervise_shield(void);

/** Keep a Slurm step alive as long as its servers are needed.
 *  @param member  of etcd, which this process has started; or 0. */
enum supervise_end supervise_part(const char *root, unsigned member);

/** Wait for the end of standard input, which `capstan run` and its program hold
 *  open. Then finish the exports, and end the cluster. @return 0 or -1. */
int supervise_guard(const char *root);

/** Have all of the job's exports make their last pass, also killed ones.
 *  @param job  as for job_exports_restart(). @return 0 or -1. */
int supervise_finish_exports(const char *root, const struct job *job);

/** Stop the cluster, and purge it if it is exported scratch. A guest only
 *  leaves it.
 *  @return 0; 1: the parts will do that once this process has ended; -1. */
int supervise_down(const char *root, const struct job *job, bool is_exported);

/** Stop an exported cluster, and leave it for job_root_take_cache().
 *  @return 0, or -1: supervise_down() must follow. */
int supervise_keep_cache(const char *root, const struct job *job, uint64_t key);

/** Run `capstan ARGV[1]...` without output, out of the terminal's reach.
 *  @return 0 or -1. */
int supervise_command(const char *const *argv);

#endif
