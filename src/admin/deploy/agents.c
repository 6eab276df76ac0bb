/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Writes each script to a file in memory, gives it to the agent as standard
 * input, and polls a second such file, its output, for the verdict. So there is
 * no pipe to feed, and an agent that outlives this program gets no SIGPIPE.
 *
 * Arguments would not do: ssh gives them to the user's shell and srun does not,
 * and everybody on a host could read the secret in them.
 *
 * Possible failure modes are: the agent does not reach the host, the host has
 * no capstan, the script fails, nothing comes until the deadline. The script's
 * first line of output tells them apart.
 */
#include "admin/deploy/agents.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/deploy/step.h"
#include "base/fd.h"
#include "base/process.h"
#include "base/thread.h"
#include "console/progress.h"
#include "console/tool.h"

#define START_SILENCES 4   /* times silence_ns, until the first output */
#define SAID_MAX 4000      /* the end of it tells why */
#define END_NS 2000000000u /* for an agent to end, before SIGKILL */
#define COMMAND_MAX 2048
#define STATUS_NO_PROGRAM 127 /* a shell's */

int agent_init(struct agent *agent, const char *host)
{
    int fd;

    fd_raise_limit();
    fd = memfd_create("script", MFD_CLOEXEC);
    *agent = (struct agent){.host = host};
    agent->said_fd = memfd_create("said", MFD_CLOEXEC);
    agent->script = fd >= 0 ? fdopen(fd, "w+") : NULL;
    if (agent->said_fd >= 0 && agent->script != NULL) {
        fputs("echo '" AGENTS_VERDICT "here'\n", agent->script);
        return 0;
    }
    tool_error(host, "no script for it: %m");
    if (agent->script == NULL && fd >= 0)
        close(fd);
    agent_fini(agent);
    return -1;
}

static void close_link(struct agent *agent)
{
    if (agent->link_fd > 0)
        close(agent->link_fd);
    agent->link_fd = 0;
}

static void leave_step(struct agent *agent, bool is_kept)
{
    close_link(agent);
    step_put(&agent->step, agent->task, is_kept);
    agent->pid = 0;
    agent->status = -1;
}

void agent_fini(struct agent *agent)
{
    if (agent->step != NULL)
        leave_step(agent, true);
    close_link(agent);
    if (agent->script != NULL)
        fclose(agent->script);
    if (agent->said_fd > 0)
        close(agent->said_fd);
    agent->script = NULL;
    agent->said_fd = 0;
}

void agent_quote(FILE *script, const char *text)
{
    fputc('\'', script);
    for (; *text != '\0'; text++)
        if (*text == '\'')
            fputs("'\\''", script);
        else
            fputc(*text, script);
    fputc('\'', script);
}

void agent_word(FILE *script, const char *text)
{
    fputc(' ', script);
    agent_quote(script, text);
}

void agent_option(FILE *script, const char *option, const char *text)
{
    if (text == NULL)
        return;
    fprintf(script, " %s", option);
    agent_word(script, text);
}

void agent_mute(void)
{
    int null = open("/dev/null", O_WRONLY | O_CLOEXEC);

    fflush(stdout);
    fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0); /* open until the process ends */
    dup2(null, STDOUT_FILENO);
    dup2(null, STDERR_FILENO);
    close(null);
}

void agent_export_aws(FILE *script)
{
    for (char **variable = environ; *variable != NULL; variable++) {
        size_t len = strspn(*variable, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_3");

        if (strncmp(*variable, "AWS_", 4) != 0 || (*variable)[len] != '=')
            continue;
        fputs("export ", script);
        agent_quote(script, *variable);
        fputc('\n', script);
    }
}

/*
 * srun takes its options from these variables too (src/srun/opt.c of Slurm 26.05),
 * and sbatch sets many of them for the job's own tasks. They would confine a
 * host's servers to one task's share, multiply or refuse the step, end it early,
 * or redirect its script and its answer.
 */
static const char *const step_variables[] = {
    /* processors */
    "SLURM_CPUS_PER_TASK", "SRUN_CPUS_PER_TASK", "SLURM_TRES_PER_TASK",
    "SLURM_EXACT", "SLURM_EXCLUSIVE", "SLURM_OVERCOMMIT", "SLURM_HINT",
    "SLURM_THREADS_PER_CORE", "SLURM_NCORES_PER_SOCKET",
    "SLURM_NSOCKETS_PER_NODE", "SLURM_CPU_BIND", "SLURM_CPU_FREQ_REQ",
    "SLURM_DISTRIBUTION",
    /* memory */
    "SLURM_MEM_PER_CPU", "SLURM_MEM_PER_NODE", "SLURM_MEM_PER_GPU",
    "SLURM_MEM_BIND",
    /* tasks and GPUs */
    "SLURM_NTASKS_PER_NODE", "SLURM_NTASKS_PER_CORE", "SLURM_NTASKS_PER_GPU",
    "SLURM_NTASKS_PER_TRES", "SLURM_GPUS", "SLURM_GPUS_PER_NODE",
    "SLURM_GPUS_PER_SOCKET", "SLURM_GPUS_PER_TASK", "SLURM_CPUS_PER_GPU",
    "SLURM_GPU_BIND", "SLURM_GPU_FREQ", "SLURM_GRES_FLAGS", "SLURM_TRES_BIND",
    /* its end, its program and its streams */
    "SLURM_TIMELIMIT", "SLURM_SRUN_MULTI", "SLURM_BCAST", "SLURM_REMOTE_CWD",
    "SLURM_LABELIO", "SLURM_UNBUFFEREDIO", "SLURM_STDINMODE",
    "SLURM_STDOUTMODE", "SLURM_STDERRMODE", "SRUN_INPUT", "SRUN_OUTPUT",
    "SRUN_ERROR", NULL};

/* Start the agent. It is detached, so that an interrupt from the terminal
 * reaches only us, and it can outlive us. */
static int start(struct agent *agent, const char *command, int in, int out)
{
    char line[COMMAND_MAX];
    const struct process shell = {
        .argv = PROCESS_WORDS("/bin/sh", "-c", line, agent->host, "sh"),
        .variables = step_variables,
        .in = in,
        .out = out,
        .err = out,
        .is_detached = true};

    snprintf(line, sizeof(line), "exec %s \"$0\" \"$@\"", command);
    agent->heard_ns = tool_now_ns();
    if (fflush(agent->script) != 0 ||
        lseek(fileno(agent->script), 0, SEEK_SET) != 0)
        return tool_fail(agent->host, "no script for it: %m");
    if ((agent->pid = process_start(&shell)) > 0)
        return 0;
    tool_error(agent->host, "no agent for it: %s", strerror(-agent->pid));
    agent->pid = 0;
    return -1;
}

/* Start the agent's own process, with a socket for input if that is to stay. */
static int start_alone(struct agent *agent, const char *command)
{
    int ends[2], rc;
    long length;

    if (agent->tail != NULL)
        fputs(agent->tail, agent->script);
    if (!agent->is_dialogue && !agent->is_held)
        return start(agent, command, fileno(agent->script), agent->said_fd);
    length = ftell(agent->script);
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        return tool_fail(agent->host, "no agent for it: %m");
    *(agent->is_dialogue ? &agent->said_fd : &agent->link_fd) = ends[0];
    if (fflush(agent->script) == 0 &&
        fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0 &&
        sendfile(ends[0], fileno(agent->script), &(off_t){0}, (size_t)length) ==
            length)
        rc = start(agent, command, ends[1],
                   agent->is_dialogue ? ends[1] : agent->said_fd);
    else
        rc = tool_fail(agent->host, "its script cannot be sent");
    close(ends[1]);
    return rc;
}

static int start_step(struct agent *const *agents, unsigned count)
{
    struct step_script *scripts = calloc(count, sizeof(*scripts));
    struct step *step = NULL;
    pid_t srun;

    if (scripts == NULL)
        return tool_fail_memory("srun");
    for (unsigned i = 0; i < count; i++) {
        fflush(agents[i]->script);
        scripts[i] = (struct step_script){
            agents[i]->host, fileno(agents[i]->script), agents[i]->tail,
            agents[i]->is_dialogue || agents[i]->is_held};
    }
    srun = step_start(AGENTS_STEP, step_variables, scripts, count, &step);
    free(scripts);
    for (unsigned i = 0; srun > 0 && i < count; i++) {
        agents[i]->step = step;
        agents[i]->task = i;
        agents[i]->pid = srun;
        agents[i]->heard_ns = tool_now_ns();
    }
    return srun > 0 ? 0 : -1;
}

/* An agent that has not started has no `pid`. */
static void start_all(const char *command, struct agent *const *agents,
                      unsigned count)
{
    if (count > 1 && strcmp(command, AGENTS_SRUN) == 0)
        start_step(agents, count);
    else
        for (unsigned i = 0; i < count; i++)
            start_alone(agents[i], command);
}

void agents_connect(const char *command, struct agent *const *agents,
                    unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        close(agents[i]->said_fd);
        agents[i]->said_fd = -1;
        agents[i]->is_dialogue = true;
    }
    start_all(command, agents, count);
    for (unsigned i = 0; i < count; i++)
        if (agents[i]->pid == 0)
            agent_fini(agents[i]);
}

/* srun refuses a whole step for one bad node. A step of that node's own lets the
 * others run, and needs no connection. */
const char *agent_advance(struct agent *agent)
{
    int *socket_fd = agent->is_dialogue ? &agent->said_fd : &agent->link_fd;
    int rc;

    if (agent->step == NULL || *socket_fd > 0)
        return NULL;
    if ((rc = step_deliver(agent->step, agent->task)) >= 0)
        *socket_fd = rc;
    if (rc != -EHOSTUNREACH)
        return NULL;
    if (!step_allows_single(agent->step))
        return step_failure(agent->step, agent->task);
    leave_step(agent, false);
    return start_alone(agent, AGENTS_SRUN) == 0 ? NULL : "no agent for it";
}

/* Collect a task's new output. @return true if there will be no more. */
static bool has_left_step(struct agent *agent)
{
    const char *failure = agent_advance(agent);
    char bytes[SAID_MAX];
    ssize_t count;

    if (failure != NULL)
        dprintf(agent->said_fd, "%s\n", failure);
    if (failure != NULL || agent->step == NULL || agent->link_fd == 0)
        return failure != NULL;
    while ((count = recv(agent->link_fd, bytes, sizeof(bytes), 0)) > 0 &&
           write(agent->said_fd, bytes, (size_t)count) == count)
        continue;
    return count >= 0 || errno != EAGAIN;
}

bool agent_has_ended(struct agent *agent)
{
    bool has_ended = agent->pid == 0;

    if (agent->step != NULL)
        has_ended = has_left_step(agent);
    else if (!has_ended)
        has_ended = waitpid(agent->pid, &agent->status, WNOHANG) != 0;
    if (has_ended && agent->step != NULL)
        leave_step(agent, agent->link_fd > 0);
    if (has_ended)
        agent->pid = 0;
    return has_ended;
}

void agent_release(struct agent *agent)
{
    if (agent->is_held && agent->link_fd > 0)
        shutdown(agent->link_fd, SHUT_WR);
}

/* Read the end of the agent's output. @param text  SAID_MAX + 1 bytes. */
static void read_said(const struct agent *agent, char *text)
{
    off_t end = lseek(agent->said_fd, 0, SEEK_CUR);
    ssize_t len = pread(agent->said_fd, text, SAID_MAX,
                        end > SAID_MAX ? end - SAID_MAX : 0);

    text[len > 0 ? len : 0] = '\0';
}

void agent_tell_lines(const struct agent *agent, agent_line_fn *tell, void *ctx)
{
    int fd = dup(agent->said_fd);
    FILE *said = fd >= 0 ? fdopen(fd, "r") : NULL;
    char *line = NULL;
    size_t room = 0;

    if (said != NULL)
        rewind(said);
    while (said != NULL && getline(&line, &room, said) > 0) {
        line[strcspn(line, "\r\n")] = '\0';
        tell(ctx, agent->host, line);
    }
    free(line);
    if (said != NULL)
        fclose(said);
}

static bool is_silent(struct agent *agent)
{
    uint64_t bytes = (uint64_t)lseek(agent->said_fd, 0, SEEK_CUR);

    if (bytes != agent->heard_bytes)
        agent->heard_ns = tool_now_ns();
    agent->heard_bytes = bytes;
    return agent->silence_ns != 0 &&
           tool_now_ns() - agent->heard_ns >
               agent->silence_ns * (bytes == 0 ? START_SILENCES : 1);
}

static void note_progress(struct agent *agent, uint64_t done_bytes)
{
    if (agent->progress == NULL || done_bytes <= agent->done_bytes)
        return;
    progress_add(agent->progress, done_bytes - agent->done_bytes);
    agent->done_bytes = done_bytes;
}

/* True if the agent has ended, has printed its verdict, or is silent. */
static bool is_done(struct agent *agent)
{
    /* Check for the end first: the output is complete then. */
    bool has_ended = agent_has_ended(agent);
    char text[SAID_MAX + 1], *line, *end;

    read_said(agent, text);
    for (line = text; (line = strstr(line, AGENTS_VERDICT)) != NULL;
         line = end) {
        line += strlen(AGENTS_VERDICT);
        end = line + strcspn(line, "\r\n");
        if (strncmp(line, "here", 4) == 0)
            note_progress(agent, strtoull(line + 4, NULL, 10));
        else if (*end != '\0')
            snprintf(agent->verdict, sizeof(agent->verdict), "%.*s",
                     (int)(end - line), line);
    }
    return has_ended || agent->verdict[0] != '\0' || is_silent(agent);
}

void agent_end(struct agent *agent)
{
    uint64_t deadline_ns = tool_now_ns() + END_NS;

    if (agent->step != NULL && agent->link_fd > 0 && !agent->is_held)
        send(agent->link_fd, &(char){STEP_KILL}, 1, MSG_NOSIGNAL);
    if (agent->step != NULL)
        leave_step(agent, false);
    if (agent->pid == 0)
        return;
    kill(-agent->pid, SIGTERM);
    while (waitpid(agent->pid, &agent->status, WNOHANG) == 0) {
        if (tool_now_ns() > deadline_ns)
            kill(-agent->pid, SIGKILL);
        thread_sleep(10 * NS_PER_MS);
    }
    agent->pid = 0;
}

void agent_kill(struct agent *agent)
{
    if (agent->step == NULL && agent->pid != 0)
        kill(-agent->pid, SIGKILL);
    agent_end(agent);
}

/* Print the end of the agent's output as errors of its host. The greeting is
 * left out, and sets *has_begun_out.
 * @return the number of lines printed. */
static unsigned print_said(const struct agent *agent, bool *has_begun_out)
{
    char text[SAID_MAX + 1], *line = text, *next;
    unsigned n = 0;

    *has_begun_out = false;
    read_said(agent, text);
    for (; *line != '\0'; line = next) {
        next = line + strcspn(line, "\n");
        next += *next == '\n';
        if (strncmp(line, AGENTS_ALIVE, strlen(AGENTS_ALIVE)) == 0) {
            *has_begun_out = true;
            continue;
        }
        if (strncmp(line, "capstan: ", 9) == 0)
            line += 9;
        tool_error(agent->host, "%.*s", (int)strcspn(line, "\r\n"), line);
        n++;
    }
    return n;
}

static void print_failure(struct agent *agent, const char *command,
                          bool is_late)
{
    bool has_begun;
    unsigned nlines = print_said(agent, &has_begun);

    agent->is_reached = has_begun && !is_late;
    if (!has_begun)
        tool_error(agent->host,
                   "%s: `%s %s true` must work here, and ask nothing",
                   is_late ? "no answer in time" : "not reached", command,
                   agent->host);
    else if (is_late && agent->silence_ns != 0)
        tool_error(agent->host, "does not answer");
    else if (is_late)
        tool_error(agent->host, "not done in time; --wait allows for more");
    else if (WIFEXITED(agent->status) &&
             WEXITSTATUS(agent->status) == STATUS_NO_PROGRAM)
        tool_error(agent->host, "Capstan must be installed there, as it is "
                                "here or in the PATH of ssh's commands");
    else if (nlines == 0 && agent->status == -1)
        tool_error(agent->host, "ended with no word");
    else if (nlines == 0)
        tool_error(agent->host, "ended with status %d, and no word",
                   WIFEXITED(agent->status) ? WEXITSTATUS(agent->status)
                                            : 128 + WTERMSIG(agent->status));
}

static unsigned count_done(struct agent *agents, unsigned count)
{
    unsigned n = 0;

    for (unsigned i = 0; i < count; i++)
        n += agents[i].verdict[0] != '\0' || is_done(&agents[i]);
    return n;
}

static void wait_all(struct agent *agents, unsigned count, uint64_t deadline_ns,
                     const char *noun, bool is_kept)
{
    struct progress progress;
    unsigned done = 0, n;

    progress_start_count(&progress, noun);
    progress.is_shown &= count > 0 && agents->progress == NULL;
    while (done < count && tool_now_ns() < deadline_ns &&
           (is_kept || !tool_interrupted())) {
        n = count_done(agents, count);
        progress_add(&progress, n - done);
        done = n;
        if (done < count)
            thread_sleep(10 * NS_PER_MS);
    }
    progress_stop(&progress);
}

int agents_run(const char *command, struct agent *agents, unsigned count,
               uint64_t deadline_ns, const char *noun, bool is_kept)
{
    struct agent **list = calloc(count + 1, sizeof(struct agent *));
    int rc = 0;

    if (list == NULL)
        return tool_fail_memory(noun);
    for (unsigned i = 0; i < count; i++)
        list[i] = &agents[i];
    start_all(command, list, count);
    free(list);
    wait_all(agents, count, deadline_ns, noun, is_kept);
    for (unsigned i = 0; i < count; i++) {
        bool is_late = agents[i].pid != 0;

        if (agents[i].verdict[0] != '\0') {
            agents[i].is_reached = true;
            continue;
        }
        agent_end(&agents[i]);
        if (is_kept || !tool_interrupted())
            print_failure(&agents[i], command, is_late);
        rc = -1;
    }
    return rc;
}
