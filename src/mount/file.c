/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opens, syncs and closes files on a mount. Reads are in read.h, and writes in write.c.
 *
 * close(2) of a written file brings it to the device, as the library's close does.
 *
 * Possible failure modes are the library's; a read beyond the end is short.
 */
#include "mount/file.h"

#include "mount/flush.h"
#include "mount/lock_ops.h"
#include "mount/procs.h"
#include "mount/read.h"
#include "mount/refresh.h"
#include "posix/attr.h"

#include "base/log.h"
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

int file_usable(struct open_file *open_file, struct capstan_file **file_out)
{
    int rc = fs_locks_check(open_file);

    return rc != 0 ? rc : opens_file(open_file, file_out);
}

static void end_open(struct fuse_fs *fs, struct open_file *file)
{
    reads_close(fs->reads, file);
    /* Other threads end only openings that the kernel has never got. */
    if ((file->flags & CAPSTAN_OPEN_WRITE) && worker_self() != NULL)
        behind_drain(fs->behind, file->ino);
    pages_close(fs, file);
    opens_end(fs->opens, file);
}

/* Remember an opened file. @return as pages_open(); a failure closes the file. */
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
    open_file->pages.is_program = (info->flags & OPEN_EXEC) != 0;
    open_file->owner = is_fresh || !(stat->mode & S_IXUSR) ? stat->uid : 0;
    open_file->is_set_id = (stat->mode & (S_ISUID | S_ISGID)) != 0;
    open_file->may_have_caps =
        fs->is_shared && !capstan_file_lacks_xattrs(file);
    open_file->is_sync = (info->flags & O_DSYNC) != 0;
    rc = pages_open(req, open_file, stat, is_fresh, info);
    if (rc < 0) {
        end_open(fs, open_file);
        return rc;
    }
    open_file->record->is_cached = open_file->pages.is_cached;
    open_file->record->is_sealed = open_file->pages.is_sealed;
    open_file->record->is_sync = open_file->is_sync;
    info->fh = handles_commit(&fs->handles, open_file->record, open_file);
#if FUSE_VERSION >= FUSE_MAKE_VERSION(3, 11) /* saves a request */
    /* closing then has no locks to end, and nothing to bring to the device; only a
     * rewrite needs to know whether its program was killed */
    info->noflush = fs->has_no_locks &&
                    (info->flags & (O_TRUNC | O_CREAT)) != O_TRUNC &&
                    ((fs->is_lazy && fs->behind == NULL) ||
                     !(open_file->flags & CAPSTAN_OPEN_WRITE));
#endif
    return rc;
}

/* What is not known any more is taken to need care. */
int file_restore(struct fuse_fs *fs, struct handle_record *record)
{
    struct open_file *file;
    int rc = opens_restore(fs->opens, record, &file);

    if (rc != 0)
        return rc;
    file->is_set_id = true;
    file->may_have_caps = fs->is_shared;
    file->is_dirty = (file->flags & CAPSTAN_OPEN_WRITE) != 0;
    file->is_sync = record->is_sync;
    handles_commit(&fs->handles, record, file);
    rc = pages_restore(fs, file);
    return rc != 0 ? rc : fs_locks_restore(fs, file);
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
    return rc != 0 ? rc
                   : keep(req, file, &stat, (info->flags & O_TRUNC) != 0, info);
}

/* @return false: the program was interrupted. Movers hear of an opening whose
 * reads they will not see, but the program does not wait for that. */
static bool reply_open(fuse_req_t req, const struct fuse_file_info *info)
{
    struct open_file *file = opens_of(req, info);
    struct fuse_fs *fs = fs_of(req);
    bool is_use = file->pages.is_use;
    uint64_t ino = file->ino;
    int rc;

    if (info->flags & O_TRUNC)
        pages_impose(req, ino, ON_TRUNCATED, 0);
    rc = fuse_reply_open(req, info);
    if (info->flags & O_TRUNC)
        pages_answered(fs, ino, rc);
    if (rc != 0) {
        end_open(fs, file);
        return false;
    }
    if (is_use)
        capstan_inode_used(worker_self()->session, ino);
    return true;
}

struct open_answer {
    fuse_req_t req;
    struct fuse_file_info info;
    struct open_file *file;
};

static void answer_open(void *ctx, int rc)
{
    struct open_answer *answer = ctx;
    struct fuse_fs *fs = fs_of(answer->req);

    if (rc == REFRESH_TOO_LARGE)
        rc = 0;
    if (rc != 0)
        fs_reply(answer->req, rc);
    if (rc != 0 || fuse_reply_open(answer->req, &answer->info) != 0)
        end_open(fs, answer->file);
}

/* Answer once the kernel has the file's size and no stale page. */
static void park_open(fuse_req_t req, const struct fuse_file_info *info)
{
    struct open_file *file = opens_of(req, info);
    struct open_answer answer = {req, *info, file};

    if (file->pages.is_use)
        capstan_inode_used(worker_self()->session, file->ino);
    parked_await(fs_of(req), file->ino, file->pages.round,
                 (struct sequel){answer_open, &answer, req, sizeof(answer)});
}

static void op_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *info)
{
    static const struct capstan_change to_nothing = {.valid = CAPSTAN_SET_SIZE};
    unsigned flags = attr_access(info->flags) | CAPSTAN_OPEN_NOSYNC;
    bool is_cut = (info->flags & O_TRUNC) != 0, is_announced = false;
    struct capstan_session *session;
    int rc = 0;

    if (flush_answer_open(req, info))
        return;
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
    if (rc == 0 && opens_of(req, info)->pages.round != 0) { /* never after a truncation */
        park_open(req, info);
        return;
    }
    if (rc == -EPERM)
        log_warn("inode %#llx is sealed; `capstan unseal` makes it writable",
                 (unsigned long long)ino);
    if (rc == 0)
        opens_of(req, info)->record->is_announced = is_announced;
    if (rc != 0)
        fs_reply(req, rc);
    else if (reply_open(req, info))
        return;
    if (is_announced && rc != -ETIMEDOUT)
        capstan_xattr_remove(session, ino, OWN_XATTR_WRITING);
}

/* Open a file that the last daemon has made, whatever its mode allows. */
static int open_made(fuse_req_t req, uint64_t ino, unsigned flags,
                     struct capstan_file **file, struct capstan_stat *stat)
{
    flags &= CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_NOSYNC;
    return capstan_inode_open(fs_enter_checked(req), ino, flags, file, stat);
}

static void op_create(fuse_req_t req, fuse_ino_t parent, const char *name,
                      mode_t mode, struct fuse_file_info *info)
{
    uint64_t dir = fs_ino(req, parent);
    unsigned flags =
        attr_access(info->flags) | CAPSTAN_OPEN_NOSYNC | CAPSTAN_OPEN_CREATE;
    struct capstan_layout layout = {.mode = fs_mode(req, mode)};
    struct fuse_fs *fs = fs_of(req);
    uint64_t mark = behind_mark(fs->behind), made;
    struct fuse_entry_param entry;
    struct capstan_file *file;
    struct capstan_stat stat;
    int rc;

    if (info->flags & O_EXCL)
        flags |= CAPSTAN_OPEN_EXCL;
    if ((info->flags & O_TRUNC) && (flags & CAPSTAN_OPEN_WRITE))
        flags |= CAPSTAN_OPEN_TRUNCATE;
    rc = fs_earlier_result(req, &made);
    if (rc == 0 && made != 0)
        rc = open_made(req, made, flags, &file, &stat);
    else if (rc == 0 || rc == -EAGAIN) /* at most an old file was announced */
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
    opens_of(req, info)->record->is_announced =
        (flags & CAPSTAN_OPEN_WRITE) && !(info->flags & O_APPEND) &&
        env_switch(ENV_ANNOUNCE, false) &&
        capstan_xattr_set(worker_self()->session, stat.ino, OWN_XATTR_WRITING,
                          "", 0, 0) == 0;
    if (!fs->is_lazy && stat.size == 0)
        opens_of(req, info)->first_write = FIRST_DUE;
    opens_named(fs_of(req)->opens, stat.ino, dir, name);
    pages_note_caps(fs, stat.ino, !capstan_file_lacks_xattrs(file));
    /* Linux takes this size in any case. */
    stat.size = pages_impose(req, stat.ino,
                             (flags & CAPSTAN_OPEN_TRUNCATE) ||
                                     pages_view(fs, stat.ino).opens == 1
                                 ? ON_TRUNCATED
                                 : ON_IMPOSING,
                             stat.size)
                    .size;
    fs_entry_set(fs, &entry, &stat);
    rc = fuse_reply_create(req, &entry, info);
    pages_answered(fs, stat.ino, rc);
    if (rc != 0)
        end_open(fs, handles_find(&fs->handles, info->fh));
}

static void op_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t offset,
                    struct fuse_file_info *info)
{
    const struct file_read read = {.file = opens_of(req, info),
                                   .offset = (uint64_t)offset,
                                   .size = least(size, WORKER_IO_MAX),
                                   .is_for_pages = info->lock_owner == 0};
    int rc = fs_locks_check(opens_of(req, info));

    if (rc != 0)
        fs_reply(req, rc);
    else
        fs_read(req, &read);
}

int file_sync(fuse_req_t req, struct open_file *open_file)
{
    struct capstan_file *file;
    int delayed, rc = file_usable(open_file, &file);

    worker_busy();
    opens_pass_first(open_file);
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

/* What counts is how the file was opened. */
int fs_file_resize(fuse_req_t req, struct fuse_file_info *info, uint64_t size,
                   struct capstan_stat *stat_out)
{
    struct capstan_session *session = fs_enter_checked(req);
    struct capstan_file *file;
    int rc = file_usable(opens_of(req, info), &file);

    if (rc == 0)
        rc = capstan_file_truncate(file, size);
    if (rc != 0)
        return rc;
    write_gap_truncate(&opens_of(req, info)->gap, size);
    return capstan_inode_stat(session, capstan_file_ino(file), stat_out);
}

/* Earlier changes of names become durable too, as with a journal. Programs count
 * on that for the directories above a new file, and git for its objects. */
static void op_fsync(fuse_req_t req, fuse_ino_t ino, int is_data_only,
                     struct fuse_file_info *info)
{
    int rc;

    if (info->fh == FLUSH_HANDLE) {
        fs_reply(req, 0);
        return;
    }
    append_end(&fs_of(req)->appends, ino);
    rc = file_sync(req, opens_of(req, info));
    fs_reply(req, rc != 0 ? rc : capstan_sync_names(fs_enter_checked(req), 0));
}

/* Mark a kill before the writer's parent learns of it, and so before its next file.
 * A file that lacks the bytes of a write is marked alike. */
static void note_end(fuse_req_t req, fuse_ino_t ino, struct open_file *file,
                     bool is_killed)
{
    is_killed |= file->gap != 0 || file->record->error != 0;
    if (atomic_exchange(&file->record->is_killed, is_killed) == is_killed)
        return;
    fs_enter_writer(req);
    capstan_xattr_set(
        worker_self()->session, ino, OWN_XATTR_WRITING, OWN_XATTR_KILLED,
        is_killed ? strlen(OWN_XATTR_KILLED) : 0, CAPSTAN_XATTR_REPLACE);
}

/* A failed write leaves the file unfinished, also if another opening has marked it. */
static void note_gap(fuse_req_t req, fuse_ino_t ino, struct open_file *file)
{
    if (file->gap == 0 && file->record->error == 0)
        return;
    if (file->record->is_announced) {
        note_end(req, ino, file, true);
    } else {
        fs_enter_writer(req);
        capstan_writing_fail(worker_self()->session, ino);
    }
}

static void op_flush(fuse_req_t req, fuse_ino_t ino,
                     struct fuse_file_info *info)
{
    struct open_file *open_file = opens_of(req, info);
    bool is_due;
    int rc, lost;

    if (info->fh == FLUSH_HANDLE) {
        fs_reply(req, 0);
        return;
    }
    is_due = open_file->is_dirty && !fs_of(req)->is_lazy;
    if (open_file->first_write >= FIRST_ONLY)
        fs_of(req)->syncs_first_writes =
            atomic_exchange(&open_file->first_write, FIRST_NONE) == FIRST_ONLY;
    if (open_file->record->is_announced &&
        (open_file->writer == 0 || open_file->writer == info->lock_owner))
        note_end(req, ino, open_file, procs_is_dying(fuse_req_ctx(req)->pid));
    if (open_file->flags & CAPSTAN_OPEN_WRITE) {
        append_end(&fs_of(req)->appends, ino);
        pages_note_returned(req, ino, false);
    }
    if (!is_due && (open_file->flags & CAPSTAN_OPEN_WRITE))
        behind_drain(fs_of(req)->behind, ino);
    rc = is_due ? file_sync(req, open_file) : behind_error(open_file);
    lost = pages_take_error(fs_of(req), open_file);
    note_gap(req, ino, open_file);
    fs_locks_close(req, info, rc != 0 ? rc : lost);
}

static void op_release(fuse_req_t req, fuse_ino_t ino,
                       struct fuse_file_info *info)
{
    const struct handle_record *record;

    if (opens_of(req, info) == NULL) { /* also FLUSH_HANDLE */
        fs_reply(req, 0);
        return;
    }
    record = opens_of(req, info)->record;
    fs_locks_release(fs_of(req), opens_of(req, info));
    if (record->is_announced)
        note_end(req, ino, opens_of(req, info), record->is_killed);
    if (record->is_announced && !record->is_killed) {
        fs_enter_writer(req);
        capstan_writing_finish(worker_self()->session, ino);
    }
    end_open(fs_of(req), opens_of(req, info));
    fs_reply(req, 0);
}

void fs_file_ops(struct fuse_lowlevel_ops *ops)
{
    ops->open = op_open;
    ops->create = op_create;
    ops->read = op_read;
    ops->fsync = op_fsync;
    ops->flush = op_flush;
    ops->release = op_release;
}
