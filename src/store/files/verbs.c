/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One operation on a file, from verb_start() to end_op().
 *
 * The happy path: a read or write is sent to the device, and again for the rest
 * when it ended short. STAT is a system call that touches only the inode; so is
 * TRUNCATE, unless it frees much. SYNC syncs the file and its shard directory,
 * when names there changed after the last sync of it; what a former process
 * changed is not known, so the first SYNC in each shard always syncs the
 * directory. On ext4 and XFS a file that we have made needs no sync but its own.
 * DESTROY closes and unlinks. Large writes begin their own write-back.
 *
 * Possible failure modes are the device's: the operation ends with the code,
 * which is -EIO for each failure of the device itself (device_error.h).
 * -EINTR and -EAGAIN are tried again, RETRIES_MAX times. A write that moves
 * nothing is -EIO. A directory whose sync failed is synced by the next SYNC.
 * Files that cannot be removed keep their space: that is logged when it lasts.
 *
 * Checksums are the business of the layer above (sums.h).
 */
#include "store/files/verbs.h"

#include "base/err.h"
#include "base/log.h"
#include "base/number.h"
#include "store/device_error.h"
#include "store/files/reserved.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define DIRECT_ALIGN 4096u
#define LARGE_WRITE ((size_t)128 << 10) /* bytes */
#define WRITE_BACK_BYTES ((uint64_t)4 << 20) /* of large writes to one file */
#define REGISTER_AFTER 16u /* transfers */
#define RETRIES_MAX 1000   /* of one operation, after -EINTR or -EAGAIN */
#define UNREMOVED_MAX 16u  /* in a row, before that is logged */
/* Tests make these small: bytes freed while this thread waits, and moved at
 * once. */
#ifndef CUT_MAX
#define CUT_MAX ((uint64_t)1 << 20)
#endif
#ifndef TRANSFER_MAX
#define TRANSFER_MAX ((size_t)1 << 30)
#endif

bool verb_makes_file(const struct obj_io *io)
{
    if (io->has_file)
        return false;
    return ((io->verb == OBJ_WRITE || io->verb == OBJ_ALLOCATE) &&
            io->length > 0) ||
           (io->verb == OBJ_TRUNCATE && (io->offset > 0 || io->makes_file));
}

static bool is_beyond_any_file(uint64_t offset, uint64_t length)
{
    return offset > INT64_MAX || length > INT64_MAX - offset;
}

static void classify_error(struct files_store *store, struct obj_io *io)
{
    static const char *const verbs[] = {"read",       "write",  "stat",
                                        "truncate",   "sync",   "destroy",
                                        "allocation", "advice", "inspection"};
    const char *cause = device_error_text((int)io->result);

    if (cause == NULL)
        return;
    io->result = -EIO;
    if (store->has_logged_error)
        return;
    store->has_logged_error = true;
    log_error("%s of object %016llx, offset %llu, length %zu: %s; further "
              "errors of this device are answered, not logged",
              verbs[io->verb], (unsigned long long)io->ino,
              (unsigned long long)io->offset, io->length, cause);
}

/* Copies of an object have the same time. */
static void set_mtime(const struct obj_io *io)
{
    struct timespec times[2] = {{.tv_nsec = UTIME_OMIT}};
    int fd = op_of((struct obj_io *)io)->file->fd;

    times[1].tv_sec = (time_t)(io->mtime_ns / 1000000000u);
    times[1].tv_nsec = (long)(io->mtime_ns % 1000000000u);
    if (fd >= 0 && futimens(fd, times) != 0)
        log_debug("cannot set the time of object %016llx: %m",
                  (unsigned long long)io->ino);
}

static void count_read(struct files_store *store, struct files_op *op)
{
    op->is_counted = true;
    op->parity = store->read_round % 2;
    store->nreads[op->parity]++;
}

static void uncount_read(struct files_store *store, const struct files_op *op)
{
    store->nreads[op->parity]--;
    store->read_round += store->nreads[(store->read_round + 1) % 2] == 0;
}

void end_op(struct files_store *store, struct obj_io *io, int64_t result)
{
    if (op_of(io)->is_counted)
        uncount_read(store, op_of(io));
    if (io->mtime_ns != 0 && result >= 0 &&
        (io->verb == OBJ_WRITE || io->verb == OBJ_TRUNCATE ||
         io->verb == OBJ_ALLOCATE))
        set_mtime(io);
    op_of(io)->file->running--;
    store->active--;
    cold_note_end(&store->cold, io);
    io->result = result;
    if (result < 0)
        classify_error(store, io);
    obj_line_add(&store->ended, io);
}

bool tries_again(struct obj_io *io, int result)
{
    return (result == -EINTR || result == -EAGAIN) &&
           op_of(io)->retries++ < RETRIES_MAX;
}

/*
 * READ and WRITE.
 */

/*
 * Direct I/O: an extent that is aligned goes by a second descriptor with
 * O_DIRECT, any other by the page cache, which the kernel keeps coherent: it
 * writes back before a direct read, and drops before a direct write.
 */
static bool is_aligned(const void *memory, size_t length, uint64_t offset)
{
    return (((uintptr_t)memory | length | offset) & (DIRECT_ALIGN - 1)) == 0;
}

bool verb_skips_cache(const struct files_store *store, const struct obj_io *io)
{
    return io->is_unread && io->length >= LARGE_WRITE && store->has_direct &&
           is_aligned(io->memory, io->length, io->offset);
}

static int open_direct(struct files_store *store, struct file *file)
{
    char path[64];

    if (file->direct_fd >= 0)
        return file->direct_fd;
    snprintf(path, sizeof(path), "/proc/self/fd/%d", file->fd);
    file->direct_fd = open(path, O_RDWR | O_CLOEXEC | O_DIRECT |
                                     (file->is_foreign ? 0 : O_NOATIME));
    if (file->direct_fd < 0 && errno == EINVAL) {
        log_warn("no direct I/O on this file system: going on without");
        store->is_direct = store->has_direct = false;
    }
    return file->direct_fd;
}

/* A file that is used a lot is registered, so that the kernel need not look it
 * up each time. Each has two places in the queue. */
static int registered_file(struct files_store *store, struct file *file,
                           bool is_direct)
{
    unsigned place = 2 * file_index(&store->table, file) + is_direct;
    int fd = is_direct ? file->direct_fd : file->fd;
    unsigned bit = 1u << is_direct;

    if (file->registered & bit)
        return QUEUE_FILE(place);
    if (++file->transfers % REGISTER_AFTER != 0 || place >= store->nplaces ||
        !store->device->driver->place(store->device, place, fd))
        return fd;
    file->registered |= bit;
    return QUEUE_FILE(place);
}

void verb_closing(void *ctx, struct file *file)
{
    struct files_store *store = ctx;
    unsigned place = 2 * file_index(&store->table, file);

    for (unsigned i = 0; i < 2; i++)
        if (file->registered & 1u << i)
            store->device->driver->place(store->device, place + i, -1);
    file->registered = 0;
    file->transfers = 0;
}

static void end_transfer(struct files_store *store, struct obj_io *io,
                         int result);

/* Where no device is waited for, a copy here costs less than any queue: on
 * tmpfs io_uring hands each operation to a thread of its own. */
static void send_transfer(struct files_store *store, struct obj_io *io)
{
    struct files_op *op = op_of(io);
    size_t length = io->length - op->moved;
    struct task task = {
        .kind = io->verb == OBJ_READ ? TASK_READ : TASK_WRITE,
        .fd = op->file->fd,
        .memory = (char *)io->memory + op->moved,
        .length = length > TRANSFER_MAX ? TRANSFER_MAX : length,
        .offset = io->offset + op->moved,
        .tag = (uintptr_t)io,
    };

    if (store->is_memory) {
        end_transfer(store, io, task_run(&task));
        return;
    }
    task.is_durable = io->verb == OBJ_WRITE && io->is_durable;
    task.is_direct = (store->is_direct || op->file->skips_cache) &&
                     store->has_direct && op->file->part == 0 &&
                     is_aligned(task.memory, task.length, task.offset) &&
                     open_direct(store, op->file) >= 0;
    task.fd = registered_file(store, op->file, task.is_direct);
    add_task(store, &task);
}

static bool wants_blocks(struct files_store *store, struct obj_io *io)
{
    struct file *file = op_of(io)->file;

    return io->blocks != NULL && is_aligned(io->blocks, 0, 0) &&
           store->has_direct && !store->is_memory &&
           io->length < TRANSFER_MAX &&
           (store->is_direct || cold_note_read(&store->cold, file, io)) &&
           open_direct(store, file) >= 0;
}

/* Read all blocks that an extent touches, past the page cache. */
static void send_blocks(struct files_store *store, struct obj_io *io)
{
    size_t head = io->offset % DIRECT_ALIGN;
    size_t count = (head + io->length - 1) / DIRECT_ALIGN + 1;

    op_of(io)->reads_blocks = true;
    add_task(store,
             &(struct task){.kind = TASK_READ,
                            .fd = registered_file(store, op_of(io)->file, true),
                            .is_direct = true,
                            .memory = io->blocks,
                            .length = count * DIRECT_ALIGN,
                            .offset = io->offset - head,
                            .tag = (uintptr_t)io});
}

/* Take the extent out of its blocks. @return the result of reading it alone. */
static int take_blocks(struct files_store *store, struct obj_io *io, int result)
{
    int head = (int)(io->offset % DIRECT_ALIGN);
    const char *from = (char *)io->blocks + head;

    op_of(io)->reads_blocks = false;
    if (result == -EINVAL) { /* the device's blocks are larger than ours */
        store->has_direct = false;
        return -EAGAIN;
    }
    if (result <= head)
        return result < 0 ? result : 0;
    result = (int)least((uint64_t)(result - head), io->length);
    if (from != io->memory)
        memcpy(io->memory, from, (size_t)result);
    return result;
}

static void find_data(struct obj_io *io, int fd)
{
    off_t at = lseek(fd, (off_t)(io->offset + io->length), SEEK_DATA);

    if (at >= 0 || errno == ENXIO)
        io->data_out = at >= 0 ? (uint64_t)at : UINT64_MAX;
}

static void start_transfer(struct files_store *store, struct obj_io *io)
{
    bool is_read = io->verb == OBJ_READ;

    if (is_read && !store->is_memory)
        count_read(store, op_of(io));
    if (is_read && io->finds_data && op_of(io)->file->fd >= 0)
        find_data(io, op_of(io)->file->fd);
    if (io->length == 0 || (is_read && op_of(io)->file->fd < 0))
        end_op(store, io, 0);
    else if (is_beyond_any_file(io->offset, io->length))
        end_op(store, io, is_read ? 0 : -EFBIG);
    else if (!is_read && op_of(io)->file->is_read_only)
        end_op(store, io, -EROFS);
    else if (is_read && wants_blocks(store, io))
        send_blocks(store, io);
    else
        send_transfer(store, io);
}

/* Does the object end where this read has come to? If unsure, say no. */
static bool is_at_end(const struct obj_io *io, const struct files_op *op)
{
    struct stat st;

    return fstat(op->file->fd, &st) == 0 &&
           (uint64_t)st.st_size <= io->offset + op->moved;
}

static void write_back_started(struct obj_io *io)
{
    io->done = NULL;
}

/* The kernel would begin to write a stream only at its sync. Begun now, the device
 * works beside the network. */
static void note_written(struct files_store *store, struct obj_io *io)
{
    struct file *file = op_of(io)->file;

    file->is_cold = false;
    if (io->length < LARGE_WRITE || file->skips_cache || store->is_direct ||
        store->is_memory)
        return;
    file->unwritten += io->length;
    if (file->unwritten < WRITE_BACK_BYTES || store->write_back.done != NULL)
        return;
    file->unwritten = 0;
    store->write_back = (struct obj_io){.verb = OBJ_ADVISE,
                                        .part = io->part,
                                        .ino = io->ino,
                                        .done = write_back_started};
    obj_line_add(&store->queue, &store->write_back);
}

static void end_transfer(struct files_store *store, struct obj_io *io,
                         int result)
{
    struct files_op *op = op_of(io);

    if (op->reads_blocks)
        result = take_blocks(store, io, result);
    if (result == -EINVAL && op->file->skips_cache && !store->is_direct) {
        store->has_direct = false; /* its blocks are larger than DIRECT_ALIGN */
        result = op->retries == 0 ? -EAGAIN : result;
    }
    if (tries_again(io, result)) {
        send_transfer(store, io);
        return;
    }
    if (result < 0) {
        end_op(store, io, result);
        return;
    }
    op->moved += (uint64_t)result;
    if (op->moved == io->length && io->verb == OBJ_WRITE)
        note_written(store, io);
    if (op->moved == io->length)
        end_op(store, io, (int64_t)op->moved);
    else if (io->verb == OBJ_WRITE && result == 0)
        end_op(store, io, -EIO);
    else if (io->verb == OBJ_READ && (result == 0 || is_at_end(io, op)))
        end_op(store, io, (int64_t)op->moved);
    else
        send_transfer(store, io);
}

/*
 * STAT and TRUNCATE.
 */

static void start_stat(struct files_store *store, struct obj_io *io)
{
    struct file *file = op_of(io)->file;
    struct stat st;

    io->size_out = io->mtime_ns_out = io->allocated_out = 0;
    if (file->fd < 0) {
        end_op(store, io, 0);
        return;
    }
    if (fstat(file->fd, &st) != 0) {
        end_op(store, io, -errno);
        return;
    }
    io->size_out = (uint64_t)st.st_size;
    io->allocated_out = (uint64_t)st.st_blocks * 512;
    io->mtime_ns_out = (uint64_t)st.st_mtim.tv_sec * 1000000000u +
                       (uint64_t)st.st_mtim.tv_nsec;
    if (io->finds_reserved)
        io->reserved_out = reserved_find(file->fd, io->offset);
    if (io->finds_hole)
        io->data_out = reserved_find_hole(file->fd, &st, io->offset);
    end_op(store, io, 0);
}

/* At most, since holes are not looked for. Storage may reach beyond the end. */
static uint64_t bytes_freed(const struct obj_io *io, int fd)
{
    uint64_t end, allocated;
    struct stat st;

    if (fstat(fd, &st) != 0 || io->offset > (uint64_t)st.st_size)
        return 0;
    allocated = (uint64_t)st.st_blocks * 512;
    end = allocated > (uint64_t)st.st_size ? allocated : (uint64_t)st.st_size;
    return end - io->offset < allocated ? end - io->offset : allocated;
}

/* Freeing takes the longer, the more it is. Nothing may start meanwhile. */
static void send_truncate(struct files_store *store, struct obj_io *io)
{
    op_of(io)->file->is_held = true;
    add_task(store, &(struct task){.kind = TASK_TRUNCATE,
                                   .fd = op_of(io)->file->fd,
                                   .offset = io->offset,
                                   .tag = (uintptr_t)io});
}

static void end_truncate(struct files_store *store, struct obj_io *io,
                         int result)
{
    if (tries_again(io, result)) {
        send_truncate(store, io);
        return;
    }
    op_of(io)->file->is_held = false;
    end_op(store, io, result);
}

static void start_truncate(struct files_store *store, struct obj_io *io)
{
    struct file *file = op_of(io)->file;
    int rc = 0;

    if (is_beyond_any_file(io->offset, 0)) {
        end_op(store, io, -EFBIG);
        return;
    }
    if (file->fd >= 0 && file->is_read_only) {
        end_op(store, io, -EROFS);
        return;
    }
    if (file->fd >= 0 && bytes_freed(io, file->fd) > CUT_MAX) {
        send_truncate(store, io);
        return;
    }
    if (file->fd >= 0) {
        do
            rc = ftruncate(file->fd, (off_t)io->offset);
        while (rc != 0 && tries_again(io, -errno));
    }
    end_op(store, io, rc == 0 ? 0 : -errno);
}

/*
 * ALLOCATE.
 */

/* Does the device hold what the file lacks (at most: which parts it has is not
 * asked), and what shall be left over? */
static bool has_room(const struct files_store *store, struct obj_io *io)
{
    uint64_t end = io->offset + io->length, has = 0, lacks;
    struct statvfs fs;
    struct stat st;

    if (fstatvfs(store->dir_fd, &fs) != 0)
        return true;
    if (fstat(op_of(io)->file->fd, &st) == 0)
        has = (uint64_t)st.st_blocks * 512;
    lacks = end > has ? end - has : 0;
    if (lacks > io->length)
        lacks = io->length;
    return lacks == 0 ||
           lacks + io->spare <= (uint64_t)fs.f_bavail * fs.f_frsize;
}

static void send_allocate(struct files_store *store, struct obj_io *io)
{
    add_task(store, &(struct task){.kind = TASK_ALLOCATE,
                                   .fd = op_of(io)->file->fd,
                                   .offset = io->offset,
                                   .length = io->length,
                                   .tag = (uintptr_t)io});
}

static void start_allocate(struct files_store *store, struct obj_io *io)
{
    struct file *file = op_of(io)->file;

    if (is_beyond_any_file(io->offset, io->length))
        end_op(store, io, -EFBIG);
    else if (file->fd < 0) /* of no byte */
        end_op(store, io, 0);
    else if (file->is_read_only)
        end_op(store, io, -EROFS);
    else if (!has_room(store, io))
        end_op(store, io, -ENOSPC);
    else
        send_allocate(store, io);
}

static void end_allocate(struct files_store *store, struct obj_io *io,
                         int result)
{
    if (tries_again(io, result))
        send_allocate(store, io);
    else
        end_op(store, io, result);
}

/*
 * ADVISE.
 */

static void start_advise(struct files_store *store, struct obj_io *io)
{
    int fd = op_of(io)->file->fd;

    if (fd < 0)
        end_op(store, io, 0);
    else
        add_task(store, &(struct task){
                            .kind = TASK_WRITE_BACK, .fd = fd, .tag = (uintptr_t)io});
}

/*
 * SYNC and DESTROY.
 */

static struct shard *shard_of(struct files_store *store,
                              const struct obj_io *io)
{
    return &store->shards[file_shard(io->ino)];
}

/* The directory, if names in it changed since it was synced last; else -1.
 * @return 0 or why it cannot be synced. */
static int open_changed_shard(struct files_store *store, struct obj_io *io)
{
    struct files_op *op = op_of(io);
    char name[3];

    op->changed = shard_of(store, io)->changed;
    if (shard_of(store, io)->synced >= op->changed ||
        (op->file->is_new && store->syncs_new_names))
        return 0;
    snprintf(name, sizeof(name), "%02x", file_shard(io->ino));
    op->shard_fd =
        openat(store->dir_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (op->shard_fd >= 0)
        return 0;
    return errno == ENOENT ? -EIO : -errno;
}

/* Was the open file removed by somebody else? No sync could keep it. */
static bool is_removed(const struct file *file)
{
    struct stat st;

    return fstat(file->fd, &st) == 0 && st.st_nlink == 0;
}

/* The file, and behind it, without coming back here, its directory. */
static void send_syncs(struct files_store *store, struct obj_io *io)
{
    struct files_op *op = op_of(io);
    struct task task = {.kind = TASK_SYNC, .tag = (uintptr_t)io};
    int fd = op->file->fd;

    op->nsyncs = (fd >= 0) + (op->shard_fd >= 0);
    op->rc = 0;
    if (fd >= 0) {
        task.fd = fd;
        task.is_first = op->nsyncs == 2;
        add_task(store, &task);
    }
    if (op->shard_fd >= 0) {
        task.fd = op->shard_fd;
        task.is_first = false;
        add_task(store, &task);
    }
}

void verb_sync_alone(struct files_store *store, struct obj_io *io)
{
    struct files_op *op = op_of(io);
    int rc = open_changed_shard(store, io);

    if (rc == 0)
        send_syncs(store, io);
    if (rc != 0 || op->nsyncs == 0)
        end_op(store, io, rc);
    else
        store->syncs.nalone++;
}

static void start_sync(struct files_store *store, struct obj_io *io)
{
    struct files_op *op = op_of(io);

    op->changed = shard_of(store, io)->changed;
    if (op->file->fd >= 0 && is_removed(op->file))
        end_op(store, io, -EIO);
    else if (store->is_memory) /* tmpfs has nothing to flush */
        end_op(store, io, 0);
    else if (op->file->fd >= 0 && store->syncs.may_group)
        obj_line_add(&store->syncs.waiting, io);
    else
        verb_sync_alone(store, io);
}

/* One that did not begin, because the other failed, is not the cause. */
static void end_sync(struct files_store *store, struct obj_io *io, int result)
{
    struct files_op *op = op_of(io);
    struct shard *shard = shard_of(store, io);

    if (op->rc == 0 || op->rc == -ECANCELED)
        op->rc = result < 0 ? result : op->rc;
    if (--op->nsyncs > 0)
        return;
    if (tries_again(io, op->rc)) {
        send_syncs(store, io);
        return;
    }
    store->syncs.nalone--;
    op->file->is_new &= op->rc == 0; /* ext4 tries the directory only once */
    if (op->shard_fd >= 0) {
        close(op->shard_fd);
        if (op->rc == 0 && shard->synced < op->changed)
            shard->synced = op->changed;
    }
    end_op(store, io, op->rc);
}

static void send_unlink(struct files_store *store, struct obj_io *io)
{
    add_task(store, &(struct task){.kind = TASK_UNLINK,
                                   .fd = store->dir_fd,
                                   .path = file_path(op_of(io)->file),
                                   .tag = (uintptr_t)io});
}

/* What is not there is gone already. Else the descriptor goes first, so that
 * the blocks are freed by the unlink, which runs in another thread, and not by
 * close() in this one. */
static void start_destroy(struct files_store *store, struct obj_io *io)
{
    struct file *file = op_of(io)->file;

    if (file->fd < 0 && file->is_absent) {
        end_op(store, io, 0);
        return;
    }
    file_close(&store->table, file);
    file->is_held = true;
    send_unlink(store, io);
}

static void note_removal(struct files_store *store, const struct file *file,
                         int result)
{
    if (result == 0)
        store->unremoved = 0;
    else if (++store->unremoved % UNREMOVED_MAX == 0)
        log_error("%u removals in a row failed, the last of objects/%s (%s): "
                  "removed files keep their space",
                  store->unremoved, file->path, strerror(-result));
}

static void end_destroy(struct files_store *store, struct obj_io *io,
                        int result)
{
    struct file *file = op_of(io)->file;

    if (tries_again(io, result)) {
        send_unlink(store, io);
        return;
    }
    file->is_held = false;
    file->is_absent = result == 0 || result == -ENOENT;
    if (result == 0)
        shard_of(store, io)->changed++;
    if (file->is_absent)
        listing_remove(&store->listing, file->ino, file->part);
    result = result == -ENOENT ? 0 : result;
    note_removal(store, file, result);
    end_op(store, io, result);
}

void verb_start(struct files_store *store, struct obj_io *io)
{
    if (io->has_file && op_of(io)->file->fd < 0) {
        end_op(store, io, -ERR_LOST);
        return;
    }
    switch (io->verb) {
    case OBJ_READ:
    case OBJ_WRITE:
        start_transfer(store, io);
        break;
    case OBJ_STAT:
        start_stat(store, io);
        break;
    case OBJ_TRUNCATE:
        start_truncate(store, io);
        break;
    case OBJ_SYNC:
        start_sync(store, io);
        break;
    case OBJ_DESTROY:
        start_destroy(store, io);
        break;
    case OBJ_ALLOCATE:
        start_allocate(store, io);
        break;
    case OBJ_ADVISE:
        start_advise(store, io);
        break;
    case OBJ_INSPECT:
        end_op(store, io, 0);
        break;
    case OBJ_MARK:
        end_op(store, io, -ENOTSUP);
        break;
    }
}

void verb_go_on(struct files_store *store, struct obj_io *io, int result)
{
    switch (io->verb) {
    case OBJ_READ:
    case OBJ_WRITE:
        end_transfer(store, io, result);
        break;
    case OBJ_SYNC:
        end_sync(store, io, result);
        break;
    case OBJ_DESTROY:
        end_destroy(store, io, result);
        break;
    case OBJ_ALLOCATE:
        end_allocate(store, io, result);
        break;
    case OBJ_ADVISE: /* advice cannot fail */
        end_op(store, io, 0);
        break;
    case OBJ_TRUNCATE:
        end_truncate(store, io, result);
        break;
    case OBJ_STAT:
    case OBJ_INSPECT:
    case OBJ_MARK:
        assert(!"ended where it started");
        break;
    }
}
