/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/deploy/slurm.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/own_cluster.h"
#include "base/process.h"
#include "base/textfile.h"

#define ANSWER_MAX (16u << 20)
#define NAME_BYTES 64

/* A user's defaults, which would hide jobs or change the recipients. */
static const char *const defaults[] = {
    "SQUEUE_ACCOUNT",   "SQUEUE_FORMAT2", "SQUEUE_LICENSES",     "SQUEUE_NAMES",
    "SQUEUE_PARTITION", "SQUEUE_QOS",     "SQUEUE_STATES",       "SQUEUE_USERS",
    "SCANCEL_BATCH",    "SCANCEL_FULL",   "SCANCEL_INTERACTIVE", NULL};

uint32_t slurm_job(void)
{
    return own_cluster_job_number(own_cluster_job());
}

uint32_t slurm_attempt(void)
{
    return own_cluster_job_number(getenv("SLURM_RESTART_COUNT"));
}

pid_t slurm_script(void)
{
    return (pid_t)own_cluster_job_number(getenv("SLURM_TASK_PID"));
}

bool slurm_is_from_submitter(const char *variable)
{
    struct process_status script;
    char path[32], title[NAME_BYTES] = "";

    if (!process_has_variable(slurm_script(), variable, NULL) ||
        !process_status(slurm_script(), &script))
        return false;
    snprintf(path, sizeof(path), "/proc/%d/cmdline", (int)script.parent);
    textfile_read(path, title, sizeof(title)); /* "slurmstepd: [7.batch]" */
    return strstr(title, ".batch]") != NULL;
}

/* One task of an array has the array's number, which alone names all tasks. */
static const char *job_name(char *name)
{
    const char *array = getenv("SLURM_ARRAY_JOB_ID");
    const char *task = getenv("SLURM_ARRAY_TASK_ID");

    if (array != NULL && task != NULL)
        snprintf(name, NAME_BYTES, "%s_%s", array, task);
    else
        snprintf(name, NAME_BYTES, "%u", slurm_job());
    return name;
}

/* @return the command's output, to be freed, or NULL. */
static char *ask(const char *const *argv)
{
    const struct process process = {.argv = argv,
                                    .variables = defaults,
                                    .in = PROCESS_NULL,
                                    .err = PROCESS_NULL};
    char *text;

    if (process_read(&process, ANSWER_MAX, &text, NULL) == 0)
        return text;
    free(text);
    return NULL;
}

static int order(const char *const *argv)
{
    const struct process process = {
        .argv = argv, .variables = defaults, .in = PROCESS_NULL};

    return process_run(&process) == 0 ? 0 : -1;
}

/* squeue prints [[DAYS-]HOURS:]MINUTES:SECONDS, and INVALID past the limit. */
static uint32_t parse_time(const char *text)
{
    uint32_t seconds = 0;
    char *end;

    if (*text < '0' || *text > '9')
        return strncmp(text, "INVALID", 7) == 0 ? 0 : SLURM_UNLIMITED;
    for (;; text = end + 1) {
        seconds += (uint32_t)strtoul(text, &end, 10);
        if (*end != '-' && *end != ':')
            return seconds;
        seconds *= *end == '-' ? 24 : 60;
    }
}

int slurm_time_left(uint32_t *seconds_out)
{
    char name[NAME_BYTES];
    char *text = ask(
        PROCESS_WORDS("squeue", "-ah", "-o", "%t %L", "-j", job_name(name)));
    int rc = text != NULL ? 1 : -1;

    /* A job that is being signalled shows SI instead of R. */
    if (text != NULL &&
        (strncmp(text, "R ", 2) == 0 || strncmp(text, "SI ", 3) == 0)) {
        *seconds_out = parse_time(strchr(text, ' ') + 1);
        rc = 0;
    }
    free(text);
    return rc;
}

bool slurm_has_ended(uint32_t job)
{
    char *text = ask(PROCESS_WORDS("squeue", "-ah", "--me", "-o", "<%A>"));
    char word[NAME_BYTES];
    bool has_ended;

    snprintf(word, sizeof(word), "<%u>", job);
    has_ended = text != NULL && strstr(text, word) == NULL;
    free(text);
    return has_ended;
}

bool slurm_has_programs(void)
{
    char name[NAME_BYTES], *step;
    char *text = ask(PROCESS_WORDS("squeue", "-ah", "--steps", "-o", "%i %j",
                                   "-j", job_name(name)));
    bool has_any = text == NULL;

    /* The batch script and Slurm's own steps have a word for a number. */
    for (char *rest = text; (step = strsep(&rest, "\n")) != NULL;)
        has_any |= sscanf(step, "%*[^.].%*u %63s", name) == 1 &&
                   strcmp(name, SLURM_STEP_NAME) != 0;
    free(text);
    return has_any;
}

int slurm_signal_steps(int number)
{
    char name[NAME_BYTES], text[NAME_BYTES];

    snprintf(text, sizeof(text), "--signal=%d", number);
    return order(PROCESS_WORDS("scancel", text, job_name(name)));
}

int slurm_requeue(void)
{
    char name[NAME_BYTES];

    return order(PROCESS_WORDS("scontrol", "requeue", job_name(name)));
}
