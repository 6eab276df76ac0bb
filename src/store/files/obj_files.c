/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Objects as files, through io_uring or, where it is refused, threads.
 *
 * The happy path:
 *
 * 1. submit() appends the operation to the store's queue. Nothing else.
 *
 * 2. poll() reaps what has ended, then admits operations from the queue while
 *    fewer than `depth` are active. An admitted operation joins the waiting
 *    line of its file.
 *
 * 3. advance() starts the operations of that line in order (verbs.c). A
 *    file that is not open is opened first, by the device's queue; to be made
 * only if the operation at the head of the line needs it.
 *
 * 4. All that was prepared goes to the device's queue (queue.h) at once. What
 *    ended at once (page cache) is reaped in the same poll().
 *
 * 5. Operations that ended are collected and called back last of all, so a
 *    callback may submit, and may free its operation. What it submits waits
 *    for the next poll(): a poll() that returned 0 has left nothing unsent.
 *
 * Order: within one object, SYNC, TRUNCATE and DESTROY start after everything
 * submitted before them has ended, and nothing starts during a DESTROY. Reads,
 * writes and stats run in any order between those.
 *
 * Possible failure modes are:
 *
 * - An operation, or the open it needed, ends with an error: it alone fails.
 *
 * - The process has no descriptor left: a quiet file is closed and the open is
 *   tried again; if none is quiet, the operation fails with -EMFILE.
 *
 * - The file system became read-only: reads go on, changes end with -EROFS.
 *
 * - Somebody took the files away: -EIO where that can be told, and for whoever
 *   wants durable what has no name any more.
 *
 * - The queue takes nothing, for want of memory: tasks stay for the next
 *   poll().
 */
#include "store/obj.h"

#include "base/fd.h"
#include "base/log.h"
#include "base/mem.h"
#include "store/files/verbs.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define DEPTH_DEFAULT 64
#define DEPTH_MAX 4096
#define CLOSE_POLL_MS 100 /* the queue may have taken nothing */
#define QUIET_MIN 16
#define QUIET_DEFAULT 4096

/* A tag is an operation, or a file with the low bit set: its open. */
#define TAG_OPEN 1u

/* Open in this process: they share its descriptors. */
static atomic_uint nstores;

static struct files_store *store_of(const struct obj_store *base)
{
    assert(base->driver == &obj_files);
    return (struct files_store *)base;
}

/*
 * A file's line.
 */

/* Take the head of the line: from now on it runs. */
static struct obj_io *take_waiting(struct file *file)
{
    struct obj_io *io = file->waiting;

    file->waiting = io->next;
    if (file->waiting == NULL)
        file->waiting_end = &file->waiting;
    file->running++;
    return io;
}

/* A write past the page cache never runs beside one through it. They might share
 * a large folio, which the kernel then cannot drop: it fails the next sync. */
static bool may_start(const struct files_store *store, const struct file *file,
                      const struct obj_io *io)
{
    bool waits_for_earlier = io->verb == OBJ_SYNC || io->verb == OBJ_TRUNCATE ||
                             io->verb == OBJ_DESTROY ||
                             (file->skips_cache && !verb_skips_cache(store, io));

    if (file->is_held || file->is_opening)
        return false;
    return !waits_for_earlier || file->running == 0;
}

static bool needs_open(const struct file *file, const struct obj_io *io)
{
    if (file->fd >= 0 || io->verb == OBJ_DESTROY)
        return false;
    return !file->is_absent || verb_makes_file(io);
}

static void end_open(struct files_store *store, struct file *file, int result);

/* Where no device is waited for, at once: as transfers (verbs.c). */
static void start_open(struct files_store *store, struct file *file)
{
    struct task task = {
        .kind = TASK_OPEN,
        .fd = store->dir_fd,
        .path = file_path(file),
        .open_flags = O_CLOEXEC | (file->is_read_only ? O_RDONLY : O_RDWR) |
                      (file->is_foreign ? 0 : O_NOATIME),
        .tag = (uintptr_t)file | TAG_OPEN,
    };

    file->is_opening = true;
    file->is_creating = verb_makes_file(file->waiting);
    if (file->is_creating)
        task.open_flags |= O_CREAT;
    if (store->is_memory)
        end_open(store, file, task_run(&task));
    else
        add_task(store, &task);
}

static void advance(struct files_store *store, struct file *file)
{
    while (file->waiting != NULL && may_start(store, file, file->waiting)) {
        if (needs_open(file, file->waiting)) {
            start_open(store, file);
            return;
        }
        if (file->running == 0)
            file->skips_cache = verb_skips_cache(store, file->waiting);
        verb_start(store, take_waiting(file));
    }
    if (file->waiting != NULL || file->running > 0)
        return;
    if (file->is_read_only) { /* perhaps it can be written next time */
        file_close(&store->table, file);
        file->is_read_only = false;
    }
    file_table_put(&store->table, file);
}

/* The shard directories are made before any object: one that is not there was
 * taken away, and nobody knows what was in it. */
static bool is_directory_gone(const struct files_store *store,
                              const struct file *file)
{
    char name[3] = {file->path[0], file->path[1], '\0'};

    return faccessat(store->dir_fd, name, F_OK, 0) != 0;
}

/* May the open that ended so be tried in another way? */
static bool opens_otherwise(struct files_store *store, struct file *file,
                            int result)
{
    if (result == -EROFS && !file->is_creating && !file->is_read_only) {
        file->is_read_only = true;
        return true;
    }
    if (result == -EPERM && !file->is_foreign) {
        file->is_foreign = true;
        return true;
    }
    return tries_again(file->waiting, result) ||
           ((result == -EMFILE || result == -ENFILE) &&
            file_table_evict(&store->table));
}

static void end_open(struct files_store *store, struct file *file, int result)
{
    file->is_opening = false;
    if (result == -ENOENT && is_directory_gone(store, file))
        result = -EIO;
    if (result >= 0) {
        file->fd = result;
        file->is_new = file->is_absent;
        file->is_absent = false;
        file_table_note_made(&store->table, file->ino, file->part);
        if (file->is_creating) {
            store->shards[file_shard(file->ino)].changed++;
            listing_add(&store->listing, file->ino, file->part);
        }
    } else if (result == -ENOENT && !file->is_creating) {
        file->is_absent = true;
        file_table_note_absent(&store->table, file->ino, file->part);
    } else if (!opens_otherwise(store, file, result)) {
        file->is_read_only = false;
        end_op(store, take_waiting(file), result);
    }
    advance(store, file);
}

static void on_end(void *ctx, uint64_t tag, int result)
{
    struct files_store *store = ctx;
    struct obj_io *io = (struct obj_io *)(uintptr_t)tag;
    struct file *file;

    if (tag == TAG_GROUP) {
        group_end(store, result, advance);
        return;
    }
    if (tag & TAG_OPEN) {
        file = (struct file *)(uintptr_t)(tag & ~(uint64_t)TAG_OPEN);
        end_open(store, file, result);
        return;
    }
    file = op_of(io)->file;
    verb_go_on(store, io, result);
    advance(store, file);
}

/*
 * Descriptors.
 */

/* All stores together may keep a quarter of those that the process may have. */
static unsigned quiet_max(unsigned stores, unsigned most)
{
    unsigned n = fd_limit() / 4 / stores;

    if (n < QUIET_MIN)
        n = QUIET_MIN;
    return n > most ? most : n;
}

/* Others were opened or closed. */
static void share_descriptors(struct files_store *store)
{
    unsigned n = atomic_load_explicit(&nstores, memory_order_relaxed);

    if (n == store->sharers)
        return;
    store->sharers = n;
    file_table_limit(&store->table, quiet_max(n, store->table.quiet_room));
}

/*
 * The queue.
 */

static void files_submit(struct obj_store *base, struct obj_io *io)
{
    obj_line_add(&store_of(base)->queue, io);
}

static void admit(struct files_store *store)
{
    struct obj_io *io;
    struct file *file;

    while (store->active < store->depth && store->queue.n > 0) {
        io = obj_line_take(&store->queue);
        file = file_table_get(&store->table, io->ino, io->part);
        *op_of(io) = (struct files_op){.file = file, .shard_fd = -1};
        store->active++;
        io->next = NULL;
        *file->waiting_end = io;
        file->waiting_end = &io->next;
        advance(store, file);
    }
    group_start(store, advance);
}

static int files_poll(struct obj_store *base)
{
    struct files_store *store = store_of(base);
    const struct queue_driver *driver = store->device->driver;

    share_descriptors(store);
    driver->reap(store->device, on_end, store);
    admit(store);
    while (driver->unsent(store->device) > 0 &&
           driver->send(store->device) > 0) {
        driver->reap(store->device, on_end, store);
        admit(store);
    }
    return obj_line_call(&store->ended);
}

static unsigned files_pending(const struct obj_store *base)
{
    const struct files_store *store = store_of(base);

    return store->queue.n + store->active + store->ended.n;
}

static void files_stats(const struct obj_store *base,
                        struct obj_stats *stats_out)
{
    const struct files_store *store = store_of(base);
    bool has_reads = store->nreads[0] + store->nreads[1] > 0;

    *stats_out =
        (struct obj_stats){.read_round = has_reads ? store->read_round + 1 : 0};
}

static int files_wait_fd(struct obj_store *base)
{
    const struct files_store *store = store_of(base);

    return store->device->driver->wait_fd(store->device);
}

static int files_space(struct obj_store *base, uint64_t *total_out,
                       uint64_t *free_out)
{
    struct statvfs fs;

    if (fstatvfs(store_of(base)->dir_fd, &fs) != 0)
        return -errno;
    *total_out = (uint64_t)fs.f_blocks * fs.f_frsize;
    *free_out = (uint64_t)fs.f_bavail * fs.f_frsize;
    return 0;
}

static void files_fresh(struct obj_store *base, uint64_t ino)
{
    struct files_store *store = store_of(base);

    for (uint8_t part = 0; part < 2; part++) /* a pack is other objects' too */
        file_table_note_absent(&store->table, ino, part);
}

static int files_list(struct obj_store *base, unsigned shard, bool with_sums,
                      uint64_t after, uint64_t *inos, unsigned room,
                      unsigned *count_out)
{
    struct files_store *store = store_of(base);
    const struct listing_page page = {shard, with_sums, after, inos, room};

    return listing_get(&store->listing, store->dir_fd, &page, count_out);
}

/*
 * Open and close.
 */

static int make_directory(int parent_fd, const char *name)
{
    return mkdirat(parent_fd, name, 0700) == 0 || errno == EEXIST ? 0 : -errno;
}

static int make_shards(int dir_fd)
{
    char name[3];
    int rc;

    for (unsigned i = 0; i < SHARDS; i++) {
        snprintf(name, sizeof(name), "%02x", i);
        rc = make_directory(dir_fd, name);
        if (rc != 0)
            return rc;
    }
    return fsync(dir_fd) == 0 ? 0 : -errno;
}

/* Open objects/ below the directory; what is missing is made. */
static int open_directory(const char *directory, int *dir_fd_out)
{
    int flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC;
    int above_fd, dir_fd, rc;

    above_fd = open(directory, flags);
    if (above_fd < 0)
        return -errno;
    rc = make_directory(above_fd, "objects");
    if (rc != 0)
        goto out_above;
    dir_fd = openat(above_fd, "objects", flags);
    if (dir_fd < 0) {
        rc = -errno;
        goto out_above;
    }
    rc = make_shards(dir_fd);
    if (rc == 0 && fsync(above_fd) != 0)
        rc = -errno;
    if (rc == 0)
        *dir_fd_out = dir_fd;
    else
        close(dir_fd);

out_above:
    close(above_fd);
    return rc;
}

static bool is_in_memory(int dir_fd)
{
    struct statfs fs;

    return fstatfs(dir_fd, &fs) == 0 && fs.f_type == TMPFS_MAGIC;
}

/* XFS and ext4 log a new name with its inode. Without a journal ext4 writes the
 * directory (ext4_sync_parent()). ext2 has the same magic, but no extents. */
static bool syncs_new_names(int dir_fd)
{
    struct statfs fs;
    int flags;

    if (fstatfs(dir_fd, &fs) != 0)
        return false;
    return fs.f_type == XFS_SUPER_MAGIC ||
           (fs.f_type == EXT4_SUPER_MAGIC &&
            ioctl(dir_fd, FS_IOC_GETFLAGS, &flags) == 0 && (flags & FS_EXTENT_FL));
}

/* Others, as ZFS and overlayfs, cache where the kernel's counts do not look. */
static bool shows_its_cache(int dir_fd)
{
    struct statfs fs;

    return fstatfs(dir_fd, &fs) == 0 &&
           (fs.f_type == XFS_SUPER_MAGIC || fs.f_type == EXT4_SUPER_MAGIC);
}

bool obj_is_in_memory(const char *directory)
{
    int fd = open(directory, O_PATH | O_CLOEXEC);
    bool is_so = fd >= 0 && is_in_memory(fd);

    if (fd >= 0)
        close(fd);
    return is_so;
}

static void store_init(struct files_store *store,
                       const struct obj_config *config)
{
    unsigned depth = config->queue_depth;

    store->store.driver = &obj_files;
    store->depth = depth == 0          ? DEPTH_DEFAULT
                   : depth > DEPTH_MAX ? DEPTH_MAX
                                       : depth;
    store->is_direct = config->is_direct;
    store->has_direct = true;
    obj_line_init(&store->queue);
    obj_line_init(&store->ended);
    for (unsigned i = 0; i < SHARDS; i++)
        store->shards[i].changed = 1; /* by a former process, perhaps */
}

/* Said once, not for each target. */
static void say_refused(int rc)
{
    static atomic_flag is_said = ATOMIC_FLAG_INIT;

    if (!atomic_flag_test_and_set(&is_said))
        log_warn("io_uring is refused (%s): threads read and write the files, "
                 "more slowly",
                 strerror(-rc));
}

static int open_device(struct files_store *store,
                       const struct obj_config *config)
{
    const struct queue_driver *driver =
        config->queue != NULL ? config->queue : &queue_uring;
    void *pool = store->is_memory ? NULL : config->pool;
    unsigned depth = 2 * store->depth; /* a sync takes two entries */
    int rc = driver->create(depth, pool, config->pool_size, &store->device);

    if (rc == 0 || config->queue != NULL)
        return rc;
    say_refused(rc);
    rc = queue_threads.create(depth, pool, config->pool_size, &store->device);
    if (rc != 0)
        log_error("cannot start threads for %s: %s", config->directory,
                  strerror(-rc));
    return rc;
}

static int files_open(const struct obj_config *config,
                      struct obj_store **store_out)
{
    struct files_store *store = mem_calloc(1, sizeof(*store));
    int rc;

    if (store == NULL)
        return -ENOMEM;
    store_init(store, config);
    rc = open_directory(config->directory, &store->dir_fd);
    if (rc != 0) {
        errno = -rc;
        log_error("cannot open the objects in %s: %m", config->directory);
        goto err_store;
    }
    store->is_memory = is_in_memory(store->dir_fd);
    group_init(store);
    store->syncs_new_names = syncs_new_names(store->dir_fd);
    rc = file_table_init(
        &store->table, store->depth,
        quiet_max(1, config->open_max != 0 ? config->open_max : QUIET_DEFAULT));
    if (rc != 0)
        goto err_directory;
    if (config->cache_bytes != 0 && shows_its_cache(store->dir_fd))
        rc = cold_init(&store->cold, &store->table, config->cache_bytes);
    if (rc == 0)
        rc = open_device(store, config);
    if (rc != 0)
        goto err_table;
    store->nplaces = store->device->driver->places(
        store->device, 2 * (store->depth + store->table.quiet_max));
    store->table.closing = verb_closing;
    store->table.closing_ctx = store;
    atomic_fetch_add(&nstores, 1);
    *store_out = &store->store;
    return 0;

err_table:
    cold_fini(&store->cold);
    file_table_fini(&store->table);
err_directory:
    close(store->dir_fd);
err_store:
    free(store);
    return rc;
}

static void files_close(struct obj_store *base)
{
    struct files_store *store = store_of(base);
    struct pollfd wait = {.fd = files_wait_fd(base), .events = POLLIN};

    while (files_pending(base) > 0) {
        if (files_poll(base) == 0 && store->active > 0)
            poll(&wait, 1, CLOSE_POLL_MS);
    }
    cold_fini(&store->cold);
    listing_fini(&store->listing);
    file_table_fini(&store->table); /* frees places in the queue */
    store->device->driver->destroy(store->device);
    close(store->dir_fd);
    free(store);
    atomic_fetch_sub(&nstores, 1);
}

const struct obj_driver obj_files = {
    .name = "files",
    .open = files_open,
    .close = files_close,
    .submit = files_submit,
    .poll = files_poll,
    .pending = files_pending,
    .wait_fd = files_wait_fd,
    .space = files_space,
    .list = files_list,
    .fresh = files_fresh,
    .stats = files_stats,
};
