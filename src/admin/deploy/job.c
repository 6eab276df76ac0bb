/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A job's mark and its state file. Both are replaced by rename, so SIGKILL
 * leaves the old text or the new one.
 */
#include "admin/deploy/job.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/deploy/agents.h"
#include "admin/deploy/hosts.h"
#include "admin/deploy/slurm.h"
#include "base/machine.h"
#include "base/own_cluster.h"
#include "base/textfile.h"
#include "console/tool.h"

#define MARK_FORMAT                                                            \
    "job %u attempt %u flags %u\nowner %" PRIx64 " %d %" PRIu64 "\n"
#define PLAIN_LETTERS                                                          \
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-"

static const char *const state_words[] = {"running\n", "exporting\n", "kept\n"};

static FILE *begin_file(const char *path, char *next)
{
    tool_path(next, "%s.%d", path, (int)getpid());
    return fopen(next, "we");
}

static int commit_file(FILE *file, const char *next, const char *path)
{
    if (file != NULL && (ferror(file) | fclose(file)) == 0 &&
        rename(next, path) == 0)
        return 0;
    tool_error(path, "cannot write: %m");
    unlink(next);
    return -1;
}

bool job_read(const char *root, struct job *job_out)
{
    struct job job = {.number = 0};
    char path[PATH_MAX];
    int fields;

    tool_path(path, "%s/" JOB_MARK, root);
    fields = textfile_scan(path, MARK_FORMAT "%4095[^\n]", &job.number,
                           &job.attempt, &job.flags, &job.machine, &job.pid,
                           &job.start_ticks, job.state_file);
    if (fields >= 6)
        *job_out = job;
    return fields >= 6;
}

int job_protect_root(const char *root)
{
    struct job job;

    if (job_read(root, &job) && (job.flags & JOB_SCRATCH) &&
        chmod(root, S_IRWXU) != 0)
        return tool_fail(root, "cannot be closed to other users: %m");
    return 0;
}

int job_mark(const char *root, unsigned flags, struct job *job_out)
{
    struct job old, job = {.number = slurm_job(),
                           .attempt = slurm_attempt(),
                           .flags = flags,
                           .machine = machine_number(MACHINE_BOOT_ID),
                           .pid = flags & JOB_RUN ? getpid() : slurm_script()};
    char path[PATH_MAX], next[PATH_MAX];
    struct process_status owner;
    FILE *file;

    if (process_status(job.pid, &owner))
        job.start_ticks = owner.start_ticks;
    if (job_read(root, &old))
        tool_path(job.state_file, "%s", old.state_file);
    else if (own_cluster_name(path) &&
             (mkdir(dirname(path), 0777) == 0 || access(path, W_OK) == 0))
        tool_path(job.state_file, "%s/job-%u.%u.%" PRIx64 ".state", path,
                  job.number, job.attempt, job.machine + tool_now_ns());
    tool_path(path, "%s/" JOB_MARK, root);
    if ((file = begin_file(path, next)) != NULL)
        fprintf(file, MARK_FORMAT "%s\n", job.number, job.attempt, job.flags,
                job.machine, job.pid, job.start_ticks, job.state_file);
    if (commit_file(file, next, path) != 0 || job_protect_root(root) != 0)
        return -1;
    *job_out = job;
    return 0;
}

bool job_is_ours(const struct job *job)
{
    return job->number == slurm_job() && job->attempt == slurm_attempt();
}

bool job_is_led_here(const struct job *job)
{
    return job->machine == machine_number(MACHINE_BOOT_ID);
}

bool job_has_owner(const struct job *job)
{
    struct process_status owner;

    return job_is_led_here(job) && process_status(job->pid, &owner) &&
           owner.start_ticks == job->start_ticks;
}

enum job_state job_get_state(const char *root, const struct job *job)
{
    char shared[PATH_MAX], above[PATH_MAX], word[16] = "";
    enum job_state state = JOB_UNKNOWN;
    FILE *file;

    tool_path(shared, "%s/" JOB_SHARED, root);
    tool_path(above, "%s", job->state_file);
    if ((file = fopen(job->state_file, "re")) == NULL)
        return errno == ENOENT && access(shared, F_OK) == 0 &&
                       access(dirname(above), F_OK) == 0
                   ? JOB_RELEASED
                   : JOB_UNKNOWN;
    mknod(shared, S_IFREG | 0666, 0);
    if (fgets(word, sizeof(word), file) != NULL)
        for (enum job_state i = JOB_RUNNING; i < JOB_RELEASED; i++)
            if (strcmp(word, state_words[i]) == 0)
                state = i;
    fclose(file);
    return state;
}

int job_set_state(const char *root, const struct job *job, enum job_state state)
{
    char next[PATH_MAX];
    FILE *file;

    assert(state != JOB_UNKNOWN);
    if (job->state_file[0] == '\0')
        return 0;
    if (state == JOB_RELEASED)
        return unlink(job->state_file) == 0 || errno == ENOENT
                   ? 0
                   : tool_fail(job->state_file, "%m");
    if ((file = begin_file(job->state_file, next)) != NULL) {
        fputs(state_words[state], file);
        if (state != JOB_RUNNING)
            job_print_rescue(root, file);
    }
    return commit_file(file, next, job->state_file);
}

static void print_rescue_here(const char *root, FILE *out)
{
    fputs("capstan run --rescue ", out);
    if (root[strspn(root, PLAIN_LETTERS)] == '\0')
        fputs(root, out);
    else
        agent_quote(out, root);
}

static void print_rescue_wrapped(const char *root, FILE *out)
{
    char command[5 * PATH_MAX] = "";
    FILE *text = fmemopen(command, sizeof(command), "w");

    if (text != NULL) {
        print_rescue_here(root, text);
        fclose(text);
    }
    fputs("--wrap ", out);
    agent_quote(out, command);
}

static void print_option(FILE *out, const char *option, const char *variable)
{
    const char *value = getenv(variable);

    if (value == NULL || *value == '\0')
        return;
    fprintf(out, " %s ", option);
    agent_quote(out, value);
}

/* It must run on the owner's host: the first node, or where salloc ran. */
void job_print_rescue(const char *root, FILE *out)
{
    const char *nodes = slurm_job() != 0 ? getenv("SLURM_JOB_NODELIST") : NULL;
    bool is_batch = nodes != NULL && getenv("SLURMD_NODENAME") != NULL;

    if (nodes != NULL) {
        fprintf(out, "%s -N %u -w ", is_batch ? "sbatch" : "salloc",
                own_cluster_job_number(getenv("SLURM_JOB_NUM_NODES")));
        agent_quote(out, nodes);
        print_option(out, "-p", "SLURM_JOB_PARTITION");
        print_option(out, "-A", "SLURM_JOB_ACCOUNT");
        fputc(' ', out);
    }
    (is_batch ? print_rescue_wrapped : print_rescue_here)(root, out);
    fputc('\n', out);
}

void job_warn_of_kept(const char *state_file)
{
    char *rescue;

    if (textfile_scan(state_file, "%*s %m[^\n]", &rescue) == 1) {
        tool_error(
            "warning",
            "an earlier run has not finished its export, so its data stay. "
            "To give them up, remove %s. To export them:",
            state_file);
        fprintf(stderr, "    %s\n", rescue);
        free(rescue);
    }
}
