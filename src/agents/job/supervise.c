/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * As long as Slurm starts steps, `capstan down` ends the parts. Otherwise:
 *
 *  1. After SIGTERM, the part on the owner's host waits for the owner's end.
 *  2. It restarts killed exports, waits for the job's other steps, whose tasks
 *     may still be saving, and asks for the last pass.
 *  3. It sets the job's state to RELEASED or KEPT, and all parts follow that.
 *
 * Possible failure modes are: SIGKILL at any time, and the loss of the owner's
 * host. The data stay then, and the state tells later jobs whether they may go.
 */
#include "agents/job/supervise.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/deploy/etcd.h"
#include "admin/deploy/exports.h"
#include "admin/deploy/hosts.h"
#include "admin/deploy/slurm.h"
#include "agents/job/run.h"
#include "base/format.h"
#include "console/tool.h"

#define TICK_MS 200

static const int warnings[] = {SUPERVISE_WARNINGS};

static sigset_t awaited(void)
{
    sigset_t set;

    sigemptyset(&set);
    for (size_t i = 0; i < sizeof(warnings) / sizeof(*warnings); i++)
        sigaddset(&set, warnings[i]);
    return set;
}

/* Linux keeps a blocked signal pending, even if it is ignored. */
void supervise_shield(void)
{
    sigset_t set = awaited();

    sigprocmask(SIG_BLOCK, &set, NULL);
    for (size_t i = 0; i < sizeof(warnings) / sizeof(*warnings); i++)
        signal(warnings[i], SIG_IGN);
}

int supervise_command(const char *const *argv)
{
    const struct process process = {.program = "/proc/self/exe",
                                    .argv = argv,
                                    .in = PROCESS_NULL,
                                    .out = PROCESS_NULL,
                                    .is_detached = true};

    return process_run(&process) == 0 ? 0 : -1;
}

int supervise_finish_exports(const char *root, const struct job *job)
{
    job_exports_restart(root, job);
    return exports_finish(root, true) == 0 && job_exports_count(root) == 0 ? 0
                                                                           : -1;
}

static bool can_reach_hosts(const char *root)
{
    struct hosts hosts = {0};
    bool needs_steps = slurm_job() != 0 && hosts_read(root, &hosts) == 0 &&
                       hosts.agent[0] == '\0';
    uint32_t left_sec;

    hosts_destroy(&hosts);
    return !needs_steps || slurm_time_left(&left_sec) != 1;
}

int supervise_down(const char *root, const struct job *job, bool is_exported)
{
    const char *purge =
        is_exported && (job->flags & JOB_SCRATCH) ? "--purge" : NULL;
    int rc = 1;

    if (job->flags & JOB_GUEST) {
        if (is_exported)
            deploy_remove_rest(root);
        rc = 0;
    } else if (can_reach_hosts(root)) {
        rc = supervise_command(
            PROCESS_WORDS("capstan", "down", "--root", root, purge));
    }
    job_set_state(root, job, is_exported ? JOB_RELEASED : JOB_KEPT);
    return rc;
}

int supervise_keep_cache(const char *root, const struct job *job, uint64_t key)
{
    return can_reach_hosts(root) && supervise_command(PROCESS_WORDS(
                                        "capstan", "down", "--root", root)) == 0
               ? job_root_leave_cache(root, job, key)
               : -1;
}

/* The job's end on the host of its owner, which is gone. */
static enum job_state lead(const char *root, const struct job *job)
{
    enum job_state state = job_get_state(root, job);

    if (state == JOB_KEPT)
        return state;
    state = JOB_RELEASED;
    if (job_exports_count(root) != 0) {
        do {
            sleep(1); /* Slurm is killing what the script has left */
            job_exports_restart(root, job);
        } while (slurm_has_programs());
        if (supervise_finish_exports(root, job) != 0 ||
            run_strays_hold(root, job))
            state = JOB_KEPT;
    }
    job_set_state(root, job, state);
    return state;
}

/* Nodes that are containers of one machine share its boot id. Only the root in
 * which `up` has run has the lock file, and knows of the exports. */
static enum job_state state_after_term(const char *root, const struct job *job)
{
    if (!job_is_led_here(job) || access(FORMATTED("%s/lock", root), F_OK) != 0)
        return job_get_state(root, job);
    return job_has_owner(job) ? JOB_RUNNING : lead(root, job);
}

static bool has_children(void)
{
    pid_t pid;

    while ((pid = waitpid(-1, NULL, WNOHANG)) > 0)
        continue;
    return pid == 0;
}

/* What a part knows of its job. */
struct supervisor {
    const char *root;
    unsigned member;
    struct job job;
    enum job_state state;
    bool is_ours;   /* the root is of this attempt of this job */
    bool is_ending; /* SIGTERM has come */
    bool may_lose_etcd;
};

/* Assert what holds after each tick. */
static void assert_invariants(const struct supervisor *part)
{
    /* No other warning ends a part. */
    assert(part->is_ending || part->state == JOB_RUNNING);
    /* A part never deletes the data of another job or attempt. */
    assert(part->is_ours || part->state != JOB_RELEASED);
    /* It restarts only the etcd that it has started. */
    assert(!part->may_lose_etcd || part->member != 0);
}

/* @param number  the warning that has come, or -1. */
static void take_tick(struct supervisor *part, int number, bool has_lost_etcd)
{
    const struct job *job = &part->job;

    if (has_lost_etcd)
        deploy_etcd_start(part->root, part->member);
    part->may_lose_etcd =
        part->member != 0 &&
        (number > 0 || (part->may_lose_etcd && !has_lost_etcd));
    if (number > 0 && part->is_ours && (job->flags & JOB_RUN) &&
        job_has_owner(job))
        sigqueue(job->pid, SUPERVISE_RELAY,
                 (union sigval){.sival_int = number});
    part->is_ending |= number == SIGTERM;
    if (part->is_ending)
        part->state =
            part->is_ours ? state_after_term(part->root, job) : JOB_KEPT;
}

enum supervise_end supervise_part(const char *root, unsigned member)
{
    const struct timespec tick = {.tv_nsec = TICK_MS * 1000000};
    struct supervisor part = {
        .root = root, .member = member, .state = JOB_RUNNING};
    sigset_t set = awaited();

    part.is_ours = job_read(root, &part.job) && job_is_ours(&part.job);
    while (part.state != JOB_KEPT && part.state != JOB_RELEASED) {
        int number = sigtimedwait(&set, NULL, &tick);
        /* etcd cannot be made to ignore signals. `down` stops it after the servers. */
        bool has_lost_etcd =
            part.may_lose_etcd && !deploy_etcd_runs(root, member);

        if (!has_children())
            return SUPERVISE_GONE;
        take_tick(&part, number, has_lost_etcd);
        assert_invariants(&part);
    }
    return part.state == JOB_RELEASED && (part.job.flags & JOB_SCRATCH)
               ? SUPERVISE_PURGE
               : SUPERVISE_STOP;
}

static void wait_for_end_of_input(void)
{
    char byte;
    ssize_t len;

    while ((len = read(STDIN_FILENO, &byte, 1)) > 0 ||
           (len < 0 && errno == EINTR))
        continue;
}

int supervise_guard(const char *root)
{
    struct job job;
    bool is_exported;

    supervise_shield();
    wait_for_end_of_input();
    if (!job_read(root, &job))
        return 0;
    is_exported = supervise_finish_exports(root, &job) == 0 &&
                  !run_strays_hold(root, &job);
    if (!is_exported)
        job_warn_of_kept(job.state_file);
    return supervise_down(root, &job, is_exported) == 0 ? 0 : -1;
}
