/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A signal may reach this process alone, the job's steps alone (a part relays
 * it), or a whole process group or tree. The last is what terminals do, and
 * Slurm with some trackers. A sender cannot be asked, so an idle `cat` beside
 * the program is the witness: if it dies too, the program has got the signal.
 *
 * Launchers are passed by where that is possible. srun answers SIGTERM by
 * killing its tasks, and Open MPI's mpirun does so after a second; see ranks.h.
 *
 * If a wrapper dies of the signal, its orphans get it, and are waited for.
 */
#include "agents/job/program.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/deploy/slurm.h"
#include "agents/job/ranks.h"
#include "agents/job/supervise.h"
#include "base/clock.h"
#include "base/process.h"
#include "console/tool.h"

#define TICK_MS 100
#define SPREAD_NS 300000000u     /* for a signal to reach all its recipients */
#define SAME_NS (2 * NS_PER_SEC) /* a repetition within this time is an echo */
#define DEPTH_MAX 64
#define FAMILY_MAX 4096

static const int warnings[] = {SUPERVISE_WARNINGS};
static volatile sig_atomic_t has_come[NSIG], has_reached_steps[NSIG];

/* Our children that the last signal is not for: helpers, and its recipients. */
static pid_t helpers[FAMILY_MAX], told[FAMILY_MAX];
static bool is_passing_down; /* the program alone has got the last signal */

static void on_signal(int number, siginfo_t *info, void *context)
{
    (void)context;
    if (number == SUPERVISE_RELAY) {
        number = info->si_value.sival_int;
        if (number <= 0 || number >= NSIG)
            return;
        has_reached_steps[number] = true;
    }
    has_come[number] = number != SIGCHLD && number != SIGPIPE;
}

void program_catch_signals(void)
{
    struct sigaction before, action = {.sa_sigaction = on_signal,
                                       .sa_flags = SA_SIGINFO | SA_RESTART};

    for (size_t i = 0; i < sizeof(warnings) / sizeof(*warnings); i++)
        if (sigaction(warnings[i], NULL, &before) == 0 &&
            before.sa_handler != SIG_IGN)
            sigaction(warnings[i], &action, NULL);
    sigaction(SUPERVISE_RELAY, &action, NULL);
    sigaction(SIGCHLD, &action, NULL); /* it ends a wait */
    sigaction(SIGPIPE, &action, NULL); /* the program would inherit SIG_IGN */
}

int program_pending_signal(void)
{
    for (int number = 1; number < NSIG; number++)
        if (has_come[number])
            return number;
    return 0;
}

void program_ignore_signals(void)
{
    for (size_t i = 0; i < sizeof(warnings) / sizeof(*warnings); i++)
        if (signal(warnings[i], SIG_IGN) != SIG_IGN &&
            (warnings[i] == SIGINT || warnings[i] == SIGQUIT))
            signal(warnings[i], SIG_DFL);
}

/*
 * The program's processes. Lists have FAMILY_MAX places, and end with 0.
 */

static bool is_listed(const pid_t *list, pid_t pid)
{
    while (*list != 0 && *list != pid)
        list++;
    return *list != 0;
}

static bool is_of_program(pid_t pid)
{
    struct process_status status;

    for (unsigned i = 0; i < DEPTH_MAX && process_status(pid, &status); i++) {
        if (status.parent == getpid())
            return !is_listed(helpers, pid);
        pid = status.parent;
    }
    return false;
}

typedef bool match_fn(pid_t pid, const struct process_status *status);

static bool is_child(pid_t pid, const struct process_status *status)
{
    (void)pid;
    return status->parent == getpid();
}

/* Launchers give their own srun another process group. */
static bool is_srun(pid_t pid, const struct process_status *status)
{
    (void)pid;
    return strcmp(status->name, "srun") == 0 && status->group == getpgrp();
}

static bool is_mpi_rank(pid_t pid, const struct process_status *status)
{
    (void)status;
    return ranks_is_of(pid, LAUNCHER_MPIRUN);
}

static bool is_torch_rank(pid_t pid, const struct process_status *status)
{
    (void)status;
    return ranks_is_of(pid, LAUNCHER_TORCHRUN);
}

static bool is_accelerated(pid_t pid, const struct process_status *status)
{
    (void)status;
    return ranks_is_of(pid, LAUNCHER_ACCELERATE);
}

/* It passes signals on. Intel's mpirun is a script around it, which dies of them. */
static bool is_hydra(pid_t pid, const struct process_status *status)
{
    (void)pid;
    return strcmp(status->name, "mpiexec.hydra") == 0;
}

/* @return true if the list is not empty. */
static bool find(const struct program *program, match_fn *matches,
                 pid_t *list_out)
{
    const struct dirent *entry;
    DIR *dir = opendir("/proc");
    size_t count = 0;

    while (dir != NULL && count + 1 < FAMILY_MAX &&
           (entry = readdir(dir)) != NULL) {
        pid_t pid = atoi(entry->d_name);
        struct process_status status;

        if (pid > 0 && pid != program->witness && is_of_program(pid) &&
            process_status(pid, &status) && matches(pid, &status))
            list_out[count++] = pid;
    }
    if (dir != NULL)
        closedir(dir);
    list_out[count] = 0;
    return count > 0;
}

/*
 * Signals.
 */

static void end_witness(struct program *program)
{
    if (program->witness <= 0)
        return;
    close(program->witness_fd);
    program->witness = 0;
}

static void start_witness(struct program *program)
{
    struct process cat = {.argv = PROCESS_WORDS("cat"),
                          .out = PROCESS_NULL,
                          .err = PROCESS_NULL,
                          .directory = "/"};
    int ends[2];

    end_witness(program);
    if (pipe2(ends, O_CLOEXEC) != 0)
        return;
    cat.in = ends[0];
    program->witness = process_start(&cat);
    program->witness_fd = ends[1];
    close(ends[0]);
}

/* Its end of input makes the witness run, and take a pending signal first. */
static bool is_witnessed(struct program *program, int number)
{
    pid_t witness = program->witness;
    int status = 0;

    start_witness(program);
    return witness > 0 && waitpid(witness, &status, WUNTRACED) > 0 &&
           WIFSIGNALED(status) && WTERMSIG(status) == number;
}

/* Signal the children that lack the last signal. @return false: there are none. */
static bool signal_children(const struct program *program)
{
    pid_t children[FAMILY_MAX];
    bool has_any = find(program, is_child, children);

    for (const pid_t *pid = children; is_passing_down && *pid != 0; pid++)
        if (!is_listed(told, *pid))
            kill(*pid, program->last_signal);
    memcpy(told, children, sizeof(told));
    return has_any;
}

static void note_signal(struct program *program, int number)
{
    program->last_signal = number;
    program->got_ns[number] = tool_now_ns();
    is_passing_down = false;
}

/* The step that looks for ranks must not become an orphan of the program. */
static void signal_steps(int number)
{
    program_adopt_orphans(false);
    if (!ranks_signal_nodes(number))
        slurm_signal_steps(number);
    program_adopt_orphans(true);
}

static void deliver(struct program *program, int number, bool is_in_steps)
{
    pid_t found[FAMILY_MAX];
    uint32_t left_sec;

    note_signal(program, number);
    if (slurm_job() != 0 && find(program, is_srun, found)) {
        if (!is_in_steps && slurm_time_left(&left_sec) != 1)
            signal_steps(number);
    } else if (find(program, is_torch_rank, found) ||
               ((is_in_steps || program->is_one_host) &&
                find(program, is_mpi_rank, found)) ||
               find(program, is_accelerated, found) ||
               find(program, is_hydra, found)) {
        for (const pid_t *pid = found; *pid != 0; pid++)
            kill(*pid, number);
    } else {
        is_passing_down = true;
        told[0] = 0;
        signal_children(program);
    }
}

void program_warn(struct program *program, int number)
{
    deliver(program, number, false);
}

/* torchrun gives each rank a session of its own, which a signal to our process
 * group misses. It passes only these on, and dies of the others. */
static void signal_missed_ranks(const struct program *program, int number)
{
    pid_t found[FAMILY_MAX];

    if (number == SIGTERM || number == SIGINT || number == SIGHUP ||
        number == SIGQUIT || !find(program, is_torch_rank, found))
        return;
    for (const pid_t *pid = found; *pid != 0; pid++)
        if (getpgid(*pid) != getpgrp())
            kill(*pid, number);
}

/* Slurm repeats SIGTERM while the program may be saving. */
static bool is_repetition(const struct program *program, int number)
{
    return slurm_job() != 0 && program->got_ns[number] != 0 &&
           (number == SIGTERM ||
            tool_now_ns() - program->got_ns[number] < SAME_NS);
}

static void pass_on(struct program *program, int number)
{
    bool has_it, is_in_steps;

    for (uint64_t end_ns = tool_now_ns() + SPREAD_NS; tool_now_ns() < end_ns;)
        poll(NULL, 0, TICK_MS);
    has_it = is_witnessed(program, number);
    is_in_steps = has_reached_steps[number];
    has_come[number] = has_reached_steps[number] = false;
    if (is_repetition(program, number))
        return;
    note_signal(program, number);
    if (has_it)
        signal_missed_ranks(program, number);
    else
        deliver(program, number == SIGTERM ? program->term_signal : number,
                is_in_steps);
}

void program_adopt_orphans(bool is_adopting)
{
    prctl(PR_SET_CHILD_SUBREAPER, (long)is_adopting);
}

void program_start(struct program *program)
{
    const struct process process = {.argv = program->argv};

    find(program, is_child, helpers);
    program_adopt_orphans(true);
    start_witness(program);
    if ((program->pid = process_start(&process)) > 0)
        return;
    tool_error(program->argv[0], "%s", strerror(-program->pid));
    program->status = program->pid == -ENOENT ? 127 : 126;
    program->pid = 0;
}

/* Reap children, but leave the witness to a signal that is pending. */
static void reap(struct program *program)
{
    for (;;) {
        siginfo_t child = {.si_signo = 0};

        if (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) != 0 ||
            child.si_pid == 0)
            return;
        if (child.si_pid == program->witness) {
            poll(NULL, 0, SPREAD_NS / 1000000);
            if (program_pending_signal() != 0)
                return;
            start_witness(program);
        }
        waitpid(child.si_pid, NULL, 0);
        if (child.si_pid == program->pid) {
            program->status =
                child.si_status + (child.si_code == CLD_EXITED ? 0 : 128);
            program->pid = 0;
        }
    }
}

bool program_attend(struct program *program)
{
    int number;

    poll(NULL, 0, TICK_MS);
    reap(program);
    if ((number = program_pending_signal()) != 0)
        pass_on(program, number);
    if (program->pid != 0 ||
        (program->status > 128 && program->status < 128 + NSIG &&
         program->got_ns[program->status - 128] != 0 &&
         signal_children(program)))
        return true;
    end_witness(program);
    program_adopt_orphans(false);
    return false;
}
