/* SPDX-License-Identifier: BSD-3-Clause */
/*
 *  1. Make a root of this attempt's own, and start the servers.
 *  2. Copy the inputs in, and an earlier run's outputs.
 *  3. Start a watcher for each output, and the mounts.
 *  4. Run the program, and warn it in time for Slurm's limit.
 *  5. Wait for the watchers' last pass, and report.
 *  6. Stop the servers. Purge them, and requeue, only if all is exported.
 *
 * Possible failure modes are: a failure or signal before step 4, when nothing
 * can be lost; a watcher that is killed, and is started again; and the death of
 * this process, after which supervise.h does steps 5 and 6.
 */
#include "agents/job/run.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/deploy/agents.h"
#include "admin/deploy/hosts.h"
#include "admin/deploy/slurm.h"
#include "agents/job/supervise.h"
#include "base/clock.h"
#include "console/tool.h"

#define SELF "/proc/self/exe"
#define TICK_MS 20
#define ENVIRONMENT_MAX (1u << 20)
#define MOUNT_NS (120 * NS_PER_SEC)
#define UNMOUNT_NS (10 * NS_PER_SEC)
#define REVIEW_NS (60 * NS_PER_SEC) /* of the time limit and the watchers */
#define SAVE_SEC 60                 /* for the program's last save */
#define EXPORTS_AHEAD 3             /* one under way, the last, and a reserve */

/*
 * Before the program.
 */

/* Run a command of ours. A signal to this process interrupts it. */
static int run_step(const char *const *argv)
{
    const struct process process = {
        .program = SELF, .argv = argv, .in = PROCESS_NULL, .out = PROCESS_NULL};
    pid_t pid = process_start(&process);
    bool is_told = false;
    int status = -1;

    if (pid < 0)
        return tool_fail(argv[1], "%s", strerror(-pid));
    while (waitpid(pid, &status, WNOHANG) == 0) {
        if (!is_told && program_pending_signal() != 0)
            is_told = kill(pid, SIGTERM) == 0;
        poll(NULL, 0, TICK_MS);
    }
    return status == 0 && program_pending_signal() == 0 ? 0 : -1;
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

    if (slurm_job() != 0 && !run->has_agent && deploy_search_path("srun", srun))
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
    return run_step(words);
}

static int sync_path(const struct run *run, unsigned index, bool is_export)
{
    const struct run_path *path = &run->paths[index];
    char report[PATH_MAX];
    const char *words[16] = {"capstan", "sync",    "--all-hosts", "--progress",
                             "--root",  run->root, "--report",    report};
    size_t count = 8;

    if (path->is_output && path->repository[0] == '/' &&
        access(path->repository, W_OK) != 0 && errno != ENOENT)
        return tool_fail(path->repository, "cannot export to it: %m");
    run_report_file(run, index, is_export, report);
    if (path->is_output)
        words[count++] = is_export ? "--watch" : "--if-exists";
    else
        words[count++] = "--copy-links";
    if (is_export && run->is_deleting)
        words[count++] = "--delete";
    words[count++] = is_export ? path->inside : path->repository;
    words[count] = is_export ? path->repository : path->inside;
    return run_step(words);
}

/* Outputs come first, so that a wrong one is refused before a long import. */
static int stage(const struct run *run)
{
    for (unsigned i = 0; i < run->npaths; i++)
        if (run->paths[i].is_output &&
            (sync_path(run, i, false) != 0 || sync_path(run, i, true) != 0))
            return -1;
    for (unsigned i = 0; i < run->npaths; i++)
        if (!run->paths[i].is_output && sync_path(run, i, false) != 0)
            return -1;
    return 0;
}

static int start_mounts(struct run *run, const struct hosts *hosts)
{
    unsigned count = hosts->count > 0 ? hosts->count : 1;
    char point[PATH_MAX];

    if (deploy_root_spell(run->mount, point) != 0)
        return -1;
    if ((run->mounts = calloc(count, sizeof(*run->mounts))) == NULL)
        return tool_fail("--mount", "%m");
    for (unsigned i = 0; i < count; i++, run->nmounts++) {
        struct agent *agent = &run->mounts[i];

        if (agent_init(agent, hosts->count > 0 ? hosts->list[i].name
                                               : "localhost") != 0)
            return -1;
        hosts_write_program(agent->script, "part --root ");
        agent_quote(agent->script, run->root);
        fputs(" --mount ", agent->script);
        agent_quote(agent->script, point);
        fprintf(agent->script, " --first %u </dev/null\n",
                hosts->count > 0 ? hosts_first(hosts, i) : 1);
    }
    return agents_run(hosts->count > 0 ? hosts_agent(hosts) : "sh -c 'exec sh'",
                      run->mounts, count, tool_now_ns() + MOUNT_NS,
                      "hosts have mounted", false);
}

/* Take a line's quotes away, in place. @return the next line. */
static char *unquote_line(char *text)
{
    bool is_quoted = false;
    char *to = text;

    for (; *text != '\0' && (is_quoted || *text != '\n'); text++)
        if (*text == '\'')
            is_quoted = !is_quoted;
        else
            *to++ = !is_quoted && *text == '\\' ? *++text : *text;
    text += *text != '\0';
    *to = '\0';
    return text;
}

/* Apply `capstan env`. Through sh, the program would lose bash's functions. */
static int set_environment(const char *root)
{
    const struct process env = {
        .program = SELF,
        .argv = PROCESS_WORDS("capstan", "env", "--root", root)};
    char *text, *next, *value;
    int rc = process_read(&env, ENVIRONMENT_MAX, &text, NULL);

    for (char *line = text; rc == 0 && *line != '\0'; line = next) {
        next = unquote_line(line);
        if ((value = strchr(line, '=')) == NULL)
            continue;
        *value++ = '\0';
        rc = setenv(line + strlen("export "), value, 1);
    }
    free(text);
    return rc == 0 ? 0 : tool_fail("run", "`capstan env` has failed");
}

static int prepare(struct run *run)
{
    struct hosts hosts = {0};
    int rc = 0;

    if (start_guard(run) != 0 || start_cluster(run) != 0 ||
        hosts_read(run->root, &hosts) < 0)
        return -1;
    run->program.is_one_host = hosts.count <= 1;
    if (run->mount != NULL)
        rc = start_mounts(run, &hosts);
    hosts_destroy(&hosts);
    return rc == 0 && stage(run) == 0 && set_environment(run->root) == 0 &&
                   program_pending_signal() == 0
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

static void attend(struct run *run)
{
    uint64_t start_ns = tool_now_ns(), due_ns = 0, wait_ns = REVIEW_NS;

    if (run->guard > 0)
        fcntl(run->guard_fd, F_SETFD, 0);
    program_start(&run->program);
    while (program_attend(&run->program)) {
        if (tool_now_ns() < due_ns)
            continue;
        if (wait_ns != 0)
            wait_ns = review_limit(run, start_ns);
        due_ns = tool_now_ns() +
                 (wait_ns != 0 && wait_ns < REVIEW_NS ? wait_ns : REVIEW_NS);
        program_adopt_orphans(false);
        job_exports_restart(run->root, &run->job);
        program_adopt_orphans(true);
    }
}

/*
 * After it.
 */

/* Mounts end by themselves when their host's servers have. */
static void clean_up(struct run *run, bool is_purge)
{
    uint64_t deadline_ns;
    char file[PATH_MAX];
    bool is_down = true;

    tool_path(file, "%s/" HOSTS_MAP_WORD, run->root);
    if (access(file, F_OK) == 0) {
        is_down = supervise_down(run->root, &run->job, is_purge) == 0;
    } else if (is_purge) {
        job_set_state(run->root, &run->job, JOB_RELEASED);
        deploy_remove_rest(run->root);
    }
    if (run->guard > 0 && waitpid(run->guard, NULL, WNOHANG) == 0) {
        kill(run->guard, SIGKILL);
        waitpid(run->guard, NULL, 0);
    }
    deadline_ns = tool_now_ns() + (is_down ? UNMOUNT_NS : 0);
    for (unsigned i = 0; i < run->nmounts; agent_fini(&run->mounts[i++]))
        while (run->mounts[i].pid > 0 &&
               waitpid(run->mounts[i].pid, NULL, WNOHANG) == 0 &&
               tool_now_ns() < deadline_ns)
            poll(NULL, 0, TICK_MS);
    free(run->mounts);
}

/* Slurm would also requeue a job that its user has just cancelled. */
static void requeue(const struct run *run, int number)
{
    uint32_t left_sec;

    if (!run->is_requeueing || number == 0 || slurm_job() == 0 ||
        slurm_time_left(&left_sec) != 0)
        return;
    tool_error("run", "requeueing job %u", slurm_job());
    if (slurm_requeue() != 0)
        tool_error("--requeue",
                   "Slurm refuses; submit the job with `sbatch --requeue`");
}

static int give_up(struct run *run)
{
    int number = program_pending_signal();

    program_ignore_signals();
    tool_error(run->program.argv[0], "not started%s%s", number != 0 ? ": " : "",
               number != 0 ? strsignal(number) : "");
    if (access(run->root, F_OK) == 0)
        supervise_finish_exports(run->root, &run->job);
    clean_up(run, true);
    /* After a warning of the limit, the next attempt would get no further. */
    requeue(run, number == SIGTERM ? number : 0);
    return number != 0 ? 128 + number : RUN_FAILED;
}

int run_job(struct run *run)
{
    program_catch_signals();
    if (job_root_create(run->scratch, run->root, &run->job) != 0)
        return RUN_FAILED;
    if (prepare(run) != 0)
        return give_up(run);
    attend(run);
    program_ignore_signals();
    run->is_exported = supervise_finish_exports(run->root, &run->job) == 0;
    run_report_read(run);
    run_report_print(run);
    clean_up(run, run->is_exported);
    if (!run->is_exported)
        return RUN_NOT_EXPORTED;
    /* A relayed signal may come after the end that it has caused. */
    requeue(run, run->program.last_signal != 0 ? run->program.last_signal
                                               : program_pending_signal());
    return run->program.status;
}

int run_rescue(const char *root)
{
    bool is_exported;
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
    supervise_command(
        PROCESS_WORDS("capstan", "up", "--wait=120", "--root", root));
    is_exported = supervise_finish_exports(root, NULL) == 0;
    supervise_down(root, &job, is_exported);
    tool_error(root, is_exported
                         ? "all is exported"
                         : "not all is exported, so the data stay; with this "
                           "`--root`, `capstan up` serves them, and `capstan "
                           "down --purge` deletes them");
    return is_exported ? TOOL_OK : RUN_NOT_EXPORTED;
}
