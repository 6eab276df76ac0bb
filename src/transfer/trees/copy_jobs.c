/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copies files in a thread pool (workers.h), with a copier for each thread.
 */
#include "transfer/trees/copy_jobs.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <capstan/tier.h>

#include "base/hash.h"
#include "console/tool.h"
#include "transfer/fs/batch.h"
#include "transfer/fs/directory.h"
#include "transfer/fs/identity.h"
#include "transfer/copy/copy.h"

#define TREE_JOBS 4

struct copy_job {
    struct copy copy;
    struct preserve kept; /* has the source, also if nothing is kept */
    bool *is_copied_out;  /* may be NULL */
    int rc;               /* after a batch; -EAGAIN: it is still due */
    char paths[];
};

static int create_state(void *ctx, struct capstan_session *session,
                        void **state_out)
{
    const struct copy_jobs *jobs = ctx;
    const struct tree_options *opts = jobs->opts;
    struct copier *copier = *state_out = calloc(1, sizeof(*copier));

    if (copier != NULL)
        *copier = (struct copier){
            .from = directory_open(opts->is_from_remote ? session : NULL, NULL,
                                   tool_interrupted),
            .to = directory_open(opts->is_to_remote ? session : NULL, NULL,
                                 tool_interrupted),
            .progress = jobs->progress,
            .guard = {.index = jobs->origins, .session = session},
            .layout = {.stripe_size = (uint32_t)opts->stripe_size,
                       .width = (uint16_t)opts->width},
            .is_forced = true};
    if (copier == NULL || copier->from == NULL || copier->to == NULL)
        return tool_fail_memory("copy");
    copier->from->reads_any_version = true;
    copier->to->overwrites = copier->to->skips_sync = true;
    return 0;
}

static void destroy_state(void *thread_state)
{
    struct copier *copier = thread_state;

    if (copier == NULL)
        return;
    fs_close(copier->from);
    fs_close(copier->to);
    copier_fini(copier);
    free(copier);
}

static int say(const struct copier *copier, int rc)
{
    if (rc != 0)
        tool_say("%s", copier->failed->error);
    return rc == 0 ? 0 : -1;
}

/* Handle a copy onto itself. As for cp(1) that is an error, unless two versions
 * share the file. */
static int refuse_same(struct capstan_session *session,
                       const struct side_entry *there)
{
    struct capstan_tier_stat tier;

    if (there->stat.nlink > 1 &&
        capstan_tier_stat(session, there->stat.ino, &tier) == 0 &&
        tier.state >= CAPSTAN_SEALED)
        return 0;
    return tool_fail(there->path, "is the file that was to be copied");
}

/* Copy one file. A destination with several names is overwritten in place, so
 * the jobs for its names take turns. */
static int copy_one(struct copy_jobs *jobs, struct copier *copier,
                    struct copy_job *job)
{
    struct capstan_session *session = copier->to->session;
    struct side_entry there = {.side = {session}, .path = job->copy.to};
    bool is_stream = session == NULL && strcmp(there.path, "-") == 0;
    int rc = job->copy.is_free || is_stream
                 ? -ENOENT
                 : side_stat(&there.side, there.path, true, &there.stat);
    pthread_mutex_t *lock =
        &jobs->locks[hash_ino(there.stat.ino) % COPY_JOBS_LOCKS];

    job->kept.source.side.session = copier->from->session;
    if (rc != 0 && rc != -ENOENT)
        return side_fail(&there.side, there.path, rc);
    if (rc == 0 && identity_is_same(&job->kept.source, &there))
        return refuse_same(session != NULL ? session : copier->from->session,
                           &there);
    if (there.stat.nlink > 1)
        pthread_mutex_lock(lock);
    rc = copy_file(copier, &job->copy);
    if (there.stat.nlink > 1)
        pthread_mutex_unlock(lock);
    if (is_stream && rc == -EPIPE)
        tool_end_if_unread();
    return say(copier, rc);
}

/* Seal and link one file, by inode number, so that the linked file is the
 * sealed one. */
static int link_one(struct copy_jobs *jobs, struct capstan_session *session,
                    const struct copy_job *job)
{
    const struct side side = {session};
    char name[NAME_MAX + 1];
    uint64_t ino, dir, there;
    int rc;

    if (jobs->is_timed_out)
        return -1;
    capstan_session_set_directory(session, jobs->top);
    rc = capstan_resolve(session, job->copy.from.key, 0, &ino);
    if (rc == 0)
        rc = capstan_seal(session, ino);
    if (rc == -EPERM)
        return tool_fail(
            job->copy.from.key,
            "only its owner, user %u, can seal it, by `capstan clone`",
            (unsigned)job->kept.source.stat.uid);
    if (rc == 0)
        rc = capstan_resolve_parent(session, job->copy.to, &dir, name);
    if (rc == 0)
        rc = capstan_link_at(session, ino, dir, name, NULL);
    /* A batch has made the link, and could not tell whether it had lasted. */
    if (rc == -EEXIST &&
        capstan_resolve(session, job->copy.to, 0, &there) == 0 && there == ino)
        rc = 0;
    if (rc == -ETIMEDOUT)
        jobs->is_timed_out = true;
    if (rc != 0)
        return side_fail(&side, job->copy.from.key, rc);
    progress_add(jobs->progress, 1);
    return 0;
}

static void drop(void *ctx, void *job)
{
    free(job);
}

/* Free a job that was tried. @return rc. */
static int end_job(struct copy_job *job, int rc)
{
    if (job->is_copied_out != NULL)
        *job->is_copied_out = rc == 0;
    free(job);
    return rc;
}

static int work(void *ctx, struct capstan_session *session, void *thread_state,
                void *job)
{
    struct copy_jobs *jobs = ctx;
    int rc = jobs->opts->is_linked ? link_one(jobs, session, job)
                                   : copy_one(jobs, thread_state, job);

    return end_job(job, rc);
}

/* Free a job after its batch; first do it singly if it was left undone. */
static int finish(struct copy_jobs *jobs, struct capstan_session *session,
                  void *thread_state, struct copy_job *job)
{
    int rc = job->rc == 0 ? 0 : -1;

    if (job->rc == -EAGAIN && !tool_interrupted())
        return work(jobs, session, thread_state, job);
    return end_job(job, rc);
}

static uint64_t weigh(void *ctx, const void *job_p)
{
    const struct tree_options *opts = ((const struct copy_jobs *)ctx)->opts;
    const struct copy_job *job = job_p;

    if (job->copy.from.type != FS_FILE || strcmp(job->copy.to, "-") == 0)
        return POOL_ALONE;
    return opts->is_linked ? 0 : job->copy.from.size;
}

static void link_batch(struct copy_jobs *jobs, struct capstan_session *session,
                       struct copy_job **all, size_t count)
{
    struct batch batch;

    capstan_session_set_directory(session, jobs->top);
    batch_begin(&batch, &(struct side){session});
    for (size_t i = 0; i < count; i++)
        batch_add(&batch, all[i]->copy.to)->stat.ino = all[i]->copy.from.ino;
    if (*batch.timeout == '\0')
        batch_call(&batch, capstan_batch_clone);
    for (size_t i = 0; i < count && *batch.timeout == '\0'; i++) {
        all[i]->rc = batch.files[i].rc == 0 ? 0 : -EAGAIN;
        progress_add(jobs->progress, batch.files[i].rc == 0);
    }
    if (*batch.timeout != '\0') {
        size_t first = 0;

        while (first + 1 < count && !batch_has_timed_out(&batch, first))
            first++;
        jobs->is_timed_out = true;
        tool_error(all[first]->copy.from.key, "%s", batch.timeout);
    }
    batch_end(&batch);
}

static void copy_batch(struct copier *copier, struct copy_job **all,
                       size_t count)
{
    struct copy *copies[BATCH_FILES] = {NULL};

    for (size_t i = 0; i < count; i++) {
        copies[i] = &all[i]->copy;
        all[i]->kept.source.side.session = copier->from->session;
    }
    if (!copy_batch_stage(copier, copies, count))
        return;
    copy_batch_publish(copier);
    for (size_t i = 0; i < count; i++)
        if ((all[i]->rc = copy_batch_result(copier, i)) != -EAGAIN)
            say(copier, all[i]->rc);
    copy_batch_end(copier);
}

/* Copy or link a batch. Leftover jobs whose bytes are in memory come first,
 * since copy_file() reuses those buffers. */
static int work_many(void *ctx, struct capstan_session *session,
                     void *thread_state, void **jobs_p, size_t count)
{
    struct copy_jobs *jobs = ctx;
    const struct tree_options *opts = jobs->opts;
    struct copy_job *all[BATCH_FILES], *rest[BATCH_FILES];
    size_t nrest = 0;
    int rc = 0;

    for (size_t i = 0; i < count; i++)
        all[i] = jobs_p[i];
    if (!opts->is_linked)
        copy_batch(thread_state, all, count);
    else if (!jobs->is_timed_out)
        link_batch(jobs, session, all, count);
    for (size_t i = 0; i < count; i++)
        if (all[i]->rc == -EAGAIN && all[i]->copy.bytes == NULL)
            rest[nrest++] = all[i];
        else
            rc |= finish(jobs, session, thread_state, all[i]);
    for (size_t i = 0; i < nrest; i++)
        rc |= finish(jobs, session, thread_state, rest[i]);
    return rc;
}

static unsigned count_of(const struct tree_options *opts)
{
    if (opts->jobs > 0)
        return (unsigned)opts->jobs;
    return opts->is_recursive ? TREE_JOBS : 1;
}

int copy_jobs_start(struct copy_jobs *jobs, struct capstan_session *session)
{
    const struct tree_options *opts = jobs->opts;

    jobs->ops = (struct pool_ops){
        .place = session != NULL ? &opts->place : NULL,
        .ctx = jobs,
        .create_state = create_state,
        .destroy_state = destroy_state,
        .work = work,
        .drop = drop,
        .weigh = weigh,
        .work_many = work_many,
    };
    for (size_t i = 0; i < COPY_JOBS_LOCKS; i++)
        pthread_mutex_init(&jobs->locks[i], NULL);
    return pool_start(&jobs->ops, count_of(opts), session, &jobs->pool);
}

void copy_jobs_add(struct copy_jobs *jobs, const struct side_entry *source,
                   const char *to, bool is_free, bool *is_copied_out)
{
    const struct capstan_stat *stat_buf = &source->stat;
    const char *from = source->path;
    size_t from_size = strlen(from) + 1, to_size = strlen(to) + 1;
    struct copy_job *job = malloc(sizeof(*job) + from_size + to_size);

    if (job == NULL) {
        tool_error(from, "%s", strerror(ENOMEM));
        jobs->is_failed = true;
        return;
    }
    *job = (struct copy_job){
        .kept = {.source = {.path = job->paths, .stat = *stat_buf},
                 .is_archive = jobs->opts->is_archive},
        .is_copied_out = is_copied_out,
        .rc = -EAGAIN};
    job->copy =
        (struct copy){.from = directory_entry(
                          memcpy(job->paths, from, from_size), stat_buf, true),
                      .to = memcpy(job->paths + from_size, to, to_size),
                      .kept = jobs->opts->is_kept ? &job->kept : NULL,
                      .is_free = is_free};
    if (!jobs->opts->is_from_remote && strcmp(from, "-") == 0) {
        job->copy.from.type = FS_SPECIAL;
        job->copy.kept = NULL;
        job->kept.source.path = "/dev/stdin";
        side_fstat(STDIN_FILENO, &job->kept.source.stat);
    }
    pool_add(jobs->pool, job);
}

int copy_jobs_wait(struct copy_jobs *jobs)
{
    int rc = pool_wait(jobs->pool);

    jobs->is_failed |= rc != 0;
    return rc;
}

int copy_jobs_end(struct copy_jobs *jobs)
{
    return pool_end(&jobs->pool) != 0 || jobs->is_failed ? -1 : 0;
}
