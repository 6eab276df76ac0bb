/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: send() hands the added tasks to the threads, which make one
 * system call each at a time and queue the results; an eventfd tells the owner
 * of them. send() itself does the reads that the page cache can serve, since
 * they do not block.
 *
 * One thread is kept idle, up to THREADS_MAX in all: the last idle one that
 * takes a job starts another, so that no job waits behind a slow one.
 *
 * Possible failure modes are: no first thread can be started, no descriptor is
 * left, no memory. All of them concern create(). Later, fewer threads will do.
 */
#include "store/files/queue.h"

#include "base/mem.h"
#include "base/syncfs.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/eventfd.h>
#include <sys/uio.h>
#include <unistd.h>

#define THREADS_MAX 128u /* an NVMe drive needs about so many reads at once */

struct queued_task {
    struct task task;
    int result;
    struct queued_task *next;
    struct queued_task *second; /* begins when this one has succeeded */
};

struct line {
    struct queued_task *head;
    struct queued_task **end;
};

struct threads {
    struct queue queue; /* first */
    struct queued_task *jobs;
    struct queued_task *free; /* the owner's, as all down to the lock */
    struct line added;
    struct queued_task *first; /* the next that is added is its second */
    unsigned nadded;
    unsigned nsent; /* and not reaped */
    int event_fd;
    pthread_mutex_t lock; /* for what follows */
    pthread_cond_t is_given;
    unsigned nthreads;
    unsigned nidle; /* without a job */
    pthread_t thread[THREADS_MAX];
    struct line given;
    struct line ended;
    bool is_told; /* event_fd is readable */
    bool is_over;
};

static void line_init(struct line *line)
{
    line->head = NULL;
    line->end = &line->head;
}

static void line_add(struct line *line, struct queued_task *job)
{
    job->next = NULL;
    *line->end = job;
    line->end = &job->next;
}

static struct queued_task *line_take(struct line *line)
{
    struct queued_task *job = line->head;

    line->head = job->next;
    if (line->head == NULL)
        line->end = &line->head;
    return job;
}

int task_run(const struct task *task)
{
    struct iovec piece = {task->memory, task->length};
    off_t offset = (off_t)task->offset, length = (off_t)task->length;
    ssize_t n = -1;

    switch (task->kind) {
    case TASK_READ:
        n = preadv2(task->fd, &piece, 1, offset, 0);
        break;
    case TASK_WRITE:
        n = pwritev2(task->fd, &piece, 1, offset,
                     task->is_durable ? RWF_DSYNC : 0);
        break;
    case TASK_SYNC:
        n = fdatasync(task->fd);
        break;
    case TASK_SYNC_ALL:
        return syncfs_run(task->fd, task->file_fd);
    case TASK_ALLOCATE:
        n = fallocate(task->fd, FALLOC_FL_KEEP_SIZE, offset, length);
        break;
    case TASK_WRITE_BACK:
        n = sync_file_range(task->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
        break;
    case TASK_OPEN:
        n = openat(task->fd, task->path, task->open_flags, 0600);
        break;
    case TASK_UNLINK:
        n = unlinkat(task->fd, task->path, 0);
        break;
    case TASK_TRUNCATE:
        n = ftruncate(task->fd, offset);
        break;
    }
    return n < 0 ? -errno : (int)n;
}

/*
 * The threads.
 */

static void run_job(struct queued_task *job)
{
    struct queued_task *second = job->second;

    job->result = task_run(&job->task);
    if (second != NULL)
        second->result = job->result < 0 ? -ECANCELED : task_run(&second->task);
}

/* Queue a finished job for the owner. Called with the lock held. */
static void end_job(struct threads *self, struct queued_task *job)
{
    line_add(&self->ended, job);
    if (job->second != NULL)
        line_add(&self->ended, job->second);
}

static void *thread_main(void *arg);

/* Start a thread. Called with the lock held, as is take_job(). */
static int start_thread(struct threads *self)
{
    int rc =
        pthread_create(&self->thread[self->nthreads], NULL, thread_main, self);

    self->nthreads += rc == 0;
    self->nidle += rc == 0;
    return -rc;
}

static struct queued_task *take_job(struct threads *self)
{
    if (--self->nidle == 0 && self->nthreads < THREADS_MAX)
        start_thread(self);
    return line_take(&self->given);
}

static void *thread_main(void *arg)
{
    struct threads *self = arg;
    struct queued_task *job;

    pthread_mutex_lock(&self->lock);
    while (true) {
        while (self->given.head == NULL && !self->is_over)
            pthread_cond_wait(&self->is_given, &self->lock);
        if (self->given.head == NULL)
            break;
        job = take_job(self);
        pthread_mutex_unlock(&self->lock);
        run_job(job);
        pthread_mutex_lock(&self->lock);
        self->nidle++;
        end_job(self, job);
        if (!self->is_told)
            self->is_told = eventfd_write(self->event_fd, 1) == 0;
    }
    pthread_mutex_unlock(&self->lock);
    return NULL;
}

/*
 * The owner.
 */

static struct threads *threads_of(const struct queue *queue)
{
    assert(queue->driver == &queue_threads);
    return (struct threads *)queue;
}

static void threads_add(struct queue *queue, const struct task *task)
{
    struct threads *self = threads_of(queue);
    struct queued_task *job = self->free;

    assert(job != NULL);
    self->free = job->next;
    *job = (struct queued_task){.task = *task};
    if (self->first != NULL)
        self->first->second = job;
    else
        line_add(&self->added, job);
    self->first = task->is_first ? job : NULL;
    self->nadded++;
}

static unsigned threads_unsent(const struct queue *queue)
{
    return threads_of(queue)->nadded;
}

/*
 * True if a non-blocking read from the page cache has served the job. A result
 * of 0 is a miss: some kernels return it for uncached bytes, not only at EOF.
 */
static bool is_read_at_once(struct queued_task *job)
{
    struct iovec piece = {job->task.memory, job->task.length};

    if (job->task.kind != TASK_READ || job->task.is_direct)
        return false;
    job->result = (int)preadv2(job->task.fd, &piece, 1, (off_t)job->task.offset,
                               RWF_NOWAIT);
    return job->result > 0;
}

static int threads_send(struct queue *queue)
{
    struct threads *self = threads_of(queue);
    unsigned n = self->nadded;
    struct queued_task *job;
    bool is_ended;

    while (self->added.head != NULL) {
        job = line_take(&self->added);
        is_ended = is_read_at_once(job);
        pthread_mutex_lock(&self->lock);
        if (is_ended)
            end_job(self, job);
        else
            line_add(&self->given, job);
        pthread_mutex_unlock(&self->lock);
        if (!is_ended)
            pthread_cond_signal(&self->is_given);
    }
    self->nadded = 0;
    self->nsent += n;
    return (int)n;
}

static void threads_reap(struct queue *queue, queue_end_fn *fn, void *ctx)
{
    struct threads *self = threads_of(queue);
    struct queued_task *job, *next;
    eventfd_t count;
    uint64_t tag;
    int result;

    if (self->nsent == 0)
        return;
    pthread_mutex_lock(&self->lock);
    job = self->ended.head;
    line_init(&self->ended);
    if (self->is_told)
        eventfd_read(self->event_fd, &count);
    self->is_told = false;
    pthread_mutex_unlock(&self->lock);
    for (; job != NULL; job = next) {
        next = job->next;
        tag = job->task.tag;
        result = job->result;
        job->next = self->free;
        self->free = job;
        self->nsent--;
        fn(ctx, tag, result);
    }
}

static int threads_wait_fd(const struct queue *queue)
{
    return threads_of(queue)->event_fd;
}

/* Register nothing: plain system calls need no registered files or memory. */
static unsigned threads_places(struct queue *queue, unsigned nplaces)
{
    return 0;
}

static bool threads_place(struct queue *queue, unsigned place, int fd)
{
    return false;
}

static void threads_destroy(struct queue *queue)
{
    struct threads *self = threads_of(queue);

    pthread_mutex_lock(&self->lock);
    self->is_over = true;
    pthread_mutex_unlock(&self->lock);
    pthread_cond_broadcast(&self->is_given);
    for (unsigned i = 0; i < self->nthreads; i++)
        pthread_join(self->thread[i], NULL);
    pthread_cond_destroy(&self->is_given);
    pthread_mutex_destroy(&self->lock);
    close(self->event_fd);
    free(self->jobs);
    free(self);
}

static int threads_create(unsigned depth, void *memory, size_t memory_size,
                          struct queue **queue_out)
{
    struct threads *self = mem_calloc(1, sizeof(*self));
    int rc = -ENOMEM;

    if (self == NULL)
        return -ENOMEM;
    self->queue.driver = &queue_threads;
    self->jobs = mem_calloc(depth, sizeof(*self->jobs));
    if (self->jobs == NULL)
        goto err_self;
    for (unsigned i = 0; i < depth; i++) {
        self->jobs[i].next = self->free;
        self->free = &self->jobs[i];
    }
    self->event_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (self->event_fd < 0) {
        rc = -errno;
        goto err_jobs;
    }
    line_init(&self->added);
    line_init(&self->given);
    line_init(&self->ended);
    pthread_mutex_init(&self->lock, NULL);
    pthread_cond_init(&self->is_given, NULL);
    pthread_mutex_lock(&self->lock);
    rc = start_thread(self);
    pthread_mutex_unlock(&self->lock);
    if (rc != 0) {
        threads_destroy(&self->queue);
        return rc;
    }
    *queue_out = &self->queue;
    return 0;

err_jobs:
    free(self->jobs);
err_self:
    free(self);
    return rc;
}

const struct queue_driver queue_threads = {
    .create = threads_create,
    .destroy = threads_destroy,
    .places = threads_places,
    .place = threads_place,
    .add = threads_add,
    .unsent = threads_unsent,
    .send = threads_send,
    .reap = threads_reap,
    .wait_fd = threads_wait_fd,
};
