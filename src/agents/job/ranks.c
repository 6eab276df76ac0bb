/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A rank has a variable that its launcher sets, and its parent lacks it. It is
 * not LOCAL_RANK: Lightning's first rank starts the others, and has none.
 */
#include "agents/job/ranks.h"

#include <dirent.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/deploy/agents.h"
#include "admin/deploy/hosts.h"
#include "base/clock.h"
#include "console/tool.h"

#define ANSWER_NS (15 * NS_PER_SEC)

static const char *const variables[] = {
    [LAUNCHER_TORCHRUN] = "TORCHELASTIC_RUN_ID",
    [LAUNCHER_MPIRUN] = "OMPI_COMM_WORLD_RANK",
    [LAUNCHER_ACCELERATE] = "ACCELERATE_MIXED_PRECISION"};

bool ranks_is_of(pid_t pid, enum launcher launcher)
{
    const char *name = variables[launcher];
    struct process_status status;

    /* If the user has set it, it tells nothing. */
    return getenv(name) == NULL && process_has_variable(pid, name, NULL) &&
           process_status(pid, &status) &&
           !process_has_variable(status.parent, name, NULL);
}

static bool has_our(pid_t pid, const char *name)
{
    return getenv(name) != NULL &&
           process_has_variable(pid, name, getenv(name));
}

static unsigned signal_ranks(enum launcher launcher, int number)
{
    const struct dirent *entry;
    DIR *dir = opendir("/proc");
    unsigned count = 0;

    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        pid_t pid = atoi(entry->d_name);

        /* A machine can be several of Slurm's nodes. */
        if (pid > 0 && ranks_is_of(pid, launcher) &&
            has_our(pid, "SLURM_JOB_ID") && has_our(pid, "SLURMD_NODENAME"))
            count += kill(pid, number) == 0;
    }
    if (dir != NULL)
        closedir(dir);
    return count;
}

unsigned ranks_signal_here(int number)
{
    unsigned count = signal_ranks(LAUNCHER_TORCHRUN, number);

    return count > 0 ? count : signal_ranks(LAUNCHER_ACCELERATE, number);
}

static bool ask_nodes(int number)
{
    static struct agent agents[HOSTS_MAX];
    struct hosts hosts = {0};
    bool has_any = false;

    if (hosts_of_job(&hosts) != 0)
        return false;
    for (unsigned i = 0; i < hosts.count; i++) {
        if (agent_init(&agents[i], hosts.list[i].name) != 0)
            return false;
        hosts_write_program(agents[i].script, "part");
        fprintf(agents[i].script, " --warn %d </dev/null\n", number);
    }
    agents_run(AGENTS_SRUN, agents, hosts.count, tool_now_ns() + ANSWER_NS,
               "nodes are warned", true);
    for (unsigned i = 0; i < hosts.count; i++)
        has_any |= atoi(agents[i].verdict) > 0;
    return has_any;
}

/* A child does it, since agents take many descriptors. */
bool ranks_signal_nodes(int number)
{
    int status = -1;
    pid_t pid;

    fflush(NULL);
    if ((pid = fork()) == 0)
        _exit(!ask_nodes(number));
    return pid > 0 && waitpid(pid, &status, 0) == pid && status == 0;
}
