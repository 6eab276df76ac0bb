/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Attributes on a mount: stat, chmod, chown, utimens, truncate, access, statfs.
 */
#include "mount/open.h"

#include "base/clock.h"
#include "posix/attr.h"
#include "mount/refresh.h"
#include "mount/set_id.h"

#include <errno.h>
#include <unistd.h>

/* Reads and seeks name their open file, and fstat(2) does not. A recent answer
 * could be older than the size that an opening has given to the kernel. */
static void op_getattr(fuse_req_t req, fuse_ino_t node,
                       struct fuse_file_info *info)
{
    uint64_t ino = fs_ino(req, node);
    struct fuse_fs *fs = fs_of(req);
    struct open_file *file = info != NULL ? opens_of(req, info) : NULL;
    struct capstan_stat stat;
    uint64_t changes = fs->changes;
    struct loan loan = {0};
    struct pages_view view;
    int rc = 0;

    if (refresh_for_lowering(req, ino))
        return;
    behind_drain(fs->behind, ino);
    if (file != NULL) {
        refresh_for_read(req, file);
        return;
    }
    view = pages_view(fs, ino);
    if (node == ino && view.io_size == ATTR_IO_PAGES)
        rc = refresh_begin_loan(req, ino, &loan);
    if (rc == 0 &&
        (view.opens > 0 || !recent_take(&fs->recent, fuse_req_ctx(req)->pid,
                                        changes, ino, &stat, NULL)))
        rc = capstan_inode_stat(fs_enter(req), ino, &stat);
    if (rc == 0 || (rc == -ESTALE && nodes_removed(fs->nodes, node, &stat)))
        refresh_for_stat(req, &stat, &loan);
    else
        fs_reply(req, rc);
}

static void change_of(const struct stat *attr, int to_set,
                      struct capstan_change *change_out)
{
    static const struct {
        int theirs;
        unsigned ours;
    } map[] = {
        {FUSE_SET_ATTR_MODE, CAPSTAN_SET_MODE},
        {FUSE_SET_ATTR_UID, CAPSTAN_SET_UID},
        {FUSE_SET_ATTR_GID, CAPSTAN_SET_GID},
        {FUSE_SET_ATTR_SIZE, CAPSTAN_SET_SIZE},
        {FUSE_SET_ATTR_ATIME, CAPSTAN_SET_ATIME},
        {FUSE_SET_ATTR_MTIME, CAPSTAN_SET_MTIME},
        {FUSE_SET_ATTR_ATIME_NOW, CAPSTAN_SET_ATIME_NOW},
        {FUSE_SET_ATTR_MTIME_NOW, CAPSTAN_SET_MTIME_NOW},
    };

    *change_out = (struct capstan_change){
        .mode = attr->st_mode & 07777,
        .uid = attr->st_uid,
        .gid = attr->st_gid,
        .size = (uint64_t)attr->st_size,
        .atime_ns = clock_stamp(&attr->st_atim),
        .mtime_ns = clock_stamp(&attr->st_mtim),
    };
    for (size_t i = 0; i < sizeof(map) / sizeof(map[0]); i++)
        if (to_set & map[i].theirs)
            change_out->valid |= map[i].ours;
    /* "now" comes with a time too; the server's counts */
    if (change_out->valid & CAPSTAN_SET_ATIME_NOW)
        change_out->valid &= ~(unsigned)CAPSTAN_SET_ATIME;
    if (change_out->valid & CAPSTAN_SET_MTIME_NOW)
        change_out->valid &= ~(unsigned)CAPSTAN_SET_MTIME;
}

static int apply(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *info,
                 const struct capstan_change *change,
                 struct capstan_stat *stat_out)
{
    if (info != NULL && change->valid == CAPSTAN_SET_SIZE)
        return fs_file_resize(req, info, change->size, stat_out);
    return capstan_inode_setattr(fs_enter(req), ino, change, stat_out);
}

/* Before a write, or with a truncation, the kernel clears the setuid and setgid
 * bits in the name of the writer. A truncation clears them by itself. */
static int apply_for_writer(fuse_req_t req, fuse_ino_t ino,
                            struct fuse_file_info *info,
                            struct capstan_change *change,
                            struct capstan_stat *stat_out)
{
    unsigned rest = change->valid ^ CAPSTAN_SET_MODE;

    if ((rest != 0 && rest != CAPSTAN_SET_SIZE) ||
        !set_id_is_dropped_by(req, ino, change->mode, info != NULL))
        return -EPERM;
    if (rest == 0)
        return capstan_inode_setattr(fs_enter_checked(req), ino, change, stat_out);
    change->valid = rest;
    return apply(req, ino, info, change, stat_out);
}

/* Linux takes the size of this answer, and drops all pages if that is a new one. It holds
 * write-backs meanwhile, so a file with twins can drop no page here. */
static void reply_imposing(fuse_req_t req, struct stat *attr, bool is_truncated)
{
    uint64_t ino = attr->st_ino, size = (uint64_t)attr->st_size;
    struct fuse_fs *fs = fs_of(req);
    bool has_twins = twins_keep_pages(fs->twins, ino, NULL);
    struct coherence_work work;

    if (is_truncated)
        twins_truncate(fs->twins, ino, size);
    pages_note_returned(req, ino, true);
    work = pages_impose(req, ino, is_truncated ? ON_TRUNCATED : ON_IMPOSING, size);
    if (has_twins && work.has_changed)
        parked_raise(fs, ino, work.size);
    else if (!has_twins && work.from != FILE_END &&
             pages_view(fs, ino).is_mutable)
        parked_drop_page(fs, ino, work.from);
    attr->st_size = (off_t)work.size;
    pages_answered(fs, ino, fuse_reply_attr(req, attr, 0));
}

static void op_setattr(fuse_req_t req, fuse_ino_t node, struct stat *attr,
                       int to_set, struct fuse_file_info *info)
{
    uint64_t ino = fs_ino(req, node);
    struct capstan_change change;
    struct capstan_stat stat;
    int rc;

    if (node != ino && (to_set & FUSE_SET_ATTR_SIZE)) {
        fs_reply(req, -ESTALE); /* an alias: the kernel looks again */
        return;
    }
    behind_drain(fs_of(req)->behind, ino);
    fs_changed(fs_of(req));
    change_of(attr, to_set, &change);
    rc = apply(req, ino, info, &change, &stat);
    if (rc == -EPERM)
        rc = apply_for_writer(req, ino, info, &change, &stat);
    fs_changed(fs_of(req));
    if (rc == 0 && stat.type == CAPSTAN_FILE)
        opens_mark(
            fs_of(req)->opens, ino,
            (struct open_marks){.is_changed = true,
                                .is_set_id = stat.mode & (S_ISUID | S_ISGID)});
    if (rc == 0 && stat.type == CAPSTAN_DIRECTORY)
        fs_rights_changed(req, &stat);
    if (rc != 0) {
        fs_reply(req, rc);
        return;
    }
    attr_set(attr, &stat, pages_view(fs_of(req), ino).io_size);
    if (stat.type == CAPSTAN_FILE && node == ino)
        reply_imposing(req, attr, (change.valid & CAPSTAN_SET_SIZE) != 0);
    else
        fuse_reply_attr(req, attr, 0);
}

static void op_access(fuse_req_t req, fuse_ino_t node, int mask)
{
    uint64_t ino = fs_ino(req, node);

    if (mask == X_OK)
        moves_note(fs_of(req), fuse_req_ctx(req)->pid, node);
    fs_reply(req,
             capstan_inode_access(fs_enter(req), ino, (unsigned)mask & 07));
}

static void op_statfs(fuse_req_t req, fuse_ino_t node)
{
    uint64_t ino = fs_ino(req, node);
    struct statvfs out;
    int rc = attr_statvfs(fs_enter(req), ino, &out);

    if (rc != 0)
        fs_reply(req, rc);
    else
        fuse_reply_statfs(req, &out);
}

void fs_attr_ops(struct fuse_lowlevel_ops *ops)
{
    ops->getattr = op_getattr;
    ops->setattr = op_setattr;
    ops->access = op_access;
    ops->statfs = op_statfs;
}
