/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * flock(2) and fcntl(2) locks: the thread pool hands them to the thread of leases
 * (lock_leases.h). A mount with --no-locks refuses them.
 *
 * The kernel keeps none of them itself. A process's locks end with FLUSH, and
 * those of an open file description with RELEASE.
 *
 * HDF5 takes a shared flock(2) whenever it opens a file for reading. Such a lock
 * is taken again after an outage, and the reader goes on if the file is unchanged.
 * Versions do not survive a restart, so size, times and change token must show
 * that. They are only compared for equality. A write in the same tick as the first
 * look would not show, but the lock has kept writers out for a whole lease after it.
 */
#include "mount/lock_ops.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/rng.h"
#include "mount/leases.h"
#include "mount/parked.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#define RETAKE_NAP_US 10000
#define RETAKE_NAPS 3000 /* a read waits so often, once the servers answer */

static atomic_uint *users_of(struct fuse_fs *fs, uint64_t ino)
{
    return &fs->lock_users[hash_ino(ino) % FS_LOCK_SLOTS];
}

struct lock_user *fs_locks_user(struct fuse_fs *fs, struct open_file *file)
{
    struct lock_user *user = atomic_load(&file->lock_user), *other = NULL;

    if (user != NULL)
        return user;
    user = mem_calloc(1, sizeof(*user));
    if (user == NULL)
        return NULL;
    user->fh = file->record->fh;
    atomic_fetch_add(users_of(fs, file->ino), 1);
    if (atomic_compare_exchange_strong(&file->lock_user, &other, user))
        return user;
    atomic_fetch_sub(users_of(fs, file->ino), 1);
    free(user);
    return other;
}

int fs_locks_restore(struct fuse_fs *fs, struct open_file *file)
{
    struct lock_user *user;

    if (!file->record->has_lost_locks)
        return 0;
    user = fs_locks_user(fs, file);
    if (user == NULL)
        return -ENOMEM;
    user->until_ns = LOCK_USER_LOST;
    return 0;
}

/* Get a digest of what any write to a file changes. It is never 0. */
static int get_stamp(const struct open_file *file, uint64_t *stamp_out)
{
    struct capstan_stat stat = {0};
    int rc = 0;

    worker_busy();
    if (!file->pages.is_sealed)
        rc = capstan_inode_stat(worker_self()->session, file->ino, &stat);
    if (rc == 0)
        *stamp_out =
            1 | rng_mix(rng_mix(rng_mix(rng_mix(stat.token) ^ stat.size) ^
                                (uint64_t)stat.mtime_ns) ^
                        (uint64_t)stat.ctime_ns);
    return rc;
}

/* Remember the state of a file before a reader takes its first shared flock(2). */
static void stamp_user(const struct lock_request *request,
                       const struct open_file *file)
{
    struct lock_user *user = request->lock.user;
    uint64_t stamp = 0;

    if (request->verb != LOCK_SET || user->until_ns != 0)
        return;
    if (request->lock.range.flags == (FILE_LOCK_FLOCK | FILE_LOCK_SHARED) &&
        file->flags == CAPSTAN_OPEN_READ)
        get_stamp(file, &stamp);
    user->stamp = stamp;
    user->checked = user->lapses;
}

static void hand_over(void *ctx, int flush_rc)
{
    struct lock_request *request = ctx;

    if (flush_rc != 0)
        pages_note_error(fs_of(request->req), request->ino, flush_rc);
    leases_submit(fs_of(request->req)->leases, request);
}

/* Hand a lock request to the thread of leases, after draining buffered writes.
 * An unlock or shared lock may give up an exclusive one, so it first has the
 * kernel write dirty mapped pages: the next holder needs them. */
static void submit(const struct lock_request *filled,
                   const struct fuse_file_info *info)
{
    struct fuse_fs *fs = fs_of(filled->req);
    struct lock_request *request = mem_calloc(1, sizeof(*request));
    struct lock_user *user =
        filled->verb == LOCK_SET
            ? fs_locks_user(fs, opens_of(filled->req, info))
            : atomic_load(&opens_of(filled->req, info)->lock_user);

    if (request == NULL || (filled->verb == LOCK_SET && user == NULL)) {
        free(request);
        fs_reply(filled->req, -ENOLCK);
        return;
    }
    behind_drain(fs->behind, opens_of(filled->req, info)->ino);
    *request = *filled;
    request->ino = opens_of(filled->req, info)->ino;
    request->lock.owner = info->lock_owner;
    request->lock.user = user;
    request->caller = worker_self()->caller;
    request->requests = &fs->requests;
    request->deferred = requests_defer(&fs->requests);
    stamp_user(request, opens_of(filled->req, info));
    if (request->verb == LOCK_SET && is_readers_flock(&request->lock))
        refresh_begin_loan(request->req, request->ino, &request->loan);
    if ((request->verb == LOCK_UNSET ||
         (request->verb == LOCK_SET &&
          (request->lock.range.flags & FILE_LOCK_SHARED))) &&
        twins_may_be_dirty(fs->twins, request->ino))
        parked_flush(fs, request->ino,
                     (struct sequel){.run = hand_over, request});
    else
        hand_over(request, 0);
}

static void change_lock(struct lock_request *request,
                        const struct fuse_file_info *info)
{
    /* HDF5 goes on without its flock(2) after ENOSYS, and after no other error. */
    int refusal =
        request->lock.range.flags & FILE_LOCK_FLOCK ? -ENOSYS : -ENOLCK;

    if (fs_of(request->req)->has_no_locks)
        fs_reply(request->req, request->verb == LOCK_UNSET ? 0 : refusal);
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
                                       .lock.pid = fuse_req_ctx(req)->pid,
                                       .is_blocking = !(operation & LOCK_NB)},
                info);
}

static bool has_lease(const struct lock_user *user)
{
    uint64_t until_ns = user->until_ns;

    return until_ns == 0 || clock_now(clock_real()) < until_ns;
}

/* Wait until a lapsed lock is taken again, and check that the file is unchanged. */
static int resume(const struct open_file *file, struct lock_user *user)
{
    uint64_t stamp;
    unsigned lapses;
    int rc = get_stamp(file, &stamp); /* waits for the servers */

    for (unsigned i = 0; rc == 0 && !has_lease(user); i++) {
        if (i == RETAKE_NAPS || user->until_ns == LOCK_USER_LOST)
            return -EIO;
        usleep(RETAKE_NAP_US);
    }
    lapses = user->lapses;
    if (rc != 0 || (rc = get_stamp(file, &stamp)) != 0)
        return rc;
    if (stamp == user->stamp) {
        user->checked = lapses;
        return 0;
    }
    if (atomic_exchange(&user->stamp, 0) != 0)
        log_error(
            "inode %#llx has changed while a reader's lock had lapsed; its "
            "reads fail until it is opened again",
            (unsigned long long)file->ino);
    return -EIO;
}

int fs_locks_check(const struct open_file *file)
{
    struct lock_user *user = atomic_load(&file->lock_user);

    if (user == NULL || file->pages.is_sealed || user->until_ns == 0 ||
        (has_lease(user) && user->checked == user->lapses))
        return 0;
    return user->stamp != 0 && user->until_ns != LOCK_USER_LOST
               ? resume(file, user)
               : -EIO;
}

void fs_locks_close(fuse_req_t req, const struct fuse_file_info *info, int rc)
{
    if (atomic_load(users_of(fs_of(req), opens_of(req, info)->ino)) == 0)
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
