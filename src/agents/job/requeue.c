/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Requeues the job of `capstan run`, as long as it gets further.
 *
 *     ~/.capstan/job-ID.stalls    attempts in a row that have committed only appends
 *
 * The file exists only between such an attempt and the next. Nodes that do not
 * share the home directory count by themselves.
 */
#include "agents/job/run.h"

#include <inttypes.h>
#include <libgen.h>
#include <unistd.h>

#include "admin/deploy/slurm.h"
#include "base/own_cluster.h"
#include "base/textfile.h"

static bool name_file(char *path)
{
    char own[PATH_MAX];

    if (slurm_job() == 0 || !own_cluster_name(own))
        return false;
    tool_path(path, "%s/job-%u.stalls", dirname(own), slurm_job());
    return true;
}

/* Without an output, progress cannot be seen. */
static bool has_stalled(const struct run *run)
{
    bool has_output = false;

    for (unsigned i = 0; i < run->npaths; i++) {
        if (run->paths[i].is_output && run->paths[i].out.saves > 0)
            return false;
        has_output |= run->paths[i].is_output;
    }
    return has_output && !run->has_rescued;
}

/* Read the count of the earlier attempts, and remove it. */
static uint64_t take_stalls(const char *path)
{
    uint64_t stalls = 0;

    if (slurm_attempt() > 0)
        textfile_scan(path, "%" SCNu64, &stalls);
    unlink(path);
    return stalls;
}

static int write_stalls(const char *path, uint64_t stalls)
{
    FILE *file = fopen(path, "we");

    if (file == NULL)
        return -1;
    fprintf(file, "%" PRIu64 "\n", stalls);
    return fclose(file);
}

/* Slurm would also requeue a job that its user has just cancelled. */
void run_requeue(const struct run *run, int number)
{
    char path[PATH_MAX] = "";
    uint64_t stalls;
    uint32_t left_sec;

    if (!run->is_requeueing || slurm_job() == 0)
        return;
    stalls = name_file(path) ? take_stalls(path) : 0;
    stalls = has_stalled(run) && run->attempts > 0 ? stalls + 1 : 0;
    if (number == 0 || slurm_time_left(&left_sec) != 0)
        return;
    if (stalls > 0 && stalls >= run->attempts) {
        tool_error("--requeue",
                   "job %u is not requeued: %" PRIu64
                   " attempt%s brought no new commit. Let the program save "
                   "when it is warned, or give the job more time; --attempts "
                   "allows more",
                   slurm_job(), stalls,
                   stalls == 1 ? " has" : "s in a row have");
        return;
    }
    if (stalls > 0 && write_stalls(path, stalls) != 0)
        tool_error(path, "cannot count this attempt: %m");
    tool_error("run", "requeueing job %u", slurm_job());
    if (slurm_requeue() == 0)
        return;
    unlink(path);
    tool_error("--requeue",
               "Slurm refuses; submit the job with `sbatch --requeue`");
}
