/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The first read that needs the queue starts it. A queued read has a buffer of
 * its own, so it may outlive the program that asked for it.
 *
 * A queued read of a killed program is answered at once, as in in_flight.h.
 *
 * Possible failure modes are: the queue gets no session. The thread pool then serves
 * all reads, those of absent files fail, and the next of them tries again.
 */
#include "mount/read.h"

#include "base/log.h"
#include "base/mem.h"
#include "mount/in_flight.h"
#include "mount/open.h"
#include "posix/read_queue.h"

#include <capstan/tier.h>

#include <errno.h>
#include <pthread.h>

#define SMALL_MAX (128u << 10) /* larger reads gain by threads of their own */

struct reads {
    const struct capstan_options *options;
    atomic_uint under_way;  /* small ones, and all that are queued */
    atomic_bool has_failed; /* to start the queue */
    pthread_mutex_t lock;   /* for that start, and for files' `queued` */
    struct read_queue *queue;
    struct streams *streams;
};

struct mount_read {
    struct queued_read queued; /* first */
    struct reads *reads;
    fuse_req_t req; /* NULL: answered */
    char buffer[];
};

static void on_waiting(struct queued_read *queued)
{
    struct mount_read *read = (struct mount_read *)queued;

    if (read->req != NULL && fuse_req_interrupted(read->req) &&
        in_flight_is_killed(fuse_req_ctx(read->req)->pid)) {
        fs_reply(read->req, -EINTR);
        read->req = NULL;
    }
}

static void on_done(struct queued_read *queued, long result)
{
    struct mount_read *read = (struct mount_read *)queued;

    read->reads->under_way--;
    if (read->req != NULL && result < 0)
        fs_reply(read->req, (int)result);
    else if (read->req != NULL)
        fuse_reply_buf(read->req, read->buffer, (size_t)result);
    free(read);
}

/* Start the read queue. The lock is held. */
static void start_queue(struct reads *reads)
{
    int rc;

    worker_busy();
    rc = read_queue_start(reads->options, NULL, &reads->queue);
    reads->has_failed = rc != 0;
    if (rc != 0)
        log_error("a session for queued reads: %s", capstan_open_error());
}

/*
 * Get the file's handle in the queue. @return NULL without a queue or memory.
 */
static struct queued_file *queued_file(struct reads *reads,
                                       struct open_file *file)
{
    struct capstan_opened *opened;
    struct capstan_file *handle;

    if (file->queued != NULL || opens_file(file, &handle) != 0)
        return file->queued;
    pthread_mutex_lock(&reads->lock);
    if (reads->queue == NULL)
        start_queue(reads);
    if (reads->queue != NULL && file->queued == NULL &&
        capstan_file_opened(handle, &opened) == 0)
        file->queued =
            read_queue_open(reads->queue, opened, &worker_self()->caller);
    pthread_mutex_unlock(&reads->lock);
    return file->queued;
}

/* Hand a read to the queue. @return false: the caller must still answer it. */
static bool enqueue(fuse_req_t req, struct open_file *file, uint64_t offset,
                    size_t size)
{
    struct reads *reads = fs_of(req)->reads;
    struct queued_file *queued = queued_file(reads, file);
    struct mount_read *read =
        queued != NULL ? malloc(sizeof(*read) + size) : NULL;

    if (read == NULL)
        return false;
    *read = (struct mount_read){.queued = {.file = queued,
                                           .offset = offset,
                                           .size = size,
                                           .buffer = read->buffer,
                                           .done = on_done,
                                           .waiting = on_waiting},
                                .reads = reads,
                                .req = req};
    reads->under_way++;
    read_queue_submit(&read->queued);
    return true;
}

/* Reads into the thread's buffer. @return -ENODATA if the file is absent. */
static int read_here(struct reads *reads, struct open_file *file,
                     uint64_t offset, size_t size, size_t *done_out)
{
    struct worker *self = worker_self();
    unsigned is_small = size <= SMALL_MAX;
    struct capstan_file *handle;
    int rc;

    reads->under_way += is_small;
    worker_busy();
    capstan_session_set_nowait(self->session, true);
    rc = opens_file(file, &handle);
    if (rc == 0)
        rc = capstan_file_read(handle, offset, self->buffer, size, done_out);
    reads->under_way -= is_small;
    return rc;
}

void fs_read(fuse_req_t req, const struct file_read *read)
{
    struct reads *reads = fs_of(req)->reads;
    size_t done = 0;
    int rc = streams_read(reads->streams, read, &done);

    if (rc == -EAGAIN) {
        if (read->size <= SMALL_MAX && reads->under_way > 0 &&
            !reads->has_failed &&
            enqueue(req, read->file, read->offset, read->size))
            return;
        rc = read_here(reads, read->file, read->offset, read->size, &done);
    }
    if (rc == 0)
        fuse_reply_buf(req, worker_self()->buffer, done);
    else if (rc != -ENODATA)
        fs_reply(req, rc);
    else if (!enqueue(req, read->file, read->offset, read->size))
        fs_reply(req, -EIO);
}

void reads_close(struct reads *reads, struct open_file *file)
{
    streams_close(reads->streams, file);
    read_queue_close(file->queued);
}

struct reads *reads_create(const struct capstan_options *options)
{
    struct reads *reads = mem_calloc(1, sizeof(*reads));

    if (reads == NULL)
        return NULL;
    *reads = (struct reads){.options = options,
                            .lock = PTHREAD_MUTEX_INITIALIZER,
                            .streams = streams_create(options)};
    if (reads->streams == NULL)
        reads_destroy(&reads);
    return reads;
}

void reads_destroy(struct reads **reads_p)
{
    if (*reads_p == NULL)
        return;
    read_queue_stop(&(*reads_p)->queue);
    streams_destroy(&(*reads_p)->streams);
    free(*reads_p);
    *reads_p = NULL;
}
