/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copying as the trade of a crew: each member has buffers of its own.
 */
#include "tools/trees/copy_jobs.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/tier.h>

#include "tools/trees/batch.h"
#include "tools/trees/copy_batch.h"
#include "tools/trees/workers.h"

#define TREE_JOBS 4

struct copy_jobs {
    struct crew_trade trade;
    const struct tree_wish *wish;
    struct progress *progress;
    struct crew *crew;
    struct origin_index *origins;
    bool is_failed; /* beside what crew_end() tells */
    atomic_bool *is_timed_out;
};

static int fit(void *ctx, struct capstan_session *session, void **kit_out)
{
    const struct copy_jobs *jobs = ctx;
    struct copy *copy = calloc(1, sizeof(*copy));

    if (copy == NULL) {
        tool_error("copy", "%s", strerror(ENOMEM));
        return -1;
    }
    *kit_out = copy;
    if (copy_init(copy, session, jobs->progress) != 0)
        return -1;
    copy->is_kept = jobs->wish->is_kept;
    copy->guard.index = jobs->origins;
    copy->stripe_size = (uint32_t)jobs->wish->stripe_size;
    copy->width = (uint16_t)jobs->wish->width;
    return 0;
}

static void unfit(void *kit)
{
    if (kit != NULL)
        copy_fini(kit);
    free(kit);
}

/* As for cp(1), that is a mistake. */
static bool is_onto_itself(const struct tree_wish *wish, const struct side *to,
                           const struct copy_job *job)
{
    struct capstan_stat there;

    return wish->is_from_remote && wish->is_to_remote &&
           side_stat(to, job->to, true, &there) == 0 &&
           there.ino == job->stat.ino;
}

/* Two versions share the file, so there is nothing to copy. */
static bool is_shared(struct capstan_session *session, const struct copy_job *job)
{
    struct capstan_tier_stat tier;

    return job->stat.nlink > 1 &&
           capstan_tier_stat(session, job->stat.ino, &tier) == 0 &&
           tier.state >= CAPSTAN_SEALED;
}

static int copy_one(const struct tree_wish *wish,
                    struct capstan_session *session, struct copy *copy,
                    const struct copy_job *job)
{
    struct side to = {wish->is_to_remote ? session : NULL};
    struct copy_end from_end = {job->from, wish->is_from_remote};
    struct copy_end to_end = {job->to, wish->is_to_remote};
    int rc;

    if (is_onto_itself(wish, &to, job)) {
        if (is_shared(session, job))
            return 0;
        tool_error(job->to, "is the file that was to be copied");
        return -1;
    }
    if ((job->bytes != NULL ? copy_bytes(copy, job->bytes, to_end, &job->stat)
                            : copy_file(copy, from_end, to_end, &job->stat)) != 0)
        return -1;
    if (wish->is_kept && (rc = side_set(&to, job->to, &job->stat)) != 0)
        return side_fail(&to, job->to, rc);
    return 0;
}

/* By number, so that the file that is linked is the one that was sealed. */
static int link_one(struct copy_jobs *jobs, struct capstan_session *session,
                    const struct copy_job *job)
{
    const struct side side = {session};
    char name[NAME_MAX + 1];
    uint64_t ino, dir, there;
    int rc;

    if (*jobs->is_timed_out)
        return -1;
    rc = capstan_resolve(session, job->from, 0, &ino);
    if (rc == 0)
        rc = capstan_seal(session, ino);
    if (rc == -EPERM) {
        tool_error(job->from,
                   "only its owner, user %u, can seal it, by `capstan clone`",
                   (unsigned)job->stat.uid);
        return -1;
    }
    if (rc == 0)
        rc = capstan_resolve_parent(session, job->to, &dir, name);
    if (rc == 0)
        rc = capstan_link_at(session, ino, dir, name, NULL);
    /* A batch has made the link, and could not tell whether it had lasted. */
    if (rc == -EEXIST && capstan_resolve(session, job->to, 0, &there) == 0 &&
        there == ino)
        rc = 0;
    if (rc == -ETIMEDOUT)
        *jobs->is_timed_out = true;
    if (rc != 0)
        return side_fail(&side, job->from, rc);
    progress_add(jobs->progress, 1);
    return 0;
}

static void drop(void *ctx, void *job_p)
{
    struct copy_job *job = job_p;

    (void)ctx;
    free(job->from);
    free(job->to);
    free(job);
}

static int work(void *ctx, struct capstan_session *session, void *kit,
                void *job)
{
    struct copy_jobs *jobs = ctx;
    int rc = jobs->wish->is_linked ? link_one(jobs, session, job)
                                   : copy_one(jobs->wish, session, kit, job);

    drop(ctx, job);
    return rc;
}

/* Do what a batch has left of a job. */
static int finish(struct copy_jobs *jobs, struct capstan_session *session,
                  void *kit, struct copy_job *job)
{
    int rc = job->state == COPY_DONE ? 0 : -1;

    if (job->state == COPY_DUE && !tool_interrupted())
        return work(jobs, session, kit, job);
    drop(jobs, job);
    return rc;
}

static uint64_t weigh(void *ctx, const void *job_p)
{
    const struct tree_wish *wish = ((const struct copy_jobs *)ctx)->wish;
    const struct copy_job *job = job_p;

    if (job->stat.type != CAPSTAN_FILE || strcmp(job->from, "-") == 0 ||
        strcmp(job->to, "-") == 0)
        return CREW_ALONE;
    return wish->is_linked ? 0 : job->stat.size;
}

static void link_batch(struct copy_jobs *jobs, struct capstan_session *session,
                       struct copy_job **all, size_t count)
{
    struct batch batch;

    batch_begin(&batch, &(struct side){session});
    for (size_t i = 0; i < count; i++)
        batch_add(&batch, all[i]->to)->stat.ino = all[i]->stat.ino;
    if (*batch.timeout == '\0')
        batch_call(&batch, capstan_batch_clone);
    for (size_t i = 0; i < count && *batch.timeout == '\0'; i++) {
        all[i]->state = batch.files[i].rc == 0 ? COPY_DONE : COPY_DUE;
        progress_add(jobs->progress, batch.files[i].rc == 0);
    }
    if (*batch.timeout != '\0') {
        size_t first = 0;

        while (first + 1 < count && !batch_has_timed_out(&batch, first))
            first++;
        *jobs->is_timed_out = true;
        tool_error(all[first]->from, "%s", batch.timeout);
    }
    batch_end(&batch);
}

/* The batch's bytes lie in the buffers that copy_file() needs, so the jobs that
 * have them come first. */
static int work_many(void *ctx, struct capstan_session *session, void *kit,
                     void **jobs_p, size_t count)
{
    struct copy_jobs *jobs = ctx;
    const struct tree_wish *wish = jobs->wish;
    struct copy_job *all[BATCH_FILES], *rest[BATCH_FILES];
    size_t nrest = 0;
    int rc = 0;

    for (size_t i = 0; i < count; i++)
        all[i] = jobs_p[i];
    if (!wish->is_linked)
        copy_batch(kit, wish->is_from_remote, wish->is_to_remote, all, count);
    else if (!*jobs->is_timed_out)
        link_batch(jobs, session, all, count);
    for (size_t i = 0; i < count; i++)
        if (all[i]->state == COPY_DUE && all[i]->bytes == NULL)
            rest[nrest++] = all[i];
        else
            rc |= finish(jobs, session, kit, all[i]);
    for (size_t i = 0; i < nrest; i++)
        rc |= finish(jobs, session, kit, rest[i]);
    return rc;
}

static unsigned count_of(const struct tree_wish *wish)
{
    if (wish->jobs > 0)
        return (unsigned)wish->jobs;
    return wish->is_recursive ? TREE_JOBS : 1;
}

int copy_jobs_start(const struct tree_wish *wish,
                    struct capstan_session *session, struct progress *progress,
                    atomic_bool *is_timed_out, struct origin_index *origins,
                    struct copy_jobs **jobs_out)
{
    struct copy_jobs *jobs = calloc(1, sizeof(*jobs));
    bool is_remote = wish->is_from_remote || wish->is_to_remote;

    if (jobs == NULL) {
        tool_error("copy", "%s", strerror(ENOMEM));
        return -1;
    }
    jobs->wish = wish;
    jobs->is_timed_out = is_timed_out;
    jobs->progress = progress;
    jobs->origins = origins;
    jobs->trade = (struct crew_trade){
        .place = is_remote ? &wish->place : NULL,
        .ctx = jobs,
        .fit = fit,
        .unfit = unfit,
        .work = work,
        .drop = drop,
        .weigh = weigh,
        .work_many = work_many,
    };
    if (crew_start(&jobs->trade, count_of(wish), session, &jobs->crew) != 0) {
        free(jobs);
        return -1;
    }
    *jobs_out = jobs;
    return 0;
}

void copy_jobs_add(struct copy_jobs *jobs, const char *from, const char *to,
                   const struct capstan_stat *stat_buf, bool is_free)
{
    struct copy_job *job = calloc(1, sizeof(*job));

    if (job != NULL) {
        *job = (struct copy_job){.from = strdup(from),
                                 .to = strdup(to),
                                 .stat = *stat_buf,
                                 .is_free = is_free};
        if (job->from != NULL && job->to != NULL) {
            crew_add(jobs->crew, job);
            return;
        }
        drop(NULL, job);
    }
    tool_error(from, "%s", strerror(ENOMEM));
    jobs->is_failed = true;
}

void copy_jobs_wait(struct copy_jobs *jobs)
{
    jobs->is_failed |= crew_wait(jobs->crew) != 0;
}

int copy_jobs_end(struct copy_jobs **jobs_p)
{
    struct copy_jobs *jobs = *jobs_p;
    int rc = crew_end(&jobs->crew);

    if (jobs->is_failed)
        rc = -1;
    free(jobs);
    *jobs_p = NULL;
    return rc;
}
