/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sends reads through a read queue instead of the process's session: those of a
 * thread that finds another one reading, and those of Linux's AIO.
 *
 * The first of them starts the queue. A child of fork leaves its parent's queue
 * alone, which may have been at work, and starts its own.
 *
 * Possible failure modes are: the queue cannot be started, or the program has
 * become another user, whose session would lack the files' passes. Reads then
 * take turns in the process's session.
 */
#include "preload/preload.h"

#include "posix/read_queue.h"

#include <pthread.h>
#include <semaphore.h>

/* Guards the two below, and the setting of files' `queued`. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct read_queue *queue;
static bool has_failed;

void px_queue_forget(void)
{
    pthread_mutex_init(&lock, NULL);
    queue = NULL;
}

/* Start the queue if necessary, with the lock held. True if there is one. */
static bool need_queue(void)
{
    const struct capstan_options options = {.cluster_file = px_cluster_file()};

    if (queue == NULL && !has_failed && px_is_first_user()) {
        px_making_begin(); /* as for the process's session */
        has_failed = read_queue_start(&options, px_aio_post, &queue) != 0;
        px_making_end();
    }
    return queue != NULL;
}

/* Without the lock, a file on its way into the queue would seem unopened too. */
static bool is_unopened(const struct px_open *open)
{
    bool is;

    px_set_inside(true);
    pthread_mutex_lock(&lock);
    is = open->queued == NULL && open->opened == NULL;
    pthread_mutex_unlock(&lock);
    px_set_inside(false);
    return is;
}

struct queued_file *px_queued_file(struct px_open *open)
{
    struct capstan_file *file;

    if (px_is_borrowed())
        return NULL;
    if (open->queued != NULL)
        return open->queued;
    /* A file that was inherited, or opened before a fork, is opened first. */
    if (is_unopened(open) && px_enter_file(open, &file) == 0)
        px_leave();
    px_set_inside(true);
    pthread_mutex_lock(&lock);
    if (open->queued == NULL && open->opened != NULL && need_queue())
        open->queued =
            read_queue_open(queue, atomic_exchange(&open->opened, NULL), NULL);
    pthread_mutex_unlock(&lock);
    px_set_inside(false);
    return open->queued;
}

struct waited_read {
    struct queued_read queued; /* first */
    sem_t is_done;
    long result;
};

static void on_done(struct queued_read *queued, long result)
{
    struct waited_read *read = (struct waited_read *)queued;

    read->result = result;
    sem_post(&read->is_done);
}

long px_queued_read(struct queued_file *file, void *data, size_t len,
                    uint64_t offset)
{
    struct waited_read read = {.queued = {.file = file,
                                          .offset = offset,
                                          .size = len,
                                          .buffer = data,
                                          .done = on_done}};
    int cancel_state;

    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    px_set_inside(true);
    sem_init(&read.is_done, 0, 0);
    read_queue_submit(&read.queued);
    while (sem_wait(&read.is_done) != 0)
        ; /* a signal does not end the read of a regular file */
    sem_destroy(&read.is_done);
    px_set_inside(false);
    pthread_setcancelstate(cancel_state, NULL);
    return read.result;
}
