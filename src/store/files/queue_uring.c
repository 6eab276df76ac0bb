/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: create() sets up a submission queue of `depth` entries (so a
 * slot is always free for a task within the depth) and registers the caller's
 * memory in pieces of at most 1 GiB, the kernel's limit. Kernels before 6.9
 * cannot truncate, so queue_threads does that. A poll on its descriptor, which
 * uses the ring entry of such a task, reports their completion.
 *
 * Possible failure modes are:
 *
 * - io_uring does not exist, is forbidden (seccomp, sysctl) or too old:
 * create() fails with the kernel's code.
 *
 * - Registering exceeds RLIMIT_MEMLOCK: tasks use plain addresses. More files
 *   than RLIMIT_NOFILE: they use plain descriptors.
 *
 * - The kernel is older than 5.19 and does not know how to leave our thread
 *   alone when a task ends: the ring is set up without that.
 *
 * - It is older than 5.11 and cannot unlink: queue_threads does that too.
 *
 * - io_uring_enter lacks memory: the entries stay prepared for a later send().
 */
#include "store/files/queue.h"

#include "base/log.h"
#include "base/mem.h"

#include <assert.h>
#include <errno.h>
#include <liburing.h>
#include <poll.h>
#include <string.h>
#include <sys/mman.h>

#define PIECE_BYTES ((size_t)1 << 30)
#define PIECES_MAX 64
#define REAP_MAX 8u /* at once: the device's queue is soon full again */
#define TAG_THREADS UINT64_MAX
#ifndef KERNEL_KNOWS /* tests have an older kernel */
#define KERNEL_KNOWS(probe, operation)                                         \
    io_uring_opcode_supported(probe, operation)
#endif

/*
 * Completions wait until this thread enters the kernel anyway, instead of
 * interrupting it; a flag in the ring announces them.
 */
#define SETUP_FLAGS (IORING_SETUP_COOP_TASKRUN | IORING_SETUP_TASKRUN_FLAG)

struct ring {
    struct queue queue; /* first */
    struct io_uring uring;
    char *memory; /* NULL: nothing is registered */
    size_t memory_size;
    struct queue *threads; /* for what the kernel's ring does not know */
    unsigned nthreaded;    /* tasks that they have */
    bool is_polling;       /* their descriptor */
    bool can_unlink;
};

static struct ring *ring_of(const struct queue *queue)
{
    assert(queue->driver == &queue_uring);
    return (struct ring *)queue;
}

static void register_memory(struct ring *ring, char *memory, size_t size)
{
    struct iovec pieces[PIECES_MAX];
    unsigned n = 0;
    int rc;

    if (size > PIECE_BYTES * PIECES_MAX)
        size = PIECE_BYTES * PIECES_MAX;
    /* In huge pages a direct transfer is one segment, not one for each page. */
    madvise(memory, size, MADV_HUGEPAGE);
    for (size_t at = 0; at < size; at += PIECE_BYTES, n++) {
        pieces[n].iov_base = memory + at;
        pieces[n].iov_len = size - at < PIECE_BYTES ? size - at : PIECE_BYTES;
    }
    rc = io_uring_register_buffers(&ring->uring, pieces, n);
    if (rc != 0) {
        log_info("io_uring: %zu bytes were not registered (%s); "
                 "going on without",
                 size, strerror(-rc));
        return;
    }
    ring->memory = memory;
    ring->memory_size = size;
}

/*
 * Check the kernel's operations. @return 0, or -EOPNOTSUPP if one is missing
 * that has no fallback.
 */
static int probe(struct ring *ring)
{
    static const int needed[] = {IORING_OP_READ,   IORING_OP_WRITE,
                                 IORING_OP_FSYNC,  IORING_OP_FALLOCATE,
                                 IORING_OP_OPENAT, IORING_OP_SYNC_FILE_RANGE};
    struct io_uring_probe *found = io_uring_get_probe_ring(&ring->uring);
    int rc = found == NULL ? -EOPNOTSUPP : 0;

    for (size_t i = 0; rc == 0 && i < sizeof(needed) / sizeof(needed[0]); i++)
        if (!KERNEL_KNOWS(found, needed[i]))
            rc = -EOPNOTSUPP;
    ring->can_unlink = rc == 0 && KERNEL_KNOWS(found, IORING_OP_UNLINKAT);
    io_uring_free_probe(found);
    return rc;
}

static int ring_create(unsigned depth, void *memory, size_t memory_size,
                       struct queue **queue_out)
{
    struct ring *ring = mem_calloc(1, sizeof(*ring));
    int rc;

    if (ring == NULL)
        return -ENOMEM;
    ring->queue.driver = &queue_uring;
    rc = io_uring_queue_init(depth, &ring->uring, SETUP_FLAGS);
    if (rc == -EINVAL)
        rc = io_uring_queue_init(depth, &ring->uring, 0);
    if (rc != 0)
        goto err_ring;
    rc = probe(ring);
    if (rc == 0)
        rc = queue_threads.create(depth, NULL, 0, &ring->threads);
    if (rc != 0)
        goto err_uring;
    io_uring_ring_dontfork(&ring->uring);
    if (memory != NULL && memory_size > 0)
        register_memory(ring, memory, memory_size);
    *queue_out = &ring->queue;
    return 0;

err_uring:
    io_uring_queue_exit(&ring->uring);
err_ring:
    free(ring);
    return rc;
}

static void ring_destroy(struct queue *queue)
{
    struct ring *ring = ring_of(queue);

    queue_threads.destroy(ring->threads);
    io_uring_queue_exit(&ring->uring);
    free(ring);
}

static unsigned ring_places(struct queue *queue, unsigned nplaces)
{
    int rc = io_uring_register_files_sparse(&ring_of(queue)->uring, nplaces);

    if (rc == 0)
        return nplaces;
    log_info("io_uring: %u files cannot be registered (%s); going on without",
             nplaces, strerror(-rc));
    return 0;
}

static bool ring_place(struct queue *queue, unsigned place, int fd)
{
    return io_uring_register_files_update(&ring_of(queue)->uring, place, &fd,
                                          1) == 1;
}

/* --- Tasks that io_uring cannot run --- */

static void poll_threads(struct ring *ring)
{
    struct io_uring_sqe *entry;

    if (ring->is_polling || ring->nthreaded == 0)
        return;
    entry = io_uring_get_sqe(&ring->uring);
    assert(entry != NULL);
    io_uring_prep_poll_add(entry, queue_threads.wait_fd(ring->threads), POLLIN);
    io_uring_sqe_set_data64(entry, TAG_THREADS);
    ring->is_polling = true;
}

static void run_apart(struct ring *ring, const struct task *task)
{
    queue_threads.add(ring->threads, task);
    queue_threads.send(ring->threads);
    ring->nthreaded++;
    poll_threads(ring);
}

struct reaping {
    struct ring *ring;
    queue_end_fn *fn;
    void *ctx;
};

static void end_apart(void *ctx, uint64_t tag, int result)
{
    struct reaping *reaping = ctx;

    reaping->ring->nthreaded--;
    reaping->fn(reaping->ctx, tag, result);
}

static void reap_threads(struct ring *ring, queue_end_fn *fn, void *ctx)
{
    struct reaping reaping = {ring, fn, ctx};

    ring->is_polling = false;
    queue_threads.reap(ring->threads, end_apart, &reaping);
    poll_threads(ring);
}

/*
 * Tasks.
 */

/* Return the registered piece of memory that holds a whole extent, or -1. */
static int piece_of(const struct ring *ring, const char *memory, size_t length)
{
    size_t at = (size_t)(memory - ring->memory);

    if (ring->memory == NULL || memory < ring->memory ||
        at >= ring->memory_size || length > ring->memory_size - at)
        return -1;
    if (at / PIECE_BYTES != (at + length - 1) / PIECE_BYTES)
        return -1;
    return (int)(at / PIECE_BYTES);
}

static void prepare_transfer(const struct ring *ring,
                             struct io_uring_sqe *entry,
                             const struct task *task)
{
    int piece = piece_of(ring, task->memory, task->length);
    unsigned length = (unsigned)task->length;

    if (task->kind == TASK_READ && piece < 0)
        io_uring_prep_read(entry, task->fd, task->memory, length, task->offset);
    else if (task->kind == TASK_READ)
        io_uring_prep_read_fixed(entry, task->fd, task->memory, length,
                                 task->offset, piece);
    else if (piece < 0)
        io_uring_prep_write(entry, task->fd, task->memory, length,
                            task->offset);
    else
        io_uring_prep_write_fixed(entry, task->fd, task->memory, length,
                                  task->offset, piece);
    if (task->fd < 0) { /* registered: named by its place */
        entry->fd = QUEUE_FILE(0) - task->fd;
        entry->flags |= IOSQE_FIXED_FILE;
    }
    if (task->is_durable)
        entry->rw_flags = RWF_DSYNC;
}

static void prepare(const struct ring *ring, struct io_uring_sqe *entry,
                    const struct task *task)
{
    off_t length = (off_t)task->length;

    switch (task->kind) {
    case TASK_READ:
    case TASK_WRITE:
        prepare_transfer(ring, entry, task);
        break;
    case TASK_SYNC:
        io_uring_prep_fsync(entry, task->fd, IORING_FSYNC_DATASYNC);
        if (task->is_first)
            entry->flags |= IOSQE_IO_LINK;
        break;
    case TASK_ALLOCATE:
        io_uring_prep_fallocate(entry, task->fd, FALLOC_FL_KEEP_SIZE,
                                (off_t)task->offset, length);
        break;
    case TASK_WRITE_BACK:
        io_uring_prep_sync_file_range(entry, task->fd, 0, 0,
                                      SYNC_FILE_RANGE_WRITE);
        break;
    case TASK_OPEN:
        io_uring_prep_openat(entry, task->fd, task->path, task->open_flags,
                             0600);
        break;
    case TASK_UNLINK:
        io_uring_prep_unlinkat(entry, task->fd, task->path, 0);
        break;
    case TASK_SYNC_ALL:
    case TASK_TRUNCATE:
        assert(!"run apart");
        break;
    }
}

static void ring_add(struct queue *queue, const struct task *task)
{
    struct ring *ring = ring_of(queue);
    struct io_uring_sqe *entry;

    if (task->kind == TASK_TRUNCATE || task->kind == TASK_SYNC_ALL ||
        (task->kind == TASK_UNLINK && !ring->can_unlink)) {
        run_apart(ring, task);
        return;
    }
    entry = io_uring_get_sqe(&ring->uring);
    assert(entry != NULL);
    prepare(ring, entry, task);
    io_uring_sqe_set_data64(entry, task->tag);
}

static unsigned ring_unsent(const struct queue *queue)
{
    return io_uring_sq_ready(&ring_of(queue)->uring);
}

static int ring_send(struct queue *queue)
{
    int sent = io_uring_submit(&ring_of(queue)->uring);

    return sent < 0 ? -EAGAIN : sent;
}

static void ring_reap(struct queue *queue, queue_end_fn *fn, void *ctx)
{
    struct ring *ring = ring_of(queue);
    struct io_uring_cqe *end;
    uint64_t tag;
    int result;

    for (unsigned n = 0;
         n < REAP_MAX && io_uring_peek_cqe(&ring->uring, &end) == 0 &&
         end != NULL;
         n++) {
        tag = io_uring_cqe_get_data64(end);
        result = end->res;
        io_uring_cqe_seen(&ring->uring, end);
        if (tag == TAG_THREADS)
            reap_threads(ring, fn, ctx);
        else
            fn(ctx, tag, result);
    }
}

static int ring_wait_fd(const struct queue *queue)
{
    return ring_of(queue)->uring.ring_fd;
}

const struct queue_driver queue_uring = {
    .create = ring_create,
    .destroy = ring_destroy,
    .places = ring_places,
    .place = ring_place,
    .add = ring_add,
    .unsent = ring_unsent,
    .send = ring_send,
    .reap = ring_reap,
    .wait_fd = ring_wait_fd,
};
