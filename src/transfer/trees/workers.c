/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A bounded queue with a lock and three conditions. A thread that cannot open a
 * session still empties the queue, so that no caller waits for it; its jobs
 * count as failed.
 */
#include "transfer/trees/workers.h"

#include <dirent.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/fd.h"
#include "transfer/fs/batch.h"

#define WAITING_MAX 4096
#define BATCH_MIN 4  /* fewer jobs are done one by one */
#define SHARE_MIN 32 /* of a batch, although other members then stay idle */
/* The descriptors of a thread: its session's own, the connections that it may
 * always have, and the files on both sides. */
#define MEMBER_DESCRIPTORS 12

struct pool {
    const struct pool_ops *ops;
    struct capstan_session
        *session;       /* the caller's, when there are no threads */
    void *thread_state; /* the same */
    pthread_t threads[POOL_JOBS_MAX];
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

static int create_state(struct pool *pool, struct capstan_session *session,
                        void **state_out)
{
    const struct pool_ops *ops = pool->ops;

    return ops->create_state == NULL
               ? 0
               : ops->create_state(ops->ctx, session, state_out);
}

static void destroy_state(struct pool *pool, void *thread_state)
{
    if (pool->ops->destroy_state != NULL)
        pool->ops->destroy_state(thread_state);
}

static uint64_t weigh(const struct pool *pool, const void *job)
{
    const struct pool_ops *ops = pool->ops;

    return ops->weigh != NULL ? ops->weigh(ops->ctx, job) : POOL_ALONE;
}

/* How many of the queued jobs form the next batch. Each thread gets its
 * share. */
static size_t batch_size(const struct pool *pool)
{
    size_t most = pool->count / (pool->nthreads > 0 ? pool->nthreads : 1),
           n = 0;
    uint64_t bytes = 0;

    if (most < SHARE_MIN)
        most = SHARE_MIN;
    for (; n < pool->count && n < most && n < BATCH_FILES; n++) {
        uint64_t own = weigh(pool, pool->jobs[(pool->first + n) % WAITING_MAX]);

        if (own > BATCH_FILE_MAX || (bytes += own) > BATCH_BYTES)
            break;
    }
    return n >= BATCH_MIN ? n : pool->count > 0;
}

/* Wait for jobs, and dequeue one or a batch. @return how many; 0: the end. */
static size_t take(struct pool *pool, void **jobs)
{
    size_t count;

    pthread_mutex_lock(&pool->lock);
    while (pool->count == 0 && !pool->is_over)
        pthread_cond_wait(&pool->may_take, &pool->lock);
    count = batch_size(pool);
    for (size_t i = 0; i < count; i++) {
        jobs[i] = pool->jobs[pool->first];
        pool->first = (pool->first + 1) % WAITING_MAX;
    }
    pool->count -= count;
    pthread_cond_signal(&pool->may_add);
    pthread_mutex_unlock(&pool->lock);
    return count;
}

/* Wait for the next jobs and do them. @return false: no more will come. */
static bool serve_next(struct pool *pool, struct capstan_session *session,
                       void *thread_state, bool is_able)
{
    const struct pool_ops *ops = pool->ops;
    void *jobs[BATCH_FILES];
    size_t count = take(pool, jobs);
    int rc = -1;

    if (count == 0)
        return false;
    if (!is_able || tool_interrupted())
        for (size_t i = 0; i < count; i++)
            ops->drop(ops->ctx, jobs[i]);
    else if (count == 1 && ops->work != NULL)
        rc = ops->work(ops->ctx, session, thread_state, jobs[0]);
    else
        rc = ops->work_many(ops->ctx, session, thread_state, jobs, count);
    pthread_mutex_lock(&pool->lock);
    pool->is_failed |= rc != 0;
    pool->unfinished -= count;
    if (pool->unfinished == 0)
        pthread_cond_signal(&pool->is_idle);
    pthread_mutex_unlock(&pool->lock);
    return true;
}

/* Do all queued jobs on the calling thread, if the pool has no threads. */
static void drain(struct pool *pool)
{
    while (pool->nthreads == 0 && pool->count > 0)
        serve_next(pool, pool->session, pool->thread_state, true);
}

static void *serve(void *arg)
{
    struct capstan_session *session = NULL;
    struct pool *pool = arg;
    void *thread_state = NULL;
    bool is_able = pool->ops->place == NULL ||
                   tool_session_open(pool->ops->place, &session) == TOOL_OK;

    is_able = is_able && create_state(pool, session, &thread_state) == 0;
    while (serve_next(pool, session, thread_state, is_able))
        continue;
    destroy_state(pool, thread_state);
    capstan_session_close(&session);
    return NULL;
}

/* Start as many of `count` threads as possible; fail only if none starts. */
static int start_threads(struct pool *pool, unsigned count)
{
    while (pool->nthreads < count &&
           pthread_create(&pool->threads[pool->nthreads], NULL, serve, pool) ==
               0)
        pool->nthreads++;
    if (pool->nthreads > 0)
        return 0;
    return tool_fail("threads", "%s", strerror(EAGAIN));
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

int pool_start(const struct pool_ops *ops, unsigned jobs,
               struct capstan_session *session, struct pool **pool_out)
{
    struct pool *pool = calloc(1, sizeof(*pool));
    int rc;

    if (pool == NULL)
        return tool_fail_memory("threads");
    pool->ops = ops;
    pool->session = session;
    pthread_mutex_init(&pool->lock, NULL);
    pthread_cond_init(&pool->may_take, NULL);
    pthread_cond_init(&pool->may_add, NULL);
    pthread_cond_init(&pool->is_idle, NULL);
    jobs = affordable(jobs);
    if (jobs == 1)
        rc = create_state(pool, session, &pool->thread_state);
    else
        rc = start_threads(pool, jobs);
    if (rc != 0) {
        destroy_state(pool, pool->thread_state);
        free(pool);
        return -1;
    }
    *pool_out = pool;
    return 0;
}

void pool_add(struct pool *pool, void *job)
{
    bool ends_batch =
        pool->nthreads == 0 &&
        (pool->count + 1 == BATCH_FILES || weigh(pool, job) > BATCH_FILE_MAX);

    pthread_mutex_lock(&pool->lock);
    while (pool->count == WAITING_MAX)
        pthread_cond_wait(&pool->may_add, &pool->lock);
    pool->jobs[(pool->first + pool->count++) % WAITING_MAX] = job;
    pool->unfinished++;
    pthread_cond_signal(&pool->may_take);
    pthread_mutex_unlock(&pool->lock);
    if (ends_batch)
        drain(pool);
}

int pool_wait(struct pool *pool)
{
    int rc;

    drain(pool);
    pthread_mutex_lock(&pool->lock);
    while (pool->unfinished > 0)
        pthread_cond_wait(&pool->is_idle, &pool->lock);
    rc = pool->is_failed ? -1 : 0;
    pool->is_failed = false;
    pthread_mutex_unlock(&pool->lock);
    return rc;
}

int pool_end(struct pool **pool_p)
{
    struct pool *pool = *pool_p;
    int rc;

    drain(pool);
    pthread_mutex_lock(&pool->lock);
    pool->is_over = true;
    pthread_cond_broadcast(&pool->may_take);
    pthread_mutex_unlock(&pool->lock);
    for (unsigned i = 0; i < pool->nthreads; i++)
        pthread_join(pool->threads[i], NULL);
    destroy_state(pool, pool->thread_state);
    rc = pool->is_failed ? -1 : 0;
    free(pool);
    *pool_p = NULL;
    return rc;
}
