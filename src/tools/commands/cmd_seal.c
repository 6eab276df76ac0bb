/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan seal: makes files' contents immutable. A walk hands them to threads,
 * since each seal waits for the devices.
 */
#include <errno.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/tier.h>

#include "transfer/fs/walk.h"
#include "console/options.h"
#include "console/progress.h"
#include "transfer/trees/workers.h"
#include "tools/commands/commands.h"

#define JOBS 8

struct sealing {
    struct capstan_session *session;
    struct pool *pool;
    bool is_recursive;
    bool has_failed;
    struct progress progress;
    atomic_bool is_cut_off; /* a server does not answer */
};

struct seal_item {
    uint64_t ino;
    char path[];
};

static int seal_file(void *ctx, struct capstan_session *session,
                     void *thread_state, void *job_p)
{
    struct sealing *all = ctx;
    struct seal_item *job = job_p;
    int rc = all->is_cut_off ? -ECANCELED : capstan_seal(session, job->ino);

    if (rc == 0)
        progress_add(&all->progress, 1);
    else if (rc != -ECANCELED)
        tool_session_error(session, job->path);
    if (rc == -ETIMEDOUT)
        all->is_cut_off = true;
    free(job);
    return rc == 0 ? 0 : -1;
}

static void drop_job(void *ctx, void *job)
{
    free(job);
}

static bool is_stopped(void *ctx)
{
    return ((struct sealing *)ctx)->is_cut_off;
}

static int refuse(struct sealing *all, const char *path, const char *cause)
{
    tool_error(path, "%s", cause);
    all->has_failed = true;
    return -1;
}

static int on_entry(void *ctx, const struct walk_entry *entry)
{
    size_t size = strlen(entry->path) + 1;
    struct sealing *all = ctx;
    struct seal_item *job;

    if (entry->stat->type == CAPSTAN_DIRECTORY)
        return all->is_recursive
                   ? 0
                   : refuse(all, entry->path,
                            "is a directory; -r seals the files in it");
    if (entry->stat->type != CAPSTAN_FILE)
        return entry->depth > 0
                   ? 0
                   : refuse(all, entry->path, "is not a regular file");
    job = malloc(sizeof(*job) + size);
    if (job == NULL)
        return refuse(all, entry->path, strerror(ENOMEM));
    job->ino = entry->stat->ino;
    memcpy(job->path, entry->path, size);
    pool_add(all->pool, job);
    return 0;
}

/* Seal the file or tree that an operand names, following it if it is a link. */
static void seal_operand(struct sealing *all, const char *path)
{
    const struct walk walk = {.session = all->session,
                              .depth_max = UINT_MAX,
                              .found = on_entry,
                              .is_stopped = is_stopped,
                              .ctx = all};
    struct capstan_stat stat;
    int rc = capstan_stat(all->session, path, &stat);

    if (rc != 0)
        tool_session_error(all->session, path);
    if (rc == -ETIMEDOUT)
        all->is_cut_off = true;
    if (rc != 0 || walk_from(&walk, path, &stat) != 0)
        all->has_failed = true;
}

int cmd_seal(const struct tool_command *command, int argc, char **argv)
{
    struct sealing all = {.session = NULL};
    struct tool_place place = {0};
    uint64_t jobs = JOBS;
    const struct pool_ops ops = {
        .place = &place, .ctx = &all, .work = seal_file, .drop = drop_job};
    const struct option_row rows[] = {
        OPT_FLAG('r', "recursive", &all.is_recursive,
                 "seal all files below directories"),
        OPT_SIZE('j', "jobs", "N", &jobs, 1, POOL_JOBS_MAX,
                 "files to seal at once (8)"),
        TOOL_PLACE_OPTIONS(&place), OPTIONS_END};
    int first = options_or_exit(command, rows, argc, argv), rc;

    all.session = tool_session_or_exit(&place);
    tool_catch_interrupts();
    progress_start_count(&all.progress, "sealed");
    rc = pool_start(&ops, all.is_recursive ? (unsigned)jobs : 1, all.session,
                    &all.pool);
    if (rc == 0) {
        for (int i = first; i < argc && !all.is_cut_off && !tool_interrupted();
             i++)
            seal_operand(&all, tool_remote(argv[i]));
        rc = pool_end(&all.pool);
    }
    progress_stop(&all.progress);
    capstan_session_close(&all.session);
    tool_end_if_interrupted();
    return rc != 0 || all.has_failed ? TOOL_FAILED : TOOL_OK;
}
