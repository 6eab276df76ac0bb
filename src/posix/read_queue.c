/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each turn starts the reads that have arrived, moves the session on, and ends
 * those that are done. The thread then sleeps: in the network while reads are
 * under way, where an eventfd wakes it for new ones, and else on a condition.
 */
#include "posix/read_queue.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"

#include <capstan/mount.h>

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include <utlist.h>

#define WAITING_NS (20 * NS_PER_MS)

struct queued_file {
    struct queued_file *prev, *next; /* among all, by the queue's lock */
    struct queued_file *next_closed;
    struct read_queue *queue;
    struct capstan_opened *opened;
    /* The thread's. */
    struct capstan_file *file; /* NULL before the first read */
    size_t users;              /* its owner, and reads under way */
};

enum thread_state { THREAD_RUNS, THREAD_SLEEPS_IN_NET, THREAD_IS_IDLE };

struct read_queue {
    struct read_queue_hooks hooks;
    pthread_t thread;
    int wake_fd;
    /* The thread's. */
    struct capstan_session *session;
    struct queued_read *reads;
    uint64_t waiting_ns; /* when `waiting` is due */

    pthread_mutex_t lock; /* guards the rest */
    pthread_cond_t changed;
    enum thread_state state;
    struct queued_read *arrived;
    struct queued_file *files, *closed;
    bool is_ending;
};

/* Unlocks, and wakes the thread if it sleeps. */
static void unlock_and_wake(struct read_queue *queue)
{
    enum thread_state state = queue->state;

    queue->state = THREAD_RUNS;
    pthread_mutex_unlock(&queue->lock);
    if (state == THREAD_SLEEPS_IN_NET)
        eventfd_write(queue->wake_fd, 1);
    else if (state == THREAD_IS_IDLE)
        pthread_cond_signal(&queue->changed);
}

void read_queue_submit(struct queued_read *read)
{
    struct read_queue *queue = read->file->queue;

    pthread_mutex_lock(&queue->lock);
    DL_APPEND(queue->arrived, read);
    unlock_and_wake(queue);
}

struct queued_file *read_queue_open(struct read_queue *queue,
                                    struct capstan_opened *opened)
{
    struct queued_file *queued = mem_calloc(1, sizeof(*queued));

    if (queued == NULL) {
        capstan_opened_free(&opened);
        return NULL;
    }
    queued->queue = queue;
    queued->opened = opened;
    queued->users = 1;
    pthread_mutex_lock(&queue->lock);
    DL_APPEND(queue->files, queued);
    pthread_mutex_unlock(&queue->lock);
    return queued;
}

void read_queue_close(struct queued_file *file)
{
    if (file == NULL)
        return;
    pthread_mutex_lock(&file->queue->lock);
    LL_PREPEND2(file->queue->closed, file, next_closed);
    unlock_and_wake(file->queue);
}

static void file_free(struct read_queue *queue, struct queued_file *file)
{
    pthread_mutex_lock(&queue->lock);
    DL_DELETE(queue->files, file);
    pthread_mutex_unlock(&queue->lock);
    capstan_opened_free(&file->opened);
    free(file);
}

static void file_put(struct read_queue *queue, struct queued_file *file)
{
    if (--file->users > 0)
        return;
    capstan_file_close(&file->file);
    file_free(queue, file);
}

static void end_read(struct read_queue *queue, struct queued_read *read, int rc,
                     uint64_t bytes)
{
    struct queued_file *file = read->file;

    if (rc != 0)
        log_error("%s", capstan_session_error(queue->session));
    DL_DELETE(queue->reads, read);
    read->done(read, rc != 0 ? rc : (long)bytes);
    file_put(queue, file);
}

static int start_read(struct read_queue *queue, struct queued_read *read)
{
    const struct capstan_run run = {.offset = read->offset,
                                    .length = read->size,
                                    .count = 1,
                                    .memory = read->buffer};
    struct queued_file *file = read->file;
    int rc = 0;

    if (file->file == NULL)
        rc = capstan_opened_open(queue->session, file->opened,
                                 CAPSTAN_OPEN_READ, &file->file);
    return rc != 0
               ? rc
               : capstan_file_readv_start(file->file, &run, 1, &read->request);
}

/* Start the reads that arrived. @return how many failed to start, and ended. */
static unsigned start_all(struct read_queue *queue, struct queued_read *arrived)
{
    struct queued_read *read, *next;
    unsigned ended = 0;

    capstan_session_plug(queue->session);
    DL_FOREACH_SAFE (arrived, read, next) {
        int rc = start_read(queue, read);

        read->file->users++;
        DL_APPEND(queue->reads, read);
        if (rc != 0)
            end_read(queue, read, rc, 0);
        ended += rc != 0;
    }
    return ended;
}

/* Complete the finished reads. @return how many. */
static unsigned end_finished(struct read_queue *queue)
{
    struct queued_read *read, *next;
    unsigned ended = 0;

    DL_FOREACH_SAFE (queue->reads, read, next) {
        uint64_t bytes = 0;
        int rc;

        if (!capstan_request_is_done(read->request))
            continue;
        rc = capstan_request_wait(&read->request, &bytes);
        end_read(queue, read, rc, bytes);
        ended++;
    }
    return ended;
}

static void tell_waiting(struct read_queue *queue)
{
    uint64_t now = clock_now(clock_real());
    struct queued_read *read;

    if (now < queue->waiting_ns)
        return;
    queue->waiting_ns = now + WAITING_NS;
    DL_FOREACH (queue->reads, read) {
        if (read->waiting != NULL)
            read->waiting(read);
    }
}

/* Sleep unless there is work. The lock is held, except during the sleep. */
static void sleep_if_idle(struct read_queue *queue)
{
    if (queue->arrived != NULL || queue->closed != NULL || queue->is_ending)
        return;
    if (queue->reads == NULL) {
        queue->state = THREAD_IS_IDLE;
        pthread_cond_wait(&queue->changed, &queue->lock);
    } else {
        queue->state = THREAD_SLEEPS_IN_NET;
        pthread_mutex_unlock(&queue->lock);
        capstan_session_sleep(queue->session, WAITING_NS / NS_PER_US);
        pthread_mutex_lock(&queue->lock);
    }
    queue->state = THREAD_RUNS;
}

/*
 * Run one turn of the queue's thread.
 * @param may_sleep  the last turn made no progress.
 * @return true if this one made progress.
 */
static bool turn(struct read_queue *queue, bool may_sleep, bool *is_ending_out)
{
    struct queued_file *closed, *file, *next;
    struct queued_read *arrived;
    unsigned ended;
    int moved;

    pthread_mutex_lock(&queue->lock);
    if (may_sleep)
        sleep_if_idle(queue);
    arrived = queue->arrived;
    closed = queue->closed;
    queue->arrived = NULL;
    queue->closed = NULL;
    *is_ending_out = queue->is_ending;
    pthread_mutex_unlock(&queue->lock);
    ended = start_all(queue, arrived);
    moved = capstan_session_progress(queue->session);
    ended += end_finished(queue);
    if (ended > 0 && queue->hooks.batch_done != NULL)
        queue->hooks.batch_done();
    for (file = closed; file != NULL; file = next) {
        next = file->next_closed;
        file_put(queue, file);
    }
    tell_waiting(queue);
    return moved > 0 || ended > 0 || closed != NULL;
}

static void *run(void *ctx)
{
    struct read_queue *queue = ctx;
    bool has_moved = false, is_ending = false;

    if (queue->hooks.thread_started != NULL)
        queue->hooks.thread_started();
    while (!is_ending)
        has_moved = turn(queue, !has_moved, &is_ending);
    return NULL;
}

static int start_thread(struct read_queue *queue)
{
    sigset_t all, before;
    int rc;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    rc = -pthread_create(&queue->thread, NULL, run, queue);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rc;
}

int read_queue_start(const struct capstan_options *options,
                     const struct read_queue_hooks *hooks,
                     struct read_queue **queue_out)
{
    struct read_queue *queue = mem_calloc(1, sizeof(*queue));
    int rc;

    if (queue == NULL)
        return -ENOMEM;
    *queue = (struct read_queue){.hooks = *hooks,
                                 .wake_fd = eventfd(0, EFD_CLOEXEC),
                                 .lock = PTHREAD_MUTEX_INITIALIZER,
                                 .changed = PTHREAD_COND_INITIALIZER};
    if (queue->wake_fd < 0) {
        rc = -errno;
        goto err_queue;
    }
    rc = capstan_session_open(options, &queue->session);
    if (rc != 0)
        goto err_wake_fd;
    rc = capstan_session_watch(queue->session, queue->wake_fd);
    if (rc == 0)
        rc = start_thread(queue);
    if (rc != 0)
        goto err_session;
    *queue_out = queue;
    return 0;

err_session:
    capstan_session_close(&queue->session);
err_wake_fd:
    close(queue->wake_fd);
err_queue:
    free(queue);
    return rc;
}

void read_queue_stop(struct read_queue **queue_p)
{
    struct read_queue *queue = *queue_p;
    struct queued_read *read, *next;

    if (queue == NULL)
        return;
    *queue_p = NULL;
    pthread_mutex_lock(&queue->lock);
    queue->is_ending = true;
    unlock_and_wake(queue);
    pthread_join(queue->thread, NULL);
    capstan_session_close(&queue->session); /* with its files and requests */
    DL_FOREACH_SAFE (queue->reads, read, next)
        read->done(read, -EIO);
    while (queue->files != NULL)
        file_free(queue, queue->files);
    close(queue->wake_fd);
    free(queue);
}
