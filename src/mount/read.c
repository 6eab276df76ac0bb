/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The first read that needs the queue starts it. A queued read has a buffer of
 * its own, so it may outlive the program that asked for it.
 *
 * A queued read of a killed program is answered at once, as in in_flight.h.
 *
 * A short read for pages may have to be repeated, or to wait for a lowering
 * (coherence.h). After such a wait the queue repeats it.
 *
 * Possible failure modes are: the queue gets no session. The thread pool then serves
 * all reads, those of absent files fail, and the next of them tries again.
 */
#include "mount/read.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "mount/open.h"
#include "mount/pages_node.h"
#include "mount/procs.h"
#include "mount/refresh.h"
#include "posix/read_queue.h"

#include <capstan/mount.h>
#include <capstan/tier.h>

#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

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
    struct fuse_fs *fs;
    struct deferred *deferred; /* if another thread answers it */
    struct page_bytes pages;   /* its ino is 0 unless the read is for pages */
    struct twin_io io;
    uint64_t epoch,
        mark; /* from before the last try; the latter by behind_mark() */
    uint64_t until_ns; /* of its repetitions; 0: there was none */
};

/* Answer with a count of bytes or an error, and end the read. */
static void answer(struct mount_read *read, char *bytes, long result,
                   uint64_t limit)
{
    bool has_bytes = read->req != NULL && result >= 0;

    read->pages.data = bytes;
    if (!twins_end_read(read->fs->twins, &read->io, &read->pages,
                        has_bytes ? bytes : NULL,
                        has_bytes ? (size_t)result : 0, limit))
        fs_reply(read->req, -ENOMEM);
    else if (has_bytes)
        fuse_reply_buf(read->req, bytes, (size_t)result);
    else if (read->req != NULL)
        fs_reply(read->req, (int)result);
    requests_end(&read->fs->requests, read->deferred);
    free(read->queued.buffer);
    free(read);
}

/* Take a read's step. The node is gone if its program was killed meanwhile. */
static struct coherence_work
judge(struct mount_read *read, struct coherence_event event, uint64_t *job_out)
{
    struct fuse_fs *fs = read->fs;
    struct pages_node *node = pages_lock(fs->pages, read->pages.ino);
    struct coherence_work work = {.action = DO_FAIL};
    uint64_t end = event.size;

    if (node != NULL && node->opens > 0) {
        node->users++;
        work = pages_step(fs, node, event);
        if (work.action == DO_ASK) {
            event.is_empty = false;
            event.size = refresh_ask_size(fs, node);
            work.action = DO_REREAD;
            if (event.size <= end)
                work = pages_step(fs, node, event);
        }
        if (work.starts_lowering)
            refresh_start_lowering(fs, node);
        read->epoch = node->kernel.epoch;
        *job_out = node->lowering;
        node->users--;
        pages_let_go(fs->pages, node);
    }
    pthread_mutex_unlock(&fs->pages->lock);
    return work;
}

/* Answer a read that has got its result, if it may be.
 * @return DO_REREAD; DO_WAIT, for the lowering `job_out`; else it is answered. */
static enum coherence_action conclude(struct mount_read *read, char *bytes,
                                      long result, uint64_t *job_out)
{
    struct coherence_event event = {
        ON_FETCHED,
        read->queued.offset + (uint64_t)result,
        .epoch = read->epoch,
        .is_short = (size_t)result < read->queued.size,
        .is_empty = result == 0 && read->queued.offset > 0,
        .has_twins = read->io.file != NULL};
    struct coherence_work work = {.action = DO_ANSWER, FILE_END};

    if (read->req != NULL && read->pages.ino != 0 && result >= 0 &&
        (event.is_short || event.has_twins))
        work = judge(read, event, job_out);
    if (work.action != DO_ANSWER && read->until_ns == 0)
        read->until_ns = clock_now(clock_real()) + LOWERING_NS;
    if (work.action != DO_ANSWER && work.action != DO_FAIL &&
        clock_now(clock_real()) < read->until_ns)
        return work.action;
    answer(read, bytes, work.action == DO_ANSWER ? result : -EIO, work.size);
    return DO_ANSWER;
}

static void submit(void *ctx, int rc)
{
    struct mount_read *read = ctx;

    if (rc != 0) {
        answer(read, NULL, rc, 0);
        return;
    }
    read->reads->under_way++;
    read->mark = behind_mark(read->fs->behind);
    read_queue_submit(&read->queued);
}

static void on_waiting(struct queued_read *queued)
{
    struct mount_read *read = (struct mount_read *)queued;

    if (read->req != NULL && fuse_req_interrupted(read->req) &&
        procs_is_killed(fuse_req_ctx(read->req)->pid)) {
        fs_reply(read->req, -EINTR);
        read->req = NULL;
    }
}

/* Only workers can send buffered writes, so those make a result old. */
static void on_done(struct queued_read *queued, long result)
{
    struct mount_read *read = (struct mount_read *)queued;
    enum coherence_action action;
    uint64_t job = 0;

    read->reads->under_way--;
    if (behind_is_newer(read->fs->behind, read->pages.ino, read->mark))
        read->epoch = 0;
    action = conclude(read, queued->buffer, result, &job);
    if (action != DO_ANSWER)
        parked_await(read->fs, read->pages.ino, action == DO_WAIT ? job : 0,
                     (struct sequel){.run = submit, read});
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

/* Hand a read to the queue, after a job or 0. @return false: the caller must answer it. */
static bool enqueue(struct mount_read *read, struct open_file *file,
                    uint64_t job)
{
    read->queued.file = queued_file(read->reads, file);
    if (read->queued.file == NULL ||
        (read->queued.buffer = malloc(read->pages.size)) == NULL)
        return false;
    read->deferred = requests_defer(&read->fs->requests);
    parked_await(read->fs, file->ino, job,
                 (struct sequel){.run = submit, read});
    return true;
}

/* Reads into the thread's buffer. @return -ENODATA if the bytes are absent. */
static int read_here(struct reads *reads, struct open_file *file,
                     uint64_t offset, size_t size, size_t *done_out)
{
    struct worker *self = worker_self();
    unsigned is_small = size <= SMALL_MAX;
    struct capstan_file *handle;
    int rc;

    reads->under_way += is_small;
    worker_busy();
    capstan_session_set_resident_only(self->session, true);
    rc = opens_file(file, &handle);
    if (rc == 0)
        rc = capstan_file_read(handle, offset, self->buffer, size, done_out);
    reads->under_way -= is_small;
    return rc;
}

static struct mount_read *begin_read(fuse_req_t req,
                                     const struct file_read *asked)
{
    struct mount_read *read = malloc(sizeof(*read));
    size_t page = (size_t)getpagesize();

    if (read == NULL)
        return NULL;
    *read = (struct mount_read){
        .queued = {.offset = asked->offset,
                   .size = asked->size,
                   .done = on_done,
                   .waiting = on_waiting},
        .reads = fs_of(req)->reads,
        .req = req,
        .fs = fs_of(req),
        .pages = {.offset = asked->offset,
                  .size = (asked->size + page - 1) / page * page}};
    if (asked->is_for_pages) {
        read->pages.ino = asked->file->ino;
        read->epoch = pages_fill(req, asked->file, asked->size);
        twins_begin_read(read->fs->twins, &read->pages, &read->io);
    }
    return read;
}

void fs_read(fuse_req_t req, const struct file_read *asked)
{
    struct fuse_fs *fs = fs_of(req);
    struct reads *reads = fs->reads;
    struct mount_read *read = begin_read(req, asked);
    enum coherence_action action = DO_WAIT;
    uint64_t ino = asked->file->ino, job = 0;
    char *buffer = worker_self()->buffer;
    size_t done = 0;
    int rc;

    if (read == NULL) {
        fs_reply(req, -ENOMEM);
        return;
    }
    behind_drain(fs->behind, ino);
    rc = asked->offset == 0
             ? capstan_inode_read_small(worker_self()->session, ino, buffer,
                                        asked->size, &done)
             : -EAGAIN;
    if (rc == -EAGAIN)
        rc = streams_read(reads->streams, asked, &done);
    if (rc == -EAGAIN) {
        if (read->io.file == NULL && asked->size <= SMALL_MAX &&
            reads->under_way > 0 && !reads->has_failed &&
            enqueue(read, asked->file, 0))
            return;
        rc = read_here(reads, asked->file, asked->offset, asked->size, &done);
    }
    while (rc != -ENODATA &&
           (action = conclude(read, buffer, rc != 0 ? rc : (long)done, &job)) ==
               DO_REREAD) {
        behind_drain(fs->behind, ino);
        rc = read_here(reads, asked->file, asked->offset, asked->size, &done);
    }
    if (action != DO_ANSWER && !enqueue(read, asked->file, job))
        answer(read, NULL, -EIO, 0);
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
    struct reads *reads = *reads_p;

    if (reads == NULL)
        return;
    read_queue_stop(&reads->queue);
    streams_destroy(&reads->streams);
    free(reads);
    *reads_p = NULL;
}
