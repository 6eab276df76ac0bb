/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * fsync(2) takes the lock of the inode, whose holder may wait for a refresh. So no
 * refresh waits for a flush.
 */
#include "mount/flush.h"

#include "mount/notify.h"
#include "mount/procs.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>
#include <utlist.h>

struct flush {
    struct flush *prev, *next;
    pid_t thread;
    uint64_t ino;
    int fd;                /* of a forced stat; else -1 */
    atomic_bool is_opened; /* this mount has answered the open(2) */
};

static void enlist(struct flushes *flushes, struct flush *flush, bool is_begin)
{
    pthread_mutex_lock(&flushes->lock);
    if (is_begin)
        DL_APPEND(flushes->list, flush);
    else
        DL_DELETE(flushes->list, flush);
    flushes->is_empty = flushes->list == NULL;
    pthread_mutex_unlock(&flushes->lock);
}

static int open_file(struct fuse_fs *fs, struct flush *flush, int flags)
{
    char path[PATH_MAX + 64];
    int fd;

    snprintf(path, sizeof(path), "%s/.capstan-flush-%llx", fs->point,
             (unsigned long long)flush->ino);
    enlist(&fs->flushes, flush, true);
    fd = open(path, flags | O_NOFOLLOW | O_CLOEXEC);
    enlist(&fs->flushes, flush, false);
    return fd;
}

int flush_file(struct fuse_fs *fs, uint64_t ino)
{
    struct flush flush = {.thread = procs_self(), .ino = ino, .fd = -1};
    int fd = open_file(fs, &flush, O_RDONLY | O_NONBLOCK), rc = -ENOENT;

    if (fd < 0)
        return rc;
    if (flush.is_opened)
        rc = fsync(fd) == 0 ? 0 : -errno;
    close(fd);
    return rc;
}

int flush_open_path(struct fuse_fs *fs, uint64_t ino)
{
    return open_file(
        fs, &(struct flush){.thread = procs_self(), .ino = ino, .fd = -1},
        O_PATH);
}

int flush_known(int fd, struct stat *attr_out)
{
    struct statx known;

    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_BASIC_STATS,
              &known) != 0)
        return -errno;
    *attr_out = (struct stat){
        .st_ino = known.stx_ino,
        .st_mode = known.stx_mode,
        .st_nlink = known.stx_nlink,
        .st_uid = known.stx_uid,
        .st_gid = known.stx_gid,
        .st_size = (off_t)known.stx_size,
        .st_blksize = known.stx_blksize,
        .st_mtim = {known.stx_mtime.tv_sec, known.stx_mtime.tv_nsec}};
    return 0;
}

void flush_force_stat(struct fuse_fs *fs, int fd)
{
    struct flush flush = {.thread = procs_self(), .fd = fd};

    enlist(&fs->flushes, &flush, true);
    statx(fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_SIZE,
          &(struct statx){});
    enlist(&fs->flushes, &flush, false);
}

/* Return the caller's entry, which lasts until it is answered; or NULL. */
static struct flush *find(fuse_req_t req)
{
    struct flushes *flushes = &fs_of(req)->flushes;
    struct flush *flush;

    if (flushes->is_empty)
        return NULL;
    pthread_mutex_lock(&flushes->lock);
    DL_SEARCH_SCALAR(flushes->list, flush, thread, fuse_req_ctx(req)->pid);
    pthread_mutex_unlock(&flushes->lock);
    return flush;
}

int flush_forced_fd(fuse_req_t req)
{
    const struct flush *flush = find(req);

    return flush != NULL ? flush->fd : -1;
}

/* The kernel has the inode, since a program has the file open. */
bool flush_answer_lookup(fuse_req_t req)
{
    const struct flush *flush = find(req);
    uint64_t ino = flush != NULL ? flush->ino : 0;

    if (ino == 0)
        return false;
    notify_void(fs_of(req)->fuse, ino);
    fuse_reply_entry(
        req, &(struct fuse_entry_param){
                 .ino = ino, .attr = {.st_ino = ino, .st_mode = S_IFREG}});
    return true;
}

bool flush_answer_open(fuse_req_t req, struct fuse_file_info *info)
{
    struct flush *flush = find(req);

    if (flush == NULL)
        return false;
    flush->is_opened = true;
    info->fh = FLUSH_HANDLE;
    info->keep_cache = true;
#if FUSE_VERSION >= FUSE_MAKE_VERSION(3, 11)
    info->noflush = true;
#endif
    fuse_reply_open(req, info);
    return true;
}
