/* SPDX-License-Identifier: BSD-3-Clause */
/*
 *  1. Rescue what the last attempt has left on these nodes.
 *  2. Make a root of this attempt's own, and start the servers. A guest of a
 *     shared cluster has a root too, for its exports. With --keep-cache, the root may
 *     be an earlier job's (warm.c).
 *  3. Start the mounts, movers and views, and bring the paths in (stage.c).
 *  4. Run the program, prefetch behind it, and warn it in time for Slurm's limit.
 *  5. Wait for the watchers' last pass, look for strays (strays.c), and report.
 *  6. Stop the servers. Purge them, and requeue, only if all is exported.
 *
 * Possible failure modes are: a failure or signal before step 4, when nothing
 * can be lost; a watcher or server that is killed, and is started again; a server
 * that dies again and again, which ends the program; and the death of this
 * process, after which supervise.h does steps 5 and 6.
 */
#include "agents/job/run.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/deploy/hosts.h"
#include "admin/deploy/slurm.h"
#include "agents/job/supervise.h"
#include "base/clock.h"
#include "base/env.h"
#include "base/shell.h"
#include "console/tool.h"

#define SELF "/proc/self/exe"
#define REVIEW_NS (60 * NS_PER_SEC) /* of the time limit */
#define RESTART_NS (2 * NS_PER_SEC) /* between searches for killed watchers */
#define KILL_NS (10 * NS_PER_SEC)   /* after SIGTERM, if a server is lost */
#define SAVE_SEC 60                 /* for the program's last save */
#define EXPORTS_AHEAD 3             /* one under way, the last, and a reserve */

/* Go to the next step, and assert the invariants. */
static void enter(struct run *run, enum run_step step)
{
    static const unsigned successors[] = {
        [RUN_PREPARING] = 1 << RUN_ATTENDING | 1 << RUN_PURGING,
        [RUN_ATTENDING] = 1 << RUN_EXPORTING,
        [RUN_EXPORTING] = 1 << RUN_PURGING | 1 << RUN_KEEPING,
        [RUN_PURGING] = 1 << RUN_REQUEUEING,
        [RUN_KEEPING] = 0,
        [RUN_REQUEUEING] = 0};

    assert(successors[run->step] >> step & 1);
    /* Data go only if they are exported, or if no program has written any. */
    assert(step != RUN_PURGING || run->step == RUN_PREPARING ||
           run->is_exported);
    /* The program lives within one step, so the last pass follows its end. */
    assert(run->program.pid == 0 && run->program.witness <= 0);
    assert(!run->is_exported || run->step >= RUN_EXPORTING);
    /* No prefetch or monitor outlives the servers. */
    assert(step <= RUN_EXPORTING ||
           (run->prefetch.pid == 0 && run->monitor.pid == 0));
    run->step = step;
}

static uint64_t ms_since(uint64_t start_ns)
{
    return (tool_now_ns() - start_ns) / NS_PER_MS;
}

/*
 * Before the program.
 */

static void rescue_last_attempt(struct run *run)
{
    char root[PATH_MAX];

    if (!job_root_find_unexported(run->scratch, root))
        return;
    tool_error(root, "the last attempt has left results here; exporting them");
    run->has_rescued =
        run_command(PROCESS_WORDS("capstan", "run", "--rescue", root)) == 0;
}

/* In Slurm's steps, the parts do the guard's work. */
static int start_guard(struct run *run)
{
    struct process guard = {.program = SELF,
                            .argv = PROCESS_WORDS("capstan", "part", "--guard",
                                                  "--root", run->root),
                            .out = PROCESS_NULL,
                            .directory = "/",
                            .is_detached = true};
    char srun[PATH_MAX];
    int ends[2];

    if (slurm_job() != 0 && run->agent == NULL && !run_is_guest(run) &&
        deploy_search_path("srun", srun))
        return 0;
    if (pipe2(ends, O_CLOEXEC) != 0)
        return tool_fail("run", "%m");
    guard.in = ends[0];
    run->guard = process_start(&guard);
    run->guard_fd = ends[1];
    close(ends[0]);
    return run->guard > 0 ? 0 : tool_fail("run", "%s", strerror(-run->guard));
}

static int start_cluster(const struct run *run)
{
    const char *words[RUN_UP_WORDS_MAX + 6] = {"capstan", "up", "--wait=120",
                                               "--root", run->root};

    memcpy(&words[5], run->up_words, run->nup_words * sizeof(*words));
    return run_is_guest(run) ? 0 : run_command(words);
}

static void stop_guard(struct run *run)
{
    if (run->guard > 0 && waitpid(run->guard, NULL, WNOHANG) == 0) {
        kill(run->guard, SIGKILL);
        waitpid(run->guard, NULL, 0);
    }
}

/* Start the cluster that an earlier job has left. @return false: there is none any more. */
static bool start_cache(struct run *run)
{
    if (!run->keeps_cache ||
        !job_root_take_cache(run->scratch, run_cache_key(run), run->root,
                             &run->job))
        return false;
    if (start_guard(run) == 0 && start_cluster(run) == 0 &&
        run_cache_open(run) == 0)
        return true;
    tool_error(run->root,
               "this cache cannot be used, so the job starts without it");
    supervise_down(run->root, &run->job, true);
    stop_guard(run);
    if (run->guard > 0)
        close(run->guard_fd);
    run->guard = 0;
    return false;
}

static int start_children(struct run *run)
{
    char byte;

    if (run_is_guest(run) && !run_has_imports(run))
        return 0;
    if (run_child_start(run, run_monitor, &run->monitor) != 0 ||
        run_child_read(&run->monitor, &byte, 1) != 0)
        return -1;
    return run_has_imports(run)
               ? run_child_start(run, run_prefetch, &run->prefetch)
               : 0;
}

bool run_announces(const struct run *run)
{
    return run_has_outputs(run) && env_switch(ENV_ANNOUNCE, true);
}

static int stage(struct run *run, int (*step)(struct run *run))
{
    uint64_t start_ns = tool_now_ns();
    int rc = step(run);

    run->staging_ms += ms_since(start_ns);
    return rc;
}

/* A mount may fail, so it precedes a long copy. But a view shows directories that
 * staging makes, and movers need the outputs' directories. */
static int stage_and_serve(struct run *run)
{
    bool is_late = run_has_view(run), is_early = !is_late && run_is_guest(run);

    if (is_late)
        tool_path(run->view, "%s" VIEW_SUFFIX, run->root);
    if ((is_early && run_services_start(run) != 0) ||
        stage(run, run_stage_outputs) != 0 ||
        (!is_early && !is_late && run_services_start(run) != 0) ||
        stage(run, run_stage_inputs) != 0)
        return -1;
    return is_late ? run_services_start(run) : 0;
}

static int prepare(struct run *run)
{
    struct hosts hosts = {0};

    if (program_pending_signal() != 0 ||
        (!run->is_warm && (start_guard(run) != 0 || start_cluster(run) != 0)) ||
        hosts_read(run->root, &hosts) < 0)
        return -1;
    run->program.is_one_host =
        run_is_guest(run) ? run->hosts == NULL : hosts.count <= 1;
    hosts_destroy(&hosts);
    if (stage_and_serve(run) != 0)
        return -1;
    run->start_ns = (int64_t)clock_wall(clock_real());
    return run_strays_prepare(run) == 0 && start_children(run) == 0 &&
                   run_environment_set(run) == 0 &&
                   program_pending_signal() == 0 && run_view_prepare(run) == 0
               ? 0
               : -1;
}

/*
 * While it runs.
 */

/* How long before the time limit the program is warned; 0: not at all.
 * @param total_sec  the program's whole time. */
static uint64_t notice_sec(struct run *run, uint64_t total_sec)
{
    uint64_t notice = run->is_requeueing ? SAVE_SEC : 0;

    if (run->warn_sec != RUN_WARN_AUTO)
        return run->warn_sec;
    run_report_read(run);
    for (const struct run_path *path = run->paths;
         path < run->paths + run->npaths; path++) {
        const struct run_traffic *measured =
            path->out.longest_sec > path->in.longest_sec ? &path->out
                                                         : &path->in;
        uint64_t needed =
            SAVE_SEC + (uint64_t)(EXPORTS_AHEAD * measured->longest_sec);

        if (path->is_output && needed > notice)
            notice = needed;
    }
    return notice < total_sec / 2 ? notice : total_sec / 2;
}

/* Warn the program if it is time. The limit may change, and so may the exports.
 * @return the time until the next look; 0: none is needed. */
static uint64_t review_limit(struct run *run, uint64_t start_ns)
{
    uint64_t now_ns = tool_now_ns(),
             got_ns = run->program.got_ns[run->warn_signal], notice;
    uint32_t left_sec;

    if (slurm_job() == 0 || run->program.got_ns[SIGTERM] != 0)
        return 0;
    if (slurm_time_left(&left_sec) != 0)
        return REVIEW_NS / 6;
    if ((notice =
             notice_sec(run, left_sec + (now_ns - start_ns) / NS_PER_SEC)) == 0)
        return 0;
    if (left_sec > notice)
        return (left_sec - notice) * NS_PER_SEC;
    if (got_ns == 0 || now_ns - got_ns > SAVE_SEC * NS_PER_SEC) {
        tool_error("run",
                   "%u s are left of the job's time, so the program gets "
                   "signal %d (%s)",
                   left_sec, run->warn_signal, strsignal(run->warn_signal));
        program_warn(&run->program, run->warn_signal);
    }
    return 0;
}

/* @return the time until the next search. */
static uint64_t restart_watchers(const struct run *run)
{
    int rc;

    program_adopt_orphans(false);
    rc = job_exports_restart(run->root, &run->job);
    program_adopt_orphans(true);
    return rc == 0 ? RESTART_NS : REVIEW_NS;
}

/* End a program whose server is lost. It could save nothing, so it gets little time. */
static void end_if_lost(struct run *run)
{
    struct program *program = &run->program;

    if (run->monitor.pid > 0 && !run_child_rests(run->monitor.fd, 0)) {
        run_monitor_end(run);
        if (run->served.is_lost)
            program_warn(program, SIGTERM);
    } else if (run->served.is_lost &&
               tool_now_ns() - program->got_ns[program->last_signal] >
                   KILL_NS) {
        program_warn(program, SIGKILL);
    }
}

static void attend(struct run *run)
{
    uint64_t start_ns = tool_now_ns(), due_ns = 0, wait_ns = REVIEW_NS;
    uint64_t restart_ns = 0;

    if (run->guard > 0)
        fcntl(run->guard_fd, F_SETFD, 0);
    if (run->services.pid > 0)
        fcntl(run->services.fd, F_SETFD, 0);
    program_start(&run->program);
    while (program_attend(&run->program)) {
        end_if_lost(run);
        if (tool_now_ns() >= restart_ns)
            restart_ns = restart_watchers(run) + tool_now_ns();
        if (wait_ns == 0 || tool_now_ns() < due_ns)
            continue;
        wait_ns = review_limit(run, start_ns);
        due_ns = tool_now_ns() + (wait_ns < REVIEW_NS ? wait_ns : REVIEW_NS);
    }
    run->program_ms = ms_since(start_ns);
}

/*
 * After it.
 */

/* Mounts end by themselves when their host's servers have. */
static void clean_up(struct run *run, bool is_purge)
{
    char file[PATH_MAX];
    bool is_down = true;

    enter(run, is_purge ? RUN_PURGING : RUN_KEEPING);
    tool_path(file, "%s/" HOSTS_MAP_WORD, run->root);
    if (run->keeps_cache && run->is_exported &&
        supervise_keep_cache(run->root, &run->job, run_cache_key(run)) == 0) {
        tool_error(run->root,
                   "stays as a cache, until a job of yours that cannot use it "
                   "runs there. To free it "
                   "now, run `capstan down --purge --root %s`",
                   SHELL_WORD(run->root));
    } else if (run_is_guest(run) || access(file, F_OK) == 0) {
        is_down = supervise_down(run->root, &run->job, is_purge) == 0;
    } else if (is_purge) {
        job_set_state(run->root, &run->job, JOB_RELEASED);
        deploy_remove_rest(run->root);
    }
    stop_guard(run);
    run_services_end(run, is_down);
}

static int give_up(struct run *run)
{
    int number = program_pending_signal();

    program_ignore_signals();
    tool_error(run->program.argv[0], "not started%s%s", number != 0 ? ": " : "",
               number != 0 ? strsignal(number) : "");
    run_child_end(&run->prefetch);
    run_child_end(&run->monitor);
    if (access(run->root, F_OK) == 0)
        supervise_finish_exports(run->root, &run->job);
    clean_up(run, true);
    enter(run, RUN_REQUEUEING);
    /* After a warning of the limit, the next attempt would get no further. */
    run_requeue(run, number == SIGTERM ? number : 0);
    return number != 0 ? 128 + number : RUN_FAILED;
}

/* Keep the cluster if it has strays, or cannot be searched for them. */
static void keep_strays(struct run *run)
{
    if (run_is_guest(run) || !run_has_outputs(run))
        return;
    if (run_child_ask(run, run_strays_find, &run->strays,
                      sizeof(run->strays)) != 0)
        run->strays = (struct run_files){.is_partial = true};
    if (!run_has_files(&run->strays))
        return;
    job_export_hold(run->root, &run->job);
    run->is_exported = false;
}

static void start_again(const char *root)
{
    supervise_command(
        PROCESS_WORDS("capstan", "up", "--wait=120", "--root", root));
}

static void finish_exports(struct run *run)
{
    uint64_t start_ns = tool_now_ns();

    /* The cause may have ended with the program, as a lack of memory does. */
    if (run->served.is_lost && run_has_outputs(run))
        start_again(run->root);
    run->is_exported = supervise_finish_exports(run->root, &run->job) == 0;
    run->export_ms = ms_since(start_ns);
}

int run_job(struct run *run)
{
    bool is_viewed;

    if (run_view_check(run) != 0)
        return RUN_FAILED;
    program_catch_signals();
    run_warn_of_scratch(run);
    rescue_last_attempt(run);
    if (!(run->is_warm = start_cache(run)) &&
        job_root_create(run->scratch, run_is_guest(run) ? run->cluster : NULL,
                        run->root, &run->job) != 0)
        return RUN_FAILED;
    if (prepare(run) != 0)
        return give_up(run);
    enter(run, RUN_ATTENDING);
    attend(run);
    program_ignore_signals();
    enter(run, RUN_EXPORTING);
    run_child_end(&run->prefetch);
    finish_exports(run);
    run_monitor_end(run);
    keep_strays(run);
    if (run->is_exported && !run_is_guest(run))
        run_child_ask(run, run_discarded_find, &run->discarded,
                      sizeof(run->discarded));
    if (run->is_exported)
        run_stage_mark_exported(run);
    is_viewed = run_view_report(run);
    run_report_read(run);
    run_report_print(run);
    clean_up(run, run->is_exported);
    if (!run->is_exported)
        return RUN_NOT_EXPORTED;
    if (run->served.is_lost)
        return RUN_FAILED;
    enter(run, RUN_REQUEUEING);
    /* A relayed signal may come after the end that it has caused. */
    run_requeue(run, run->program.last_signal != 0 ? run->program.last_signal
                                                   : program_pending_signal());
    /* A job whose last results are in no commit has not succeeded. */
    for (unsigned i = 0; run->program.status == 0 && i < run->npaths; i++)
        if (run->paths[i].out.aside != 0)
            return RUN_NOT_EXPORTED;
    return run->program.status == 0 && !is_viewed ? RUN_FAILED
                                                  : run->program.status;
}

int run_rescue(const char *root)
{
    bool is_saved, is_exported;
    struct job job;

    if (!job_read(root, &job) || job_exports_count(root) <= 0) {
        tool_error(root, "holds no unfinished export on this host; use the "
                         "host where the job's script ran");
        return RUN_FAILED;
    }
    if (job_has_owner(&job)) {
        tool_error(root, "its job still runs, as process %d", (int)job.pid);
        return RUN_FAILED;
    }
    signal(SUPERVISE_RELAY, SIG_IGN);
    if (job_mark(root, job.flags | JOB_RUN, &job) != 0)
        return RUN_NOT_EXPORTED;
    if (!(job.flags & JOB_GUEST))
        start_again(root);
    is_saved = run_strays_save(root) == 0;
    is_exported = supervise_finish_exports(root, NULL) == 0 && is_saved;
    if (!is_saved)
        job_export_hold(root, &job);
    supervise_down(root, &job, is_exported);
    tool_error(root, is_exported ? "all is exported"
                     : job.flags & JOB_GUEST
                         ? "not all is exported; the data stay in the cluster"
                         : "not all is exported, so the data stay; with this "
                           "`--root`, `capstan up` serves them, and `capstan "
                           "down --purge` deletes them");
    return is_exported ? TOOL_OK : RUN_NOT_EXPORTED;
}
