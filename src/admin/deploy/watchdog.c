/* SPDX-License-Identifier: BSD-3-Clause */
/*
 *  1. Wait until the process is gone.
 *  2. Lock its pid file. A stop holds that lock until it has removed the file, so
 *     a file that still has the old number tells a death from a stop.
 *  3. Start the process as a child, whose status then gives the next death's cause.
 *
 * A killed server has lost no acknowledged write, and its clients repeat their
 * requests. Possible failure modes are: the dead process still holds its port,
 * which the pauses outlast; and a process that dies again and again.
 */
#include "admin/deploy/watchdog.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/deploy/agents.h"
#include "admin/deploy/etcd.h"
#include "admin/deploy/job.h"
#include "base/clock.h"
#include "base/format.h"
#include "base/textfile.h"
#include "base/thread.h"
#include "console/tool.h"

constexpr unsigned DEATHS_MAX = 6; /* in a row, none after STABLE_NS */
constexpr uint64_t STABLE_NS = 60 * NS_PER_SEC;
constexpr uint64_t TICK_NS =
    100 * NS_PER_MS; /* and the first pause; they double */
constexpr uint64_t ANSWER_NS = 15 * NS_PER_SEC;

bool watchdog_start(const char *root, const char *name)
{
    const struct process watchdog = {.program = "/proc/self/exe",
                                     .argv = PROCESS_WORDS("capstan", "part",
                                                           "--root", root,
                                                           "--watchdog", name),
                                     .directory = "/",
                                     .in = PROCESS_NULL,
                                     .out = PROCESS_NULL,
                                     .err = PROCESS_NULL,
                                     .is_detached = true};
    struct job job;
    pid_t pid;

    if (!job_read(root, &job) || !(job.flags & JOB_RUN) || !job_is_ours(&job))
        return false;
    unlink(FORMATTED("%s/%s.cause", root, name));
    if ((pid = process_start(&watchdog)) < 0)
        tool_error(name, "will not be restarted: %s", strerror(-pid));
    return pid > 0;
}

static void start(const char *root, const char *name)
{
    char program[PATH_MAX];
    unsigned number;

    if (sscanf(name, "etcd%u", &number) == 1)
        deploy_etcd_start(root, number);
    else if (sscanf(name, "s%u", &number) == 1 &&
             deploy_find_server(program) == 0)
        deploy_start(root, number, program);
}

/* @param status  as from wait(2); -1: there was no child. */
static void write_cause(const char *root, const char *name, int status)
{
    char path[PATH_MAX];

    tool_path(path, "%s/%s.cause", root, name);
    if (status == -1)
        textfile_print(path, "it could not be started");
    else if (WIFEXITED(status))
        textfile_print(path, "it has ended with status %d",
                       WEXITSTATUS(status));
    else if (WTERMSIG(status) == SIGKILL)
        textfile_print(path, "it got SIGKILL, as when memory runs out");
    else
        textfile_print(path, "it got signal %d (%s)", WTERMSIG(status),
                       strsignal(WTERMSIG(status)));
}

/* Servers that are killed with their job stay dead. In Slurm, which ends all that a
 * job leaves, they are needed for the last export. */
static bool is_abandoned(const char *root)
{
    struct job job;

    return !job_read(root, &job) ||
           (job.number == 0 && job_is_led_here(&job) && !job_has_owner(&job));
}

int watchdog_run(const char *root, const char *name)
{
    pid_t pid = deploy_pid_read(root, name);
    unsigned deaths = 0;

    for (;;) {
        uint64_t started_ns = tool_now_ns();
        int status = -1, lock_fd;

        if (wait(&status) < 0)
            while (pid != 0 && deploy_process(root, name) == pid)
                thread_sleep(TICK_NS);
        deaths = tool_now_ns() - started_ns < STABLE_NS ? deaths + 1 : 1;
        if (deploy_pid_read(root, name) == pid)
            thread_sleep(TICK_NS << (deaths - 1));
        lock_fd = deploy_pid_lock(root, name);
        if (pid == 0 || deploy_pid_read(root, name) != pid ||
            is_abandoned(root))
            return 0;
        if (deaths < DEATHS_MAX)
            start(root, name);
        if ((pid = deploy_pid_read(root, name)) == 0 || deaths == DEATHS_MAX) {
            write_cause(root, name, pid != 0 ? status : -1);
            return -1;
        }
        close(lock_fd);
    }
}

static void print_line(void *ctx, const char *host, const char *line)
{
    if (strncmp(line, AGENTS_VERDICT, strlen(AGENTS_VERDICT)) != 0)
        tool_error(host, "%s", line);
}

bool watchdog_has_given_up(const char *root, const char *name)
{
    struct hosts hosts = {0};
    bool is_here = hosts_read(root, &hosts) != 0, is_dead = false;
    unsigned host =
        is_here ? 0 : hosts_of_server(&hosts, (unsigned)atoi(name + 1));
    struct agent agent;

    if (host != HOSTS_NONE &&
        agent_init(&agent, is_here ? "localhost" : hosts.list[host].name) ==
            0) {
        fputs("file=", agent.script);
        agent_quote(agent.script, FORMATTED("%s/%s", root, name));
        fputs("\nif [ -e \"$file.cause\" ]; then tail -n 10 \"$file.log\"\n"
              "echo \"" AGENTS_VERDICT "dead $(cat \"$file.cause\")\"\n"
              "else echo \"" AGENTS_VERDICT "lives\"; fi\n",
              agent.script);
        agents_run(is_here ? AGENTS_HERE : hosts_agent(&hosts), &agent, 1,
                   tool_now_ns() + ANSWER_NS, "hosts have answered", false);
        if ((is_dead = strncmp(agent.verdict, "dead ", 5) == 0)) {
            tool_error(agent.host,
                       "server %s dies again and again, so the job ends. "
                       "The last time, %s. Its log ends with:",
                       name, agent.verdict + 5);
            agent_tell_lines(&agent, print_line, nullptr);
        }
        agent_fini(&agent);
    }
    hosts_destroy(&hosts);
    return is_dead;
}
