/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each read is a transfer. Between its turns, the background's thread closes the
 * files that have lost their last user, and tells the reads that still wait.
 */
#include "posix/read_queue.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"

#include <errno.h>
#include <pthread.h>
#include <utlist.h>

#define WAITING_US 20000u

struct queued_file {
    struct queued_file *prev, *next;
    struct read_queue *queue;
    struct capstan_file *file;
    size_t users; /* its owner, and reads under way */
};

struct read_queue {
    void (*batch_done)(void);
    struct capstan_background *background;
    struct capstan_session *session;
    uint64_t waiting_ns; /* when `waiting` is due; the thread's */

    pthread_mutex_t lock; /* guards the lists, and the files' users */
    struct queued_read *reads;
    struct queued_file *files, *unused;
};

/* Drop a user of a file; locked. The thread closes it after the last one. */
static void put_file(struct queued_file *file)
{
    if (--file->users > 0)
        return;
    DL_DELETE(file->queue->files, file);
    DL_APPEND(file->queue->unused, file);
}

static void on_done(struct capstan_transfer *transfer, int rc, uint64_t bytes,
                    const char *text)
{
    struct queued_read *read =
        (void *)((char *)transfer - offsetof(struct queued_read, transfer));
    struct read_queue *queue = read->file->queue;

    if (rc != 0 && rc != -ECANCELED)
        log_error("%s", text);
    pthread_mutex_lock(&queue->lock);
    DL_DELETE(queue->reads, read);
    put_file(read->file);
    pthread_mutex_unlock(&queue->lock);
    read->done(read, rc == 0 ? (long)bytes : rc == -ECANCELED ? -EIO : rc);
}

void read_queue_submit(struct queued_read *read)
{
    struct read_queue *queue = read->file->queue;

    read->run = (struct capstan_run){.offset = read->offset,
                                     .length = read->size,
                                     .count = 1,
                                     .memory = read->buffer};
    read->transfer = (struct capstan_transfer){.file = read->file->file,
                                               .runs = &read->run,
                                               .nruns = 1,
                                               .done = on_done};
    pthread_mutex_lock(&queue->lock);
    read->file->users++;
    DL_APPEND(queue->reads, read);
    pthread_mutex_unlock(&queue->lock);
    capstan_background_submit(queue->background, &read->transfer);
}

struct queued_file *read_queue_open(struct read_queue *queue,
                                    struct capstan_opened *opened,
                                    const struct capstan_caller *caller)
{
    struct queued_file *file = mem_calloc(1, sizeof(*file));
    int rc = -ENOMEM;

    capstan_background_lock(queue->background);
    if (file != NULL)
        rc = capstan_opened_open(queue->session, opened, CAPSTAN_OPEN_READ,
                                 &file->file);
    if (rc == 0 && caller != NULL)
        capstan_file_set_caller(file->file, caller);
    capstan_background_unlock(queue->background);
    capstan_opened_free(&opened);
    if (rc != 0) {
        free(file);
        return NULL;
    }
    file->queue = queue;
    file->users = 1;
    pthread_mutex_lock(&queue->lock);
    DL_APPEND(queue->files, file);
    pthread_mutex_unlock(&queue->lock);
    return file;
}

void read_queue_close(struct queued_file *file)
{
    struct read_queue *queue;

    if (file == NULL)
        return;
    queue = file->queue;
    pthread_mutex_lock(&queue->lock);
    put_file(file);
    pthread_mutex_unlock(&queue->lock);
    capstan_background_wake(queue->background);
}

/* Call `waiting` of the reads, if that is due; locked. */
static void tell_waiting(struct read_queue *queue)
{
    uint64_t now = clock_now(clock_real());
    struct queued_read *read;

    if (now < queue->waiting_ns)
        return;
    queue->waiting_ns = now + WAITING_US * NS_PER_US;
    DL_FOREACH (queue->reads, read)
        if (read->waiting != NULL)
            read->waiting(read);
}

static uint32_t step(void *ctx)
{
    struct read_queue *queue = ctx;
    struct queued_file *unused, *file, *next;
    bool has_reads;

    pthread_mutex_lock(&queue->lock);
    tell_waiting(queue);
    has_reads = queue->reads != NULL;
    unused = queue->unused;
    queue->unused = NULL;
    pthread_mutex_unlock(&queue->lock);
    DL_FOREACH_SAFE (unused, file, next) {
        capstan_background_lock(queue->background);
        capstan_file_close(&file->file);
        capstan_background_unlock(queue->background);
        free(file);
    }
    if (queue->batch_done != NULL)
        queue->batch_done();
    return has_reads ? WAITING_US : 0;
}

int read_queue_start(const struct capstan_options *options,
                     void (*batch_done)(void), struct read_queue **queue_out)
{
    struct read_queue *queue = mem_calloc(1, sizeof(*queue));
    const struct capstan_background_options threaded = {
        .is_only_driver = true, .step = step, .ctx = queue};
    int rc;

    if (queue == NULL)
        return -ENOMEM;
    *queue = (struct read_queue){.batch_done = batch_done,
                                 .lock = PTHREAD_MUTEX_INITIALIZER};
    rc = capstan_session_open(options, &queue->session);
    if (rc != 0)
        goto err_queue;
    rc = capstan_background_create(&threaded, &queue->background);
    if (rc != 0)
        goto err_session;
    capstan_background_lock(queue->background);
    rc = capstan_background_add(queue->background, queue->session);
    capstan_background_unlock(queue->background);
    if (rc != 0)
        goto err_background;
    *queue_out = queue;
    return 0;

err_background:
    capstan_background_destroy(&queue->background);
err_session:
    capstan_session_close(&queue->session);
err_queue:
    free(queue);
    return rc;
}

void read_queue_stop(struct read_queue **queue_p)
{
    struct read_queue *queue = *queue_p;
    struct queued_file *file, *next;

    if (queue == NULL)
        return;
    *queue_p = NULL;
    /* The session's files end with it. */
    capstan_background_destroy(&queue->background);
    DL_CONCAT(queue->files, queue->unused);
    DL_FOREACH_SAFE (queue->files, file, next)
        free(file);
    free(queue);
}
