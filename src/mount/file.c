/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Open files on a mount: data.
 *
 * A write of the kernel (up to 1 MiB) is one call of the library, from where the
 * request lies; reads are in read.h. close(2)
 * of a written file brings it to the device, as the library's close does. With
 * --close-to-open most writes are buffered instead (write_behind.h).
 *
 * Possible failure modes are the library's; a read beyond the end is short.
 */
#include "mount/lock_ops.h"
#include "mount/open.h"
#include "mount/procs.h"
#include "mount/read.h"
#include "mount/set_id.h"
#include "mount/twins.h"
#include "posix/attr.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/number.h"

#include <capstan/cache.h>
#include <capstan/mount.h>
#include <capstan/tier.h>

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/env.h"
#include "base/own_xattrs.h"

#define OPEN_EXEC 040 /* Linux's __FMODE_EXEC: the open is for execve(2) */

static struct open_file *opened(const struct fuse_file_info *info)
{
    return (struct open_file *)(uintptr_t)info->fh;
}

static int usable_file(struct open_file *open_file, struct capstan_file **file_out)
{
    int rc = fs_locks_check(open_file);

    return rc != 0 ? rc : opens_file(open_file, file_out);
}

static void end_open(struct fuse_fs *fs, struct open_file *file)
{
    reads_close(fs->reads, file);
    behind_close(fs->behind, file);
    pages_close(fs, file);
    opens_end(fs->opens, file);
}

/* Remember an opened file. @return as pages_open(); the file is then closed. */
static int keep(fuse_req_t req, struct capstan_file *file,
                const struct capstan_stat *stat, bool is_fresh,
                struct fuse_file_info *info)
{
    struct fuse_fs *fs = fs_of(req);
    struct open_file *open_file;
    int rc = opens_add(fs->opens, file, stat->ino, attr_access(info->flags),
                       &open_file);

    if (rc != 0)
        return rc;
    open_file->is_set_id = (stat->mode & (S_ISUID | S_ISGID)) != 0;
    open_file->may_have_caps = fs->is_shared && !capstan_file_lacks_xattrs(file);
    open_file->is_sync = (info->flags & O_DSYNC) != 0;
    info->fh = (uintptr_t)open_file;
    rc = pages_open(req, open_file, stat, is_fresh, info);
    if (rc != 0) {
        end_open(fs, open_file);
        return rc;
    }
    if (open_file->flags & CAPSTAN_OPEN_WRITE)
        behind_open(fs->behind, open_file);
#if FUSE_VERSION >= FUSE_MAKE_VERSION(3, 11) /* saves a request */
    /* closing then has no locks to end, and nothing to bring to the device; only a
     * rewrite needs to know whether its program was killed */
    info->noflush = fs->has_no_locks && (info->flags & (O_TRUNC | O_CREAT)) != O_TRUNC &&
                    ((fs->is_lazy && fs->behind == NULL) ||
                     !(open_file->flags & CAPSTAN_OPEN_WRITE));
#endif
    return 0;
}

/* As it was looked up for this very open(2). @return -ENOENT: it was not, or
 * its ACL decides. */
static int open_recent(fuse_req_t req, struct capstan_session *session,
                       unsigned flags, struct capstan_file **file,
                       struct capstan_stat *stat)
{
    struct fuse_fs *fs = fs_of(req);
    struct capstan_opened *opened = NULL;
    int rc = -ENOENT;

    if (recent_take(&fs->recent, fuse_req_ctx(req)->pid,
                    atomic_load(&fs->changes), stat->ino, stat, &opened) &&
        opened != NULL)
        rc = capstan_opened_may(session, opened, flags);
    if (rc == 0)
        rc = capstan_opened_open(session, opened, flags, file);
    capstan_opened_free(&opened);
    return rc == -EAGAIN ? -ENOENT : rc;
}

/* Opens a program for execve(2). The kernel checks only that somebody has an x
 * bit. Root's mount runs a program that the caller may not read. */
static int open_program(fuse_req_t req, fuse_ino_t ino, unsigned flags,
                        struct capstan_file **file, struct capstan_stat *stat)
{
    struct capstan_session *session = fs_enter(req);
    int rc = capstan_inode_access(session, ino, X_OK);

    if (rc != 0)
        return rc;
    if (fs_of(req)->is_shared)
        fs_enter_checked(req);
    return capstan_inode_open(session, ino, flags, file, stat);
}

static int open_ino(fuse_req_t req, fuse_ino_t ino, unsigned flags,
                    struct fuse_file_info *info)
{
    struct capstan_session *session = worker_self()->session;
    struct capstan_stat stat = {.ino = ino};
    struct capstan_file *file;
    int rc = -ENOENT;

    if (!(info->flags & (O_TRUNC | OPEN_EXEC)))
        rc = open_recent(req, session, flags, &file, &stat);
    if (info->flags & OPEN_EXEC)
        rc = open_program(req, ino, flags, &file, &stat);
    else if (rc == -ENOENT)
        rc = capstan_inode_open(session, ino, flags, &file, &stat);
    return rc != 0 ? rc : keep(req, file, &stat, (info->flags & O_TRUNC) != 0, info);
}

/* @return false: the program was interrupted. Movers hear of an opening whose
 * reads they will not see, but the program does not wait for that. */
static bool reply_open(fuse_req_t req, const struct fuse_file_info *info)
{
    struct open_file *file = opened(info);
    struct fuse_fs *fs = fs_of(req);
    bool is_use = file->pages.is_use;
    uint64_t ino = file->ino;

    if (fuse_reply_open(req, info) != 0) {
        end_open(fs, file);
        return false;
    }
    if (is_use)
        capstan_inode_used(worker_self()->session, ino);
    return true;
}

static void op_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *info)
{
    static const struct capstan_change to_nothing = {.valid = CAPSTAN_SET_SIZE};
    unsigned flags = attr_access(info->flags) | CAPSTAN_OPEN_NOSYNC;
    bool is_cut = (info->flags & O_TRUNC) != 0, is_announced = false;
    struct capstan_session *session;
    int rc = 0;

    if (fs_ino(req, ino) != ino) { /* an alias: the kernel looks again */
        fs_reply(req, -ESTALE);
        return;
    }
    behind_drain(fs_of(req)->behind, ino);
    session = is_cut ? fs_enter_change(req) : fs_enter(req);
    if (is_cut && (flags & CAPSTAN_OPEN_WRITE)) {
        flags |= CAPSTAN_OPEN_TRUNCATE;
        /* Not CAPSTAN_OPEN_ANNOUNCE: this thread may close its file late. */
        rc = capstan_xattr_set(session, ino, OWN_XATTR_WRITING, "", 0, 0);
        is_announced = rc == 0;
        rc = rc == -ETIMEDOUT ? rc : 0;
    } else if (is_cut) { /* Linux allows a writer O_RDONLY | O_TRUNC */
        rc = capstan_inode_setattr(session, ino, &to_nothing, NULL);
    }
    if (rc == 0)
        rc = open_ino(req, ino, flags, info);
    if (rc == -EPERM)
        log_warn("inode %#llx is sealed; `capstan unseal` makes it writable",
                 (unsigned long long)ino);
    if (rc == 0)
        opened(info)->is_announced = is_announced;
    if (rc != 0)
        fs_reply(req, rc);
    else if (reply_open(req, info))
        return;
    if (is_announced && rc != -ETIMEDOUT)
        capstan_xattr_remove(session, ino, OWN_XATTR_WRITING);
}

static void op_create(fuse_req_t req, fuse_ino_t parent, const char *name,
                      mode_t mode, struct fuse_file_info *info)
{
    uint64_t dir = fs_ino(req, parent);
    unsigned flags =
        attr_access(info->flags) | CAPSTAN_OPEN_NOSYNC | CAPSTAN_OPEN_CREATE;
    struct capstan_layout layout = {.mode = fs_mode(req, mode)};
    struct fuse_fs *fs = fs_of(req);
    uint64_t mark = behind_mark(fs->behind);
    struct fuse_entry_param entry;
    struct capstan_file *file;
    struct capstan_stat stat;
    int rc;

    if (info->flags & O_EXCL)
        flags |= CAPSTAN_OPEN_EXCL;
    if ((info->flags & O_TRUNC) && (flags & CAPSTAN_OPEN_WRITE))
        flags |= CAPSTAN_OPEN_TRUNCATE;
    rc = capstan_create_at(fs_enter_change(req), dir, name, flags, &layout,
                           &file, &stat);
    if (rc == 0 &&
        (rc = fs_change_result(req, fs_settle(req, mark, &stat))) != 0)
        capstan_file_close(&file);
    if (rc == 0)
        rc = keep(req, file, &stat, true, info);
    fs_changed(fs);
    if (rc != 0) {
        fs_reply(req, fs_make_result(req, dir, rc));
        return;
    }
    opened(info)->is_announced =
        (flags & CAPSTAN_OPEN_WRITE) && env_switch(ENV_ANNOUNCE, false) &&
        capstan_xattr_set(worker_self()->session, stat.ino, OWN_XATTR_WRITING, "",
                          0, 0) == 0;
    opens_named(fs_of(req)->opens, stat.ino, dir, name);
    pages_note_caps(fs, stat.ino, !capstan_file_lacks_xattrs(file));
    fs_entry_set(fs, &entry, &stat);
    if (fuse_reply_create(req, &entry, info) != 0)
        end_open(fs, opened(info));
}

static void op_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t offset,
                    struct fuse_file_info *info)
{
    const struct file_read read = {.file = opened(info),
                                   .offset = (uint64_t)offset,
                                   .size = least(size, WORKER_IO_MAX),
                                   .is_for_pages = info->lock_owner == 0};
    int rc = fs_locks_check(opened(info));

    if (rc != 0) {
        fs_reply(req, rc);
        return;
    }
    behind_drain(fs_of(req)->behind, ino);
    if (read.is_for_pages)
        pages_read(req, read.file, size);
    fs_read(req, &read);
}

static int sync_file(fuse_req_t req, struct open_file *open_file)
{
    struct capstan_file *file;
    int delayed, rc = usable_file(open_file, &file);

    worker_busy();
    /* what is written from here on is not in it */
    open_file->is_dirty = false;
    behind_drain(fs_of(req)->behind, open_file->ino);
    if (rc == 0)
        rc = capstan_file_sync(file);
    if (rc != 0 && rc != -ESTALE)
        open_file->is_dirty = true;
    if ((delayed = behind_error(open_file)) != 0)
        return delayed;
    return rc == -ESTALE ? 0 : rc; /* removed: there is nothing to keep */
}

/* No close follows the write of a mapped page, to tell of its error. */
static bool may_wait(struct fuse_fs *fs, const struct open_file *file,
                     const struct fuse_file_info *info)
{
    return file->behind.file != NULL && !info->writepage &&
           !(info->flags & (O_APPEND | O_DSYNC | O_DIRECT)) &&
           !pages_are_bypassed(fs, file);
}

/* Prepares a change of the file's bytes that is not buffered. */
static void begin_write(fuse_req_t req, struct open_file *file)
{
    behind_drain(fs_of(req)->behind, file->ino);
    set_id_drop(req, file);
    fs_enter_writer(req);
    file->is_dirty = true;
}

struct write_answer {
    fuse_req_t req;
    size_t size;
};

static void answer_write(void *ctx)
{
    struct write_answer *answer = ctx;

    fuse_reply_write(answer->req, answer->size);
    free(answer);
}

/* Not every kernel drops the pages that a write past them has made stale. */
static void reply_write(fuse_req_t req, const struct open_file *file,
                        const struct fuse_file_info *info, off_t offset, size_t size)
{
    struct write_answer *answer = NULL;

    if (!info->writepage && pages_are_bypassed(fs_of(req), file))
        answer = mem_calloc(1, sizeof(*answer));
    if (answer == NULL) {
        fuse_reply_write(req, size);
        return;
    }
    *answer = (struct write_answer){req, size};
    pages_drop_then(fs_of(req), file->ino, (uint64_t)offset, answer_write, answer);
}

/* The kernel syncs only after writes through the page cache. O_SYNC includes the
 * bit of O_DSYNC, and RWF_DSYNC sets it. */
static bool must_sync(const struct open_file *file,
                      const struct fuse_file_info *info)
{
    return (info->flags & O_DSYNC) &&
           (!file->pages.is_cached || (info->flags & O_DIRECT));
}

/* A write(2) through the page cache has changed its pages already. */
static int fill_twins(struct fuse_fs *fs, const struct page_bytes *bytes)
{
    uint64_t ticket = twins_begin(fs->twins, bytes);

    return ticket != 0 ? twins_fill(fs->twins, bytes, ticket) : 0;
}

static void op_write(fuse_req_t req, fuse_ino_t ino, const char *data,
                     size_t size, off_t offset, struct fuse_file_info *info)
{
    struct open_file *open_file = opened(info);
    struct fuse_fs *fs = fs_of(req);
    const struct page_bytes bytes = {ino, (uint64_t)offset, size, data};
    struct append_hold *hold = NULL;
    struct capstan_file *file;
    size_t done = size;
    int rc = usable_file(open_file, &file);

    fs_changed(fs);
    open_file->writer = info->lock_owner;
    if (rc == 0 && !info->writepage)
        rc = behind_error(open_file);
    twins_note_size(fs->twins, ino, bytes.offset + size, !info->writepage);
    if (rc == 0 && !info->writepage && info->lock_owner == 0)
        rc = fill_twins(fs, &bytes);
    if (rc == 0 && may_wait(fs, open_file, info)) {
        set_id_drop(req, open_file);
        open_file->is_dirty = true;
        if (behind_write(req, open_file, data, size, (uint64_t)offset))
            return;
    }
    if (rc == 0) {
        begin_write(req, open_file);
        if (info->writepage)
            rc = twins_write_back(fs->twins, &bytes, file);
        else if (info->flags & O_APPEND)
            rc = append_write(&fs->appends, file, data, size, &hold);
        else
            rc = capstan_file_write(file, (uint64_t)offset, data, size, &done);
    }
    if (rc == 0 && must_sync(open_file, info))
        rc = sync_file(req, open_file);
    fs_changed(fs); /* a lookup meanwhile may have missed the write */
    if (rc != 0 && info->writepage)
        log_error("inode %#llx: %zu mapped bytes at %lld were not written: %s",
                  (unsigned long long)ino, size, (long long)offset,
                  strerror(capstan_errno(rc)));
    if (rc == -EDQUOT)
        behind_note_quota(fs->behind, fs_writer(req).uid);
    if (rc != 0) {
        pages_spoil(fs, ino);
        fs_reply(req, rc);
    } else {
        reply_write(req, open_file, info, offset, done);
    }
    append_hold(&fs->appends, hold);
}

/* Copies through the thread's buffer, up to the source's end or a signal. */
static int copy_range(fuse_req_t req, struct capstan_file *from, uint64_t from_at,
                      struct capstan_file *to, uint64_t to_at, size_t length,
                      size_t *done)
{
    void *buffer = worker_self()->buffer;
    size_t part, got = 0, put = 0;
    int rc;

    capstan_session_set_nowait(worker_self()->session, true);
    do {
        part = length - *done < WORKER_IO_MAX ? length - *done : WORKER_IO_MAX;
        rc = capstan_file_read(from, from_at + *done, buffer, part, &got);
        if (rc == 0 && got > 0)
            rc = capstan_file_write(to, to_at + *done, buffer, got, &put);
        if (rc == 0)
            *done += got;
    } while (rc == 0 && got == part && *done < length &&
             !fuse_req_interrupted(req));
    return rc;
}

/* After EOPNOTSUPP the kernel copies by itself, from the page cache. That is right
 * for a sealed source, and so for an absent one. */
static void op_copy_file_range(fuse_req_t req, fuse_ino_t from_ino, off_t from_at,
                               struct fuse_file_info *from_info, fuse_ino_t to_ino,
                               off_t to_at, struct fuse_file_info *to_info,
                               size_t length, int flags)
{
    struct open_file *source = opened(from_info), *target = opened(to_info);
    struct capstan_file *from = NULL, *to = NULL;
    size_t done = 0;
    int rc = source->pages.is_sealed ? -EOPNOTSUPP : usable_file(source, &from);

    fs_changed(fs_of(req));
    if (rc == 0)
        rc = usable_file(target, &to);
    if (rc == 0) {
        behind_drain(fs_of(req)->behind, from_ino);
        begin_write(req, target);
        rc = copy_range(req, from, (uint64_t)from_at, to, (uint64_t)to_at, length,
                        &done);
        fs_changed(fs_of(req));
    }
    twins_note_size(fs_of(req)->twins, to_ino, done > 0 ? (uint64_t)to_at + done : 0, true);
    if (done > 0)
        rc = target->is_sync ? sync_file(req, target) : 0;
    if (rc != 0)
        fs_reply(req, rc == -ENODATA ? -EOPNOTSUPP : rc);
    else
        fuse_reply_write(req, done);
}

/* The kernel has looked at offset and length, and whether it may be written. */
static void op_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t offset,
                         off_t length, struct fuse_file_info *info)
{
    unsigned flags = mode != 0 ? CAPSTAN_ALLOCATE_KEEP_SIZE : 0;
    struct open_file *open_file = opened(info);
    struct capstan_file *file;
    int rc = (mode & ~FALLOC_FL_KEEP_SIZE) != 0 ? -EOPNOTSUPP
                                                : usable_file(open_file, &file);

    fs_changed(fs_of(req));
    if (rc == 0) {
        begin_write(req, open_file);
        rc = capstan_file_allocate(file, (uint64_t)offset, (uint64_t)length,
                                   flags);
        fs_changed(fs_of(req));
    }
    if (rc == 0 && mode == 0)
        twins_note_size(fs_of(req)->twins, ino, (uint64_t)(offset + length), true);
    fs_reply(req, rc);
}

/* What counts is how the file was opened. */
int fs_file_resize(fuse_req_t req, struct fuse_file_info *info, uint64_t size,
                   struct capstan_stat *stat_out)
{
    struct capstan_session *session = fs_enter_checked(req);
    struct capstan_file *file;
    int rc = usable_file(opened(info), &file);

    if (rc == 0)
        rc = capstan_file_truncate(file, size);
    if (rc == 0)
        rc = capstan_inode_stat(session, capstan_file_ino(file), stat_out);
    return rc;
}

/* Earlier changes of names become durable too, as with a journal. Programs count
 * on that for the directories above a new file, and git for its objects. */
static void op_fsync(fuse_req_t req, fuse_ino_t ino, int is_data_only,
                     struct fuse_file_info *info)
{
    int rc;

    append_end(&fs_of(req)->appends, ino);
    rc = sync_file(req, opened(info));
    fs_reply(req, rc != 0 ? rc : capstan_sync_names(fs_enter_checked(req), 0));
}

static void op_flush(fuse_req_t req, fuse_ino_t ino,
                     struct fuse_file_info *info)
{
    struct open_file *open_file = opened(info);

    bool is_due = open_file->is_dirty && !fs_of(req)->is_lazy;

    if (open_file->is_announced &&
        (open_file->writer == 0 || open_file->writer == info->lock_owner))
        open_file->is_killed = procs_is_dying(fuse_req_ctx(req)->pid);
    if (open_file->flags & CAPSTAN_OPEN_WRITE)
        append_end(&fs_of(req)->appends, ino);
    if (!is_due && open_file->behind.file != NULL)
        behind_drain(fs_of(req)->behind, ino);
    fs_locks_close(req, info,
                   is_due ? sync_file(req, open_file) : behind_error(open_file));
}

static void op_release(fuse_req_t req, fuse_ino_t ino,
                       struct fuse_file_info *info)
{
    fs_locks_release(fs_of(req), opened(info));
    if (opened(info)->is_announced) {
        fs_enter_writer(req);
        if (opened(info)->is_killed)
            capstan_xattr_set(worker_self()->session, ino, OWN_XATTR_WRITING,
                              OWN_XATTR_KILLED, strlen(OWN_XATTR_KILLED),
                              CAPSTAN_XATTR_REPLACE);
        else
            capstan_xattr_remove(worker_self()->session, ino, OWN_XATTR_WRITING);
    }
    end_open(fs_of(req), opened(info));
    fs_reply(req, 0);
}

void fs_file_ops(struct fuse_lowlevel_ops *ops)
{
    ops->open = op_open;
    ops->create = op_create;
    ops->read = op_read;
    ops->write = op_write;
    ops->fallocate = op_fallocate;
    ops->copy_file_range = op_copy_file_range;
    ops->fsync = op_fsync;
    ops->flush = op_flush;
    ops->release = op_release;
}
