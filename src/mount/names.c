/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names on a mount: each operation is one call of the library by the numbers
 * and names that the kernel gave.
 *
 * A name that goes while programs here have its file open: see open.h.
 */
#include "base/textfile.h"
#include "posix/attr.h"
#include "mount/flush.h"
#include "mount/open.h"
#include "mount/refresh.h"

#include <capstan/mount.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define REMADE_DEPTH_MAX 32u /* of directories that were removed together */

/* What a name stood for has just gone: there is no such name. */
static int gone(int rc)
{
    return rc == -ESTALE ? -ENOENT : rc;
}

/* A file's size must be right whenever the kernel hears it, for it maps pages
 * by it; a directory's attributes are asked for when somebody wants them. */
static int look_up(fuse_req_t req, fuse_ino_t dir, const char *name,
                   struct capstan_stat *stat_out,
                   struct capstan_opened **opened_out)
{
    struct capstan_session *session = fs_enter(req);
    int rc = capstan_lookup_opened(session, dir, name, CAPSTAN_LOOKUP_QUICK,
                                   stat_out, opened_out);

    if (rc == 0 && stat_out->is_partial && stat_out->type == CAPSTAN_FILE)
        rc = gone(capstan_inode_stat(session, stat_out->ino, stat_out));
    if (rc == -EIO && *opened_out != NULL)
        rc = 0; /* its size is lost, but it can be removed */
    if (rc != 0)
        capstan_opened_free(opened_out);
    return rc;
}

/* Looks a name up in a node, or if that was removed, in the directory that has its
 * path now. @return -ESTALE if that path is not known. */
static int look_up_remade(fuse_req_t req, fuse_ino_t node, const char *name,
                          unsigned depth, struct capstan_stat *stat_out)
{
    struct capstan_session *session = fs_enter_checked(req);
    struct nodes *nodes = fs_of(req)->nodes;
    char dir_name[NAME_MAX + 1];
    uint64_t parent;
    int rc = capstan_lookup_at(session, nodes_ino(nodes, node), name,
                               CAPSTAN_LOOKUP_QUICK, stat_out);

    if (rc != -ESTALE || depth == REMADE_DEPTH_MAX ||
        (parent = nodes_name_of(nodes, node, dir_name)) == 0)
        return rc;
    rc = look_up_remade(req, parent, dir_name, depth + 1, stat_out);
    if (rc != 0)
        return rc;
    return stat_out->type != CAPSTAN_DIRECTORY
               ? -ESTALE
               : capstan_lookup_at(session, stat_out->ino, name,
                                   CAPSTAN_LOOKUP_QUICK, stat_out);
}

/* The answer to a lookup in a removed directory. After ESTALE the kernel walks
 * the path anew, but not for mkdir(2), mknod(2), link(2) and symlink(2). They
 * need ENOENT here, and get their ESTALE from the request that follows. */
static int removed_dir_error(fuse_req_t req, fuse_ino_t node, const char *name)
{
    struct capstan_stat stat;

    return look_up_remade(req, node, name, 0, &stat) != -ENOENT &&
                   nodes_is_stale(fs_of(req)->nodes, fuse_req_ctx(req)->pid,
                                  node)
               ? -ESTALE
               : -ENOENT;
}

static void op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct fuse_fs *fs = fs_of(req);
    uint64_t dir = nodes_ino(fs->nodes, parent);
    uint64_t changes = atomic_load(&fs->changes);
    uint64_t mark = behind_mark(fs->behind);
    struct capstan_opened *opened = NULL;
    struct capstan_stat stat;
    pid_t thread = fuse_req_ctx(req)->pid;
    int rc;

    if (flush_answer_lookup(req))
        return;
    if (nodes_take_timeout(fs->nodes, thread, &(struct node_name){parent, name})) {
        fs_reply(req, -ETIMEDOUT);
        return;
    }
    rc = look_up(req, dir, name, &stat, &opened);
    if (rc == -ETIMEDOUT)
        nodes_time_out(fs->nodes, thread, &(struct node_name){parent, name});
    if (rc == 0 && (rc = gone(fs_settle(req, mark, &stat))) != 0)
        capstan_opened_free(&opened);
    if (rc == -ESTALE)
        rc = removed_dir_error(req, parent, name);
    if (rc == -ENOENT)
        nodes_miss(fs->nodes, &(struct node_name){parent, name});
    if (rc == 0 && fs->cache_sec > 0 && fs->is_shared && stat.type != CAPSTAN_FILE)
        fs_know_dir(req, parent);
    if (rc == 0 && dir == CAPSTAN_ROOT && stat.type == CAPSTAN_DIRECTORY)
        fs_know_dir(req, parent); /* nobody looks the root up */
    if (rc == 0) {
        if (stat.type == CAPSTAN_FILE)
            refresh_for_lookup(req, &stat);
        recent_keep(&fs->recent, fuse_req_ctx(req)->pid, changes, &stat, opened);
        if (stat.type != CAPSTAN_DIRECTORY)
            opens_named(fs->opens, stat.ino, dir, name);
    }
    fs_reply_leased(req, rc, &(struct node_name){parent, name}, &stat,
                    capstan_entry_lease_ns(worker_self()->session));
}

static void reply_made(fuse_req_t req, int rc, const struct node_name *name,
                       const struct capstan_stat *stat)
{
    uint64_t dir = nodes_ino(fs_of(req)->nodes, name->parent);

    fs_changed(fs_of(req));
    rc = fs_change_result(req, fs_make_result(req, dir, rc));
    fs_reply_leased(req, rc, name, stat, 0);
}

/* As fs_earlier_result(), with the attributes of what was made. */
static int made_earlier(fuse_req_t req, struct capstan_stat *stat_out)
{
    uint64_t ino;
    int rc = fs_earlier_result(req, &ino);

    return rc != 0 ? rc
                   : gone(capstan_inode_stat(fs_enter_checked(req), ino, stat_out));
}

static void op_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name,
                     mode_t mode)
{
    uint64_t dir = fs_ino(req, parent);
    struct capstan_stat stat;
    int rc = made_earlier(req, &stat);

    if (rc == -EAGAIN)
        rc = capstan_mkdir_at(fs_enter_change(req), dir, name, fs_mode(req, mode),
                              &stat);
    reply_made(req, rc, &(struct node_name){parent, name}, &stat);
}

static void op_mknod(fuse_req_t req, fuse_ino_t parent, const char *name,
                     mode_t mode, dev_t rdev)
{
    uint64_t dir = fs_ino(req, parent);
    struct capstan_stat stat;
    int rc = made_earlier(req, &stat);

    if (rc == -EAGAIN)
        rc = capstan_mknod_at(fs_enter_change(req), dir, name, attr_type_of(mode),
                              fs_mode(req, mode), rdev, &stat);
    reply_made(req, rc, &(struct node_name){parent, name}, &stat);
}

static void op_symlink(fuse_req_t req, const char *text, fuse_ino_t parent,
                       const char *name)
{
    uint64_t dir = fs_ino(req, parent);
    struct capstan_stat stat;
    int rc = made_earlier(req, &stat);

    if (rc == -EAGAIN)
        rc = capstan_symlink_at(fs_enter_change(req), text, dir, name, &stat);
    reply_made(req, rc, &(struct node_name){parent, name}, &stat);
}

static bool are_links_protected(void)
{
    char value[2];

    textfile_read("/proc/sys/fs/protected_hardlinks", value, sizeof(value));
    return *value != '0';
}

/* With fs.protected_hardlinks, a link to another user's file needs the rights to read
 * and write it. The kernel checks its type and set-ID bits, and leaves these to us. */
static int check_link(fuse_req_t req, uint64_t ino)
{
    uid_t uid = fuse_req_ctx(req)->uid;
    struct capstan_stat stat;
    int rc = uid != 0 ? capstan_inode_access(fs_enter(req), ino, R_OK | W_OK) : 0;

    if (rc != -EACCES)
        return rc;
    if (!are_links_protected())
        return 0;
    rc = capstan_inode_stat(fs_enter(req), ino, &stat);
    return rc == 0 && stat.uid != uid ? -EPERM : rc;
}

/* Linux takes the size of this answer in any case (create_new_entry()). */
static void reply_linked(fuse_req_t req, const struct node_name *name,
                         struct capstan_stat *stat)
{
    struct fuse_fs *fs = fs_of(req);

    pages_note_returned(req, stat->ino, true);
    stat->size = pages_impose(req, stat->ino, ON_IMPOSING, stat->size).size;
    reply_made(req, 0, name, stat);
    pages_answered(fs, stat->ino, -EAGAIN); /* it may have gone to an alias */
}

static void op_link(fuse_req_t req, fuse_ino_t node, fuse_ino_t parent,
                    const char *name)
{
    uint64_t ino = fs_ino(req, node), dir = fs_ino(req, parent);
    struct capstan_stat stat;
    int rc;

    behind_drain(fs_of(req)->behind, ino);
    rc = fs_earlier_result(req, NULL);
    if (rc == 0)
        rc = capstan_inode_stat(fs_enter_checked(req), ino, &stat);
    else if (rc == -EAGAIN && (rc = check_link(req, ino)) == 0)
        rc = capstan_link_at(fs_enter_change(req), ino, dir, name, &stat);
    if (rc == 0 && stat.type == CAPSTAN_FILE)
        reply_linked(req, &(struct node_name){parent, name}, &stat);
    else
        reply_made(req, rc, &(struct node_name){parent, name}, &stat);
}

static void op_readlink(fuse_req_t req, fuse_ino_t node)
{
    uint64_t ino = fs_ino(req, node);
    char text[4097];
    size_t len = 0;
    int rc = capstan_inode_readlink(fs_enter(req), ino, text, sizeof(text) - 1,
                                    &len);

    if (rc != 0) {
        fs_reply(req, rc);
        return;
    }
    text[len] = '\0';
    fuse_reply_readlink(req, text);
}

static void op_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    uint64_t dir = fs_ino(req, parent);
    int rc = fs_earlier_result(req, NULL);

    if (rc == -EAGAIN &&
        (rc = opens_hold(fs_of(req)->opens, fs_enter_checked(req), dir, name)) == 0)
        rc = capstan_unlink_at(fs_enter_change(req), dir, name);
    fs_changed(fs_of(req));
    fs_reply(req, fs_change_result(req, rc));
}

/* As fs_enter_change(), for a change that may remove a directory of this name. */
static struct capstan_session *enter_removal(fuse_req_t req, fuse_ino_t parent,
                                             const char *name)
{
    struct capstan_session *session = fs_enter_change(req);

    capstan_session_expect_victim(
        session, nodes_victim(fs_of(req)->nodes, fuse_req_ctx(req)->pid,
                              &(struct node_name){parent, name}));
    return session;
}

static int leave_removal(fuse_req_t req, int rc)
{
    capstan_session_expect_victim(worker_self()->session, 0);
    if (rc == -ESTALE)
        nodes_refuse(fs_of(req)->nodes, fuse_req_ctx(req)->pid);
    return fs_change_result(req, rc);
}

static void op_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    uint64_t dir = fs_ino(req, parent);
    int rc = fs_earlier_result(req, NULL);

    if (rc == -EAGAIN)
        rc = capstan_rmdir_at(enter_removal(req, parent, name), dir, name);
    rc = leave_removal(req, rc);
    if (rc == 0)
        nodes_remove(fs_of(req)->nodes, &(struct node_name){parent, name});
    fs_directory_changed(req);
    fs_reply(req, rc);
}

/* A rename publishes, so buffered writes go first. The kernel has just looked the
 * name up, which drained a file. A directory may hold any of the files. */
static void drain_if_directory(fuse_req_t req, uint64_t dir, const char *name)
{
    struct behind *behind = fs_of(req)->behind;
    struct capstan_stat stat;

    if (!behind_is_empty(behind) &&
        capstan_lookup_at(fs_enter_checked(req), dir, name, CAPSTAN_LOOKUP_QUICK,
                          &stat) == 0 &&
        stat.type == CAPSTAN_DIRECTORY)
        behind_drain_all(behind);
}

/* Linux sends the rename of a name onto itself only if another client has changed that
 * name between the two lookups. After success it would take the directory that it has
 * found last for replaced, and so for dead. ESTALE makes it look again, once. */
static bool would_kill_directory(fuse_req_t req, const struct node_name *from,
                                 const struct node_name *to)
{
    return from->parent == to->parent && strcmp(from->text, to->text) == 0 &&
           nodes_victim(fs_of(req)->nodes, fuse_req_ctx(req)->pid, to) != 0;
}

static void op_rename(fuse_req_t req, fuse_ino_t from_node, const char *from,
                      fuse_ino_t to_node, const char *to, unsigned int flags)
{
    uint64_t from_dir = fs_ino(req, from_node), to_dir = fs_ino(req, to_node);
    unsigned ours = 0;
    int rc;

    if ((flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE)) != 0) {
        fuse_reply_err(req, EINVAL);
        return;
    }
    if (flags == 0 && would_kill_directory(req, &(struct node_name){from_node, from},
                                           &(struct node_name){to_node, to})) {
        fuse_reply_err(req, ESTALE);
        return;
    }
    if (flags & RENAME_NOREPLACE)
        ours |= CAPSTAN_RENAME_NOREPLACE;
    if (flags & RENAME_EXCHANGE)
        ours |= CAPSTAN_RENAME_EXCHANGE;
    drain_if_directory(req, from_dir, from);
    rc = fs_earlier_result(req, NULL);
    if (rc == -EAGAIN &&
        (flags != 0 || (rc = opens_hold(fs_of(req)->opens, fs_enter_checked(req),
                                        to_dir, to)) == 0))
        rc = capstan_rename_at(flags == 0 ? enter_removal(req, to_node, to)
                                          : fs_enter_change(req),
                               from_dir, from, to_dir, to, ours);
    rc = leave_removal(req, rc);
    if (rc == 0)
        fs_await_loans(nodes_rename(
            fs_of(req)->nodes, &(struct node_name){from_node, from},
            &(struct node_name){to_node, to}, flags & RENAME_EXCHANGE));
    fs_directory_changed(req);
    fs_reply(req, fs_make_result(req, to_dir, rc));
}

void fs_names_ops(struct fuse_lowlevel_ops *ops)
{
    ops->lookup = op_lookup;
    ops->mkdir = op_mkdir;
    ops->mknod = op_mknod;
    ops->symlink = op_symlink;
    ops->link = op_link;
    ops->readlink = op_readlink;
    ops->unlink = op_unlink;
    ops->rmdir = op_rmdir;
    ops->rename = op_rename;
}
