/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A bounded queue with a lock and three conditions. A thread that cannot open a
 * session still empties the queue, so that no caller waits for it; its jobs
 * count as failed.
 */
#include "tools/trees/workers.h"

#include <dirent.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/fd.h"
#include "fs/batch.h"

#define WAITING_MAX 4096
#define BATCH_MIN 4  /* fewer jobs are done one by one */
#define SHARE_MIN 32 /* of a batch, although other members then stay idle */
/* The descriptors of a thread: its session's own, the connections that it may
 * always have, and the files on both sides. */
#define MEMBER_DESCRIPTORS 12

struct crew {
    const struct crew_trade *trade;
    struct capstan_session
        *session; /* the caller's, when there are no threads */
    void *kit;    /* the same */
    pthread_t threads[CREW_JOBS_MAX];
    unsigned nthreads;
    pthread_mutex_t lock; /* over all below */
    pthread_cond_t may_take;
    pthread_cond_t may_add;
    pthread_cond_t is_idle;
    size_t unfinished;
    void *jobs[WAITING_MAX];
    size_t first, count;
    bool is_over;
    bool is_failed;
};

static int fit(struct crew *crew, struct capstan_session *session,
               void **kit_out)
{
    const struct crew_trade *trade = crew->trade;

    return trade->fit == NULL ? 0 : trade->fit(trade->ctx, session, kit_out);
}

static void unfit(struct crew *crew, void *kit)
{
    if (crew->trade->unfit != NULL)
        crew->trade->unfit(kit);
}

static uint64_t weigh(const struct crew *crew, const void *job)
{
    const struct crew_trade *trade = crew->trade;

    return trade->weigh != NULL ? trade->weigh(trade->ctx, job) : CREW_ALONE;
}

/* How many of the queued jobs form the next batch. Each thread gets its
 * share. */
static size_t batch_size(const struct crew *crew)
{
    size_t most = crew->count / (crew->nthreads > 0 ? crew->nthreads : 1), n = 0;
    uint64_t bytes = 0;

    if (most < SHARE_MIN)
        most = SHARE_MIN;
    for (; n < crew->count && n < most && n < BATCH_FILES; n++) {
        uint64_t own = weigh(crew, crew->jobs[(crew->first + n) % WAITING_MAX]);

        if (own > BATCH_FILE_MAX || (bytes += own) > BATCH_BYTES)
            break;
    }
    return n >= BATCH_MIN ? n : crew->count > 0;
}

/* Wait for jobs. @param jobs  room for a batch. @return 0: no more will come. */
static size_t take(struct crew *crew, void **jobs)
{
    size_t count;

    pthread_mutex_lock(&crew->lock);
    while (crew->count == 0 && !crew->is_over)
        pthread_cond_wait(&crew->may_take, &crew->lock);
    count = batch_size(crew);
    for (size_t i = 0; i < count; i++) {
        jobs[i] = crew->jobs[crew->first];
        crew->first = (crew->first + 1) % WAITING_MAX;
    }
    crew->count -= count;
    pthread_cond_signal(&crew->may_add);
    pthread_mutex_unlock(&crew->lock);
    return count;
}

/* Wait for the next jobs and do them. @return false: no more will come. */
static bool serve_next(struct crew *crew, struct capstan_session *session,
                       void *kit, bool is_able)
{
    const struct crew_trade *trade = crew->trade;
    void *jobs[BATCH_FILES];
    size_t count = take(crew, jobs);
    int rc = -1;

    if (count == 0)
        return false;
    if (!is_able || tool_interrupted())
        for (size_t i = 0; i < count; i++)
            trade->drop(trade->ctx, jobs[i]);
    else if (count == 1)
        rc = trade->work(trade->ctx, session, kit, jobs[0]);
    else
        rc = trade->work_many(trade->ctx, session, kit, jobs, count);
    pthread_mutex_lock(&crew->lock);
    crew->is_failed |= rc != 0;
    crew->unfinished -= count;
    if (crew->unfinished == 0)
        pthread_cond_signal(&crew->is_idle);
    pthread_mutex_unlock(&crew->lock);
    return true;
}

/* Do all queued jobs on the calling thread, if the pool has no threads. */
static void drain(struct crew *crew)
{
    while (crew->nthreads == 0 && crew->count > 0)
        serve_next(crew, crew->session, crew->kit, true);
}

static void *serve(void *arg)
{
    struct capstan_session *session = NULL;
    struct crew *crew = arg;
    void *kit = NULL;
    bool is_able = crew->trade->place == NULL ||
                   tool_session_open(crew->trade->place, &session) == TOOL_OK;

    is_able = is_able && fit(crew, session, &kit) == 0;
    while (serve_next(crew, session, kit, is_able))
        continue;
    unfit(crew, kit);
    capstan_session_close(&session);
    return NULL;
}

/* Start as many of `count` threads as possible; fail only if none starts. */
static int start_threads(struct crew *crew, unsigned count)
{
    while (crew->nthreads < count &&
           pthread_create(&crew->threads[crew->nthreads], NULL, serve, crew) ==
               0)
        crew->nthreads++;
    if (crew->nthreads > 0)
        return 0;
    tool_error("threads", "%s", strerror(EAGAIN));
    return -1;
}

static unsigned count_descriptors(void)
{
    DIR *dir = opendir("/proc/self/fd");
    unsigned count = 0;

    if (dir == NULL)
        return fd_peers() + MEMBER_DESCRIPTORS;
    while (readdir(dir) != NULL)
        count++;
    closedir(dir);
    return count;
}

/* Limit the number of threads to what the descriptors allow. Sessions spend up
 * to half of all descriptors on connections. */
static unsigned affordable(unsigned jobs)
{
    unsigned half = fd_limit() / 2 + fd_peers(), used = count_descriptors();
    unsigned most = half > used ? (half - used) / MEMBER_DESCRIPTORS : 0;

    return jobs <= most ? jobs : most > 0 ? most : 1;
}

int crew_start(const struct crew_trade *trade, unsigned jobs,
               struct capstan_session *session, struct crew **crew_out)
{
    struct crew *crew = calloc(1, sizeof(*crew));
    int rc;

    if (crew == NULL) {
        tool_error("threads", "%s", strerror(ENOMEM));
        return -1;
    }
    crew->trade = trade;
    crew->session = session;
    pthread_mutex_init(&crew->lock, NULL);
    pthread_cond_init(&crew->may_take, NULL);
    pthread_cond_init(&crew->may_add, NULL);
    pthread_cond_init(&crew->is_idle, NULL);
    jobs = affordable(jobs);
    if (jobs == 1)
        rc = fit(crew, session, &crew->kit);
    else
        rc = start_threads(crew, jobs);
    if (rc != 0) {
        unfit(crew, crew->kit);
        free(crew);
        return -1;
    }
    *crew_out = crew;
    return 0;
}

void crew_add(struct crew *crew, void *job)
{
    bool ends_batch = crew->nthreads == 0 && (crew->count + 1 == BATCH_FILES ||
                                              weigh(crew, job) > BATCH_FILE_MAX);

    pthread_mutex_lock(&crew->lock);
    while (crew->count == WAITING_MAX)
        pthread_cond_wait(&crew->may_add, &crew->lock);
    crew->jobs[(crew->first + crew->count++) % WAITING_MAX] = job;
    crew->unfinished++;
    pthread_cond_signal(&crew->may_take);
    pthread_mutex_unlock(&crew->lock);
    if (ends_batch)
        drain(crew);
}

int crew_wait(struct crew *crew)
{
    int rc;

    drain(crew);
    pthread_mutex_lock(&crew->lock);
    while (crew->unfinished > 0)
        pthread_cond_wait(&crew->is_idle, &crew->lock);
    rc = crew->is_failed ? -1 : 0;
    crew->is_failed = false;
    pthread_mutex_unlock(&crew->lock);
    return rc;
}

int crew_end(struct crew **crew_p)
{
    struct crew *crew = *crew_p;
    int rc;

    drain(crew);
    pthread_mutex_lock(&crew->lock);
    crew->is_over = true;
    pthread_cond_broadcast(&crew->may_take);
    pthread_mutex_unlock(&crew->lock);
    for (unsigned i = 0; i < crew->nthreads; i++)
        pthread_join(crew->threads[i], NULL);
    unfit(crew, crew->kit);
    rc = crew->is_failed ? -1 : 0;
    free(crew);
    *crew_p = NULL;
    return rc;
}
