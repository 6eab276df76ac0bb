/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The first read that needs the queue starts it. A queued read has a buffer of
 * its own, so it may outlive the program that asked for it.
 *
 * The kernel lets no program end before its read is answered. So one that is
 * being killed gets EINTR at once. Other signals do not end a read: programs do
 * not expect that of a regular file.
 *
 * A worker waits for a silent server only briefly. It then hands the
 * read to the queue, and while that waits there, all other reads go there too.
 *
 * Possible failure modes are: the queue gets no session. The thread pool then serves
 * all reads, those of absent files fail, and the next of them tries again.
 */
#include "mount/read.h"

#include "base/log.h"
#include "base/mem.h"
#include "mount/open.h"
#include "posix/read_queue.h"

#include <capstan/tier.h>

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>

#define SMALL_MAX (128u << 10) /* larger reads gain by threads of their own */
#define PATIENCE_MS 1000u      /* of a worker */

struct reads {
    const struct capstan_options *options;
    atomic_uint under_way;  /* small ones, and all that are queued */
    atomic_uint nlate;      /* those that the thread pool has waited for in vain */
    atomic_bool has_failed; /* to start the queue */
    pthread_mutex_t lock;   /* for that start, and for files' `queued` */
    struct read_queue *queue;
};

struct mount_read {
    struct queued_read queued; /* first */
    struct reads *reads;
    fuse_req_t req; /* NULL: answered */
    bool is_late;
    char buffer[];
};

/*
 * True if the caller is being killed. The kernel turns every fatal signal into
 * a pending SIGKILL.
 */
static bool is_being_killed(fuse_req_t req)
{
    unsigned long long pending = 0;
    char line[256];
    FILE *status;

    if (!fuse_req_interrupted(req))
        return false;
    snprintf(line, sizeof(line), "/proc/%d/status", fuse_req_ctx(req)->pid);
    status = fopen(line, "re");
    if (status == NULL)
        return false;
    while (fgets(line, sizeof(line), status) != NULL &&
           sscanf(line, "SigPnd: %llx", &pending) != 1)
        ;
    fclose(status);
    return (pending & 1u << (SIGKILL - 1)) != 0;
}

static void on_waiting(struct queued_read *queued)
{
    struct mount_read *read = (struct mount_read *)queued;

    if (read->req != NULL && is_being_killed(read->req)) {
        fs_reply(read->req, -EINTR);
        read->req = NULL;
    }
}

static void on_done(struct queued_read *queued, long result)
{
    struct mount_read *read = (struct mount_read *)queued;

    read->reads->under_way--;
    read->reads->nlate -= read->is_late;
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
        file->queued = read_queue_open(reads->queue, opened);
    pthread_mutex_unlock(&reads->lock);
    return file->queued;
}

/* Hand a read to the queue. @return false: the caller must still answer it. */
static bool enqueue(fuse_req_t req, struct open_file *file, uint64_t offset,
                    size_t size, bool is_late)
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
                                .req = req,
                                .is_late = is_late};
    reads->under_way++;
    reads->nlate += is_late;
    read_queue_submit(&read->queued);
    return true;
}

/* Reads into the thread's buffer. @return -ENODATA if the file is absent, or
 * -ETIMEDOUT if a server is silent. */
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
    if (!reads->has_failed)
        capstan_session_set_timeout(self->session, PATIENCE_MS);
    if (rc == 0)
        rc = capstan_file_read(handle, offset, self->buffer, size, done_out);
    capstan_session_set_timeout(self->session, reads->options->timeout_ms);
    reads->under_way -= is_small;
    return rc;
}

void fs_read(fuse_req_t req, struct open_file *file, uint64_t offset,
             size_t size)
{
    struct reads *reads = fs_of(req)->reads;
    size_t done = 0;
    int rc;

    if (size > WORKER_IO_MAX)
        size = WORKER_IO_MAX;
    if (((size <= SMALL_MAX && reads->under_way > 0) || reads->nlate > 0) &&
        !reads->has_failed && enqueue(req, file, offset, size, false))
        return;
    rc = read_here(reads, file, offset, size, &done);
    if (rc == 0)
        fuse_reply_buf(req, worker_self()->buffer, done);
    else if (rc != -ENODATA && (rc != -ETIMEDOUT || reads->has_failed))
        fs_reply(req, rc);
    else if (!enqueue(req, file, offset, size, rc == -ETIMEDOUT))
        fs_reply(req, -EIO);
}

struct reads *reads_create(const struct capstan_options *options)
{
    struct reads *reads = mem_calloc(1, sizeof(*reads));

    if (reads != NULL)
        *reads = (struct reads){.options = options,
                                .lock = PTHREAD_MUTEX_INITIALIZER};
    return reads;
}

void reads_destroy(struct reads **reads_p)
{
    if (*reads_p != NULL)
        read_queue_stop(&(*reads_p)->queue);
    free(*reads_p);
    *reads_p = NULL;
}
