/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Open files on a mount: data.
 *
 * A read or write of the kernel (up to 1 MiB) is one call of the library: read
 * into the thread's own buffer, written from where the request lies. close(2)
 * of a written file brings it to the device, as the library's close does. With
 * --close-to-open most writes are buffered instead (fuse_behind.h).
 *
 * Possible failure modes are the library's; a read beyond the end is short.
 */
#include "posix/fuse_absent.h"
#include "posix/fuse_channel.h"
#include "posix/fuse_lock.h"
#include "posix/fuse_open.h"

#include "base/log.h"

#include <capstan/cache.h>
#include <capstan/tier.h>

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/own_xattrs.h"

#define SET_UID 04000u
#define SET_GID 02000u
#define GROUP_EXEC 010u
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

static unsigned access_of(int flags)
{
    switch (flags & O_ACCMODE) {
    case O_WRONLY:
        return CAPSTAN_OPEN_WRITE;
    case O_RDWR:
        return CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE;
    default:
        return CAPSTAN_OPEN_READ;
    }
}

/* @param was_open  the kernel has taken the answer to its opening. */
static void end_open(struct fuse_fs *fs, struct open_file *file, bool was_open)
{
    behind_close(fs->behind, file);
    pages_close(fs, file, was_open);
    opens_end(fs->opens, file);
}

/* Remember an opened file. @return as pages_open(); the file is then closed. */
static int keep(fuse_req_t req, struct capstan_file *file,
                const struct capstan_stat *stat, bool is_fresh,
                struct fuse_file_info *info)
{
    struct fuse_fs *fs = fs_of(req);
    struct open_file *open_file;
    int rc = opens_add(fs->opens, file, stat->ino, access_of(info->flags),
                       &open_file);

    if (rc != 0)
        return rc;
    open_file->is_set_id = (stat->mode & (SET_UID | SET_GID)) != 0;
    info->fh = (uintptr_t)open_file;
    rc = pages_open(req, open_file, stat, is_fresh, info);
    if (rc != 0) {
        end_open(fs, open_file, false);
        return rc;
    }
    if (open_file->flags & CAPSTAN_OPEN_WRITE)
        behind_open(fs->behind, open_file);
    if (fs->is_close_to_open || open_file->pages.is_sealed)
        channel_read_ahead(fs);
#if FUSE_VERSION >= FUSE_MAKE_VERSION(3, 11) /* saves a request */
    /* closing then has no locks to end, and nothing to bring to the device */
    info->noflush = fs->has_no_locks && ((fs->is_lazy && fs->behind == NULL) ||
                                         !(open_file->flags & CAPSTAN_OPEN_WRITE));
#endif
    return 0;
}

/* As it was looked up for this very open(2). @return -ENOENT: it was not. */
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
    return rc;
}

static int open_ino(fuse_req_t req, struct capstan_session *session,
                    fuse_ino_t ino, unsigned flags, struct capstan_file **file,
                    struct capstan_stat *stat)
{
    int rc = -ENOENT;

    *stat = (struct capstan_stat){.ino = ino};
    if (!(flags & CAPSTAN_OPEN_TRUNCATE)) {
        rc = known_open(&fs_of(req)->known, session, ino, flags, file,
                        &stat->mode);
        if (rc == -ENOENT)
            rc = open_recent(req, session, flags, file, stat);
    }
    if (rc != -ENOENT)
        return rc;
    crew_busy();
    return capstan_inode_open(session, ino, flags, file, stat);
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

/* @return false: the program was interrupted. Movers hear of an opening whose
 * reads they will not see, but the program does not wait for that. */
static bool reply_open(fuse_req_t req, const struct fuse_file_info *info)
{
    struct open_file *file = opened(info);
    struct fuse_fs *fs = fs_of(req);
    bool is_use = file->pages.is_use;
    uint64_t ino = file->ino;

    if (fuse_reply_open(req, info) != 0) {
        end_open(fs, file, false);
        return false;
    }
    if (is_use) {
        crew_busy();
        capstan_inode_used(crew_self()->session, ino);
    }
    return true;
}

static void op_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *info)
{
    static const struct capstan_change to_nothing = {.valid = CAPSTAN_SET_SIZE};
    unsigned flags = access_of(info->flags) | CAPSTAN_OPEN_NOSYNC;
    bool is_cut = (info->flags & O_TRUNC) != 0, is_announced = false;
    struct capstan_session *session;
    struct capstan_file *file;
    struct capstan_stat stat;
    int rc = is_cut || (flags & CAPSTAN_OPEN_WRITE) ? pages_check_name(req, ino)
                                                    : 0;

    behind_drain(fs_of(req)->behind, ino);
    session = is_cut ? fs_enter_change(req) : fs_enter_short(req);
    if (rc == 0 && is_cut && (flags & CAPSTAN_OPEN_WRITE)) {
        flags |= CAPSTAN_OPEN_TRUNCATE;
        /* Not CAPSTAN_OPEN_ANNOUNCE: this thread may close its file late. */
        rc = capstan_xattr_set(session, ino, OWN_XATTR_WRITING, "", 0, 0);
        is_announced = rc == 0;
        rc = rc == -ETIMEDOUT ? rc : 0;
    } else if (rc == 0 && is_cut) { /* Linux allows a writer O_RDONLY | O_TRUNC */
        rc = capstan_inode_setattr(session, ino, &to_nothing, NULL);
    }
    if (rc == 0 && (info->flags & OPEN_EXEC))
        rc = open_program(req, ino, flags, &file, &stat);
    else if (rc == 0)
        rc = open_ino(req, session, ino, flags, &file, &stat);
    if (rc == 0)
        rc = keep(req, file, &stat, is_cut, info);
    pages_answered(req, rc);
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

/* The next opening need not ask. */
static void keep_known(fuse_req_t req, const struct open_file *open_file,
                       const struct capstan_stat *stat)
{
    struct known *known = &fs_of(req)->known;
    struct capstan_opened *copy = NULL;

    if (known_is_on(known) &&
        capstan_file_opened(open_file->files[crew_self()->index], &copy) == 0)
        known_keep(known, stat, copy);
}

static void op_create(fuse_req_t req, fuse_ino_t dir, const char *name,
                      mode_t mode, struct fuse_file_info *info)
{
    unsigned flags =
        access_of(info->flags) | CAPSTAN_OPEN_NOSYNC | CAPSTAN_OPEN_CREATE;
    struct capstan_layout layout = {.mode = fs_mode(mode)};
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
    if (rc == 0 && (rc = fs_settle(req, mark, &stat)) != 0)
        capstan_file_close(&file);
    if (rc == 0)
        rc = keep(req, file, &stat, true, info);
    pages_answered(req, rc);
    if (rc != 0) {
        fs_reply(req, rc);
        return;
    }
    opens_named(fs_of(req)->opens, stat.ino, dir, name);
    keep_known(req, opened(info), &stat);
    pages_named(fs, stat.ino, dir, name);
    if (capstan_file_lacks_xattrs(file))
        pages_set_lack(fs, stat.ino, PAGES_LACKS_XATTRS);
    fs_entry_set(fs, &entry, dir, &stat);
    if (fuse_reply_create(req, &entry, info) != 0)
        end_open(fs, opened(info), false);
}

static void op_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t offset,
                    struct fuse_file_info *info)
{
    struct crew_member *self = crew_self();
    struct capstan_file *file;
    size_t done = 0;
    int rc = usable_file(opened(info), &file);

    if (size > CREW_IO_MAX)
        size = CREW_IO_MAX;
    behind_drain(fs_of(req)->behind, ino);
    pages_read(req, opened(info), info);
    capstan_session_set_nowait(self->session, true);
    if (rc == 0)
        rc = capstan_file_read(file, (uint64_t)offset, self->buffer, size,
                               &done);
    if (rc == -ENODATA)
        absent_read(req, file, (uint64_t)offset, size);
    else if (rc != 0)
        fs_reply(req, rc);
    else
        fuse_reply_buf(req, self->buffer, done);
}

/* A file that others may run as its owner is that no longer once somebody else
 * has written to it. */
static void drop_set_id(fuse_req_t req, struct open_file *file)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_MODE};
    struct capstan_session *session;
    struct capstan_stat stat;

    if (!file->is_set_id || fuse_req_ctx(req)->uid == 0)
        return;
    session = fs_enter_checked(req);
    if (capstan_inode_stat(session, file->ino, &stat) != 0)
        return;
    change.mode = stat.mode & ~SET_UID;
    if (stat.mode & GROUP_EXEC)
        change.mode &= ~SET_GID;
    if (stat.mode == change.mode ||
        capstan_inode_setattr(session, file->ino, &change, NULL) == 0)
        file->is_set_id = false;
}

/* No close follows the write of a mapped page, to tell of its error. */
static bool may_wait(const struct open_file *file,
                     const struct fuse_file_info *info)
{
    return !(info->flags & (O_APPEND | O_DSYNC | O_DIRECT)) && !info->writepage &&
           !file->is_set_id;
}

static void op_write(fuse_req_t req, fuse_ino_t ino, const char *data,
                     size_t size, off_t offset, struct fuse_file_info *info)
{
    struct open_file *open_file = opened(info);
    struct capstan_file *file;
    size_t done = size;
    int rc = usable_file(open_file, &file);

    atomic_fetch_add(&fs_of(req)->changes, 1);
    if (rc == 0)
        rc = behind_error(open_file);
    if (rc == 0 && open_file->behind.file != NULL && may_wait(open_file, info)) {
        open_file->is_dirty = true;
        if (behind_write(req, open_file, data, size, (uint64_t)offset))
            return;
    }
    if (rc == 0) {
        behind_drain(fs_of(req)->behind, ino);
        drop_set_id(req, open_file);
        fs_enter_writer(req);
        open_file->is_dirty = true;
        if ((info->flags & O_APPEND) && !info->writepage)
            rc = capstan_file_append(file, data, size, NULL);
        else
            rc = capstan_file_write(file, (uint64_t)offset, data, size, &done);
    }
    if (rc != 0) {
        pages_spoil(fs_of(req), ino);
        fs_reply(req, rc);
    } else {
        fuse_reply_write(req, done);
    }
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

    atomic_fetch_add(&fs_of(req)->changes, 1);
    if (rc == 0) {
        behind_drain(fs_of(req)->behind, ino);
        drop_set_id(req, open_file);
        fs_enter_writer(req);
        open_file->is_dirty = true;
        rc = capstan_file_allocate(file, (uint64_t)offset, (uint64_t)length,
                                   flags);
    }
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

static int sync_file(fuse_req_t req, struct open_file *open_file)
{
    struct capstan_file *file;
    int rc = usable_file(open_file, &file);

    crew_busy();
    /* what is written from here on is not in it */
    open_file->is_dirty = false;
    behind_drain(fs_of(req)->behind, open_file->ino);
    if (rc == 0)
        rc = capstan_file_sync(file);
    if (rc != 0 && rc != -ESTALE)
        open_file->is_dirty = true;
    if (behind_error(open_file) != 0)
        return behind_error(open_file);
    return rc == -ESTALE ? 0 : rc; /* removed: there is nothing to keep */
}

static void op_fsync(fuse_req_t req, fuse_ino_t ino, int is_data_only,
                     struct fuse_file_info *info)
{
    fs_reply(req, sync_file(req, opened(info)));
}

static void op_flush(fuse_req_t req, fuse_ino_t ino,
                     struct fuse_file_info *info)
{
    struct open_file *open_file = opened(info);

    bool is_due = open_file->is_dirty && !fs_of(req)->is_lazy;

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
        crew_busy();
        fs_enter_writer(req);
        capstan_xattr_remove(crew_self()->session, ino, OWN_XATTR_WRITING);
    }
    end_open(fs_of(req), opened(info), true);
    fs_reply(req, 0);
}

void fs_file_ops(struct fuse_lowlevel_ops *ops)
{
    ops->open = op_open;
    ops->create = op_create;
    ops->read = op_read;
    ops->write = op_write;
    ops->fallocate = op_fallocate;
    ops->fsync = op_fsync;
    ops->flush = op_flush;
    ops->release = op_release;
}
