/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * fsync(2) takes the lock of the inode, whose holder may wait for a refresh. So no
 * refresh waits for a flush.
 */
#include "mount/flush.h"

#include "mount/notify.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <utlist.h>

struct flush {
    struct flush *prev, *next;
    pid_t thread;
    uint64_t ino;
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

int flush_file(struct fuse_fs *fs, uint64_t ino)
{
    struct flush flush = {.thread = (pid_t)syscall(SYS_gettid), .ino = ino};
    char path[PATH_MAX + 64];
    int fd, rc = -ENOENT;

    snprintf(path, sizeof(path), "%s/.capstan-flush-%llx", fs->point,
             (unsigned long long)ino);
    enlist(&fs->flushes, &flush, true);
    fd = open(path, O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC);
    enlist(&fs->flushes, &flush, false);
    if (fd < 0)
        return rc;
    if (flush.is_opened)
        rc = fsync(fd) == 0 ? 0 : -errno;
    close(fd);
    return rc;
}

/* Return the inode that the caller flushes, or 0. */
static uint64_t find(fuse_req_t req, bool is_open)
{
    struct flushes *flushes = &fs_of(req)->flushes;
    struct flush *flush;
    uint64_t ino = 0;

    if (flushes->is_empty)
        return 0;
    pthread_mutex_lock(&flushes->lock);
    DL_SEARCH_SCALAR(flushes->list, flush, thread, fuse_req_ctx(req)->pid);
    if (flush != NULL) {
        ino = flush->ino;
        flush->is_opened = is_open;
    }
    pthread_mutex_unlock(&flushes->lock);
    return ino;
}

/* The kernel has the inode, since a program holds a lock on it. */
bool flush_answer_lookup(fuse_req_t req)
{
    uint64_t ino = find(req, false);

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
    if (find(req, true) == 0)
        return false;
    info->fh = FLUSH_HANDLE;
    info->keep_cache = true;
#if FUSE_VERSION >= FUSE_MAKE_VERSION(3, 11)
    info->noflush = true;
#endif
    fuse_reply_open(req, info);
    return true;
}
