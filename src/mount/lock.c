/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * flock(2) and fcntl(2) locks: the thread pool hands them to the thread of leases
 * (locked.h). A mount with --no-locks refuses them.
 *
 * The kernel keeps none of them itself. A process's locks end with FLUSH, and
 * those of an open file description with RELEASE.
 */
#include "mount/lock.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "mount/leases.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>

static struct open_file *opened(const struct fuse_file_info *info)
{
    return (struct open_file *)(uintptr_t)info->fh;
}

static atomic_uint *users_of(struct fuse_fs *fs, uint64_t ino)
{
    return &fs->lock_users[hash_ino(ino) % FS_LOCK_SLOTS];
}

/* Get the file's lock user, or create it. @return NULL without memory. */
static struct lock_user *need_user(struct fuse_fs *fs, struct open_file *file)
{
    struct lock_user *user = atomic_load(&file->lock_user), *other = NULL;

    if (user != NULL)
        return user;
    user = mem_calloc(1, sizeof(*user));
    if (user == NULL)
        return NULL;
    atomic_fetch_add(users_of(fs, file->ino), 1);
    if (atomic_compare_exchange_strong(&file->lock_user, &other, user))
        return user;
    atomic_fetch_sub(users_of(fs, file->ino), 1);
    free(user);
    return other;
}

static void hand_over(void *ctx)
{
    struct lock_request *request = ctx;

    leases_submit(fs_of(request->req)->leases, request);
}

/* Hand a lock request to the thread of leases, after draining buffered writes.
 * An unlock or shared lock may give up an exclusive one, so it first has the
 * kernel drop, and so write, dirty mapped pages: the next holder needs them. */
static void submit(const struct lock_request *filled,
                   const struct fuse_file_info *info)
{
    struct fuse_fs *fs = fs_of(filled->req);
    struct lock_request *request = mem_calloc(1, sizeof(*request));
    struct lock_user *user = filled->verb == LOCK_SET
                                 ? need_user(fs, opened(info))
                                 : atomic_load(&opened(info)->lock_user);

    if (request == NULL || (filled->verb == LOCK_SET && user == NULL)) {
        free(request);
        fs_reply(filled->req, -ENOLCK);
        return;
    }
    behind_drain(fs->behind, opened(info)->ino);
    *request = *filled;
    request->ino = opened(info)->ino;
    request->lock.owner = info->lock_owner;
    request->lock.user = user;
    if ((request->verb == LOCK_UNSET ||
         (request->verb == LOCK_SET &&
          (request->lock.range.flags & FILE_LOCK_SHARED))) &&
        pages_may_be_dirty(fs, request->ino))
        pages_drop_then(fs, request->ino, 0, hand_over, request);
    else
        hand_over(request);
}

static void change_lock(struct lock_request *request,
                        const struct fuse_file_info *info)
{
    if (fs_of(request->req)->has_no_locks)
        fs_reply(request->req, request->verb == LOCK_UNSET ? 0 : -ENOLCK);
    else
        submit(request, info);
}

/* Convert a lock whose range the kernel has made absolute and positive. */
static struct held_lock lock_of(const struct flock *lock)
{
    return (struct held_lock){
        .range = {(uint64_t)lock->l_start,
                  lock->l_len == 0
                      ? INT64_MAX
                      : (uint64_t)(lock->l_start + (lock->l_len - 1)),
                  lock->l_type == F_RDLCK ? FILE_LOCK_SHARED : 0},
        .pid = lock->l_pid};
}

static void op_getlk(fuse_req_t req, fuse_ino_t ino,
                     struct fuse_file_info *info, struct flock *lock)
{
    change_lock(&(struct lock_request){.req = req,
                                       .verb = LOCK_TEST,
                                       .lock = lock_of(lock)},
                info);
}

static void op_setlk(fuse_req_t req, fuse_ino_t ino,
                     struct fuse_file_info *info, struct flock *lock,
                     int is_waiting)
{
    change_lock(&(struct lock_request){.req = req,
                                       .verb = lock->l_type == F_UNLCK
                                                   ? LOCK_UNSET
                                                   : LOCK_SET,
                                       .lock = lock_of(lock),
                                       .is_blocking = is_waiting != 0},
                info);
}

static void op_flock(fuse_req_t req, fuse_ino_t ino,
                     struct fuse_file_info *info, int operation)
{
    uint32_t flags =
        FILE_LOCK_FLOCK | (operation & LOCK_SH ? FILE_LOCK_SHARED : 0);

    change_lock(&(struct lock_request){.req = req,
                                       .verb = operation & LOCK_UN ? LOCK_UNSET
                                                                   : LOCK_SET,
                                       .lock.range = {0, INT64_MAX, flags},
                                       .is_blocking = !(operation & LOCK_NB)},
                info);
}

int fs_locks_check(const struct open_file *file)
{
    const struct lock_user *user = atomic_load(&file->lock_user);
    uint64_t until_ns = user != NULL ? atomic_load(&user->until_ns) : 0;

    return until_ns != 0 && clock_now(clock_real()) >= until_ns ? -EIO : 0;
}

void fs_locks_close(fuse_req_t req, const struct fuse_file_info *info, int rc)
{
    if (atomic_load(users_of(fs_of(req), opened(info)->ino)) == 0)
        fs_reply(req, rc);
    else
        submit(&(struct lock_request){.req = req,
                                      .verb = LOCK_CLOSE,
                                      .close_rc = rc},
               info);
}

void fs_locks_release(struct fuse_fs *fs, struct open_file *file)
{
    struct lock_user *user = atomic_exchange(&file->lock_user, NULL);

    if (user == NULL)
        return;
    behind_drain(fs->behind, file->ino);
    user->release = (struct lock_request){
        .verb = LOCK_RELEASE, .ino = file->ino, .lock.user = user};
    leases_submit(fs->leases, &user->release);
    atomic_fetch_sub(users_of(fs, file->ino), 1);
}

void fs_lock_ops(struct fuse_lowlevel_ops *ops)
{
    ops->getlk = op_getlk;
    ops->setlk = op_setlk;
    ops->flock = op_flock;
}
