/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the operations share: identity, answers, attributes.
 *
 * A caller's supplementary groups cost a look at /proc, so they are read only when
 * they can decide. They are never kept for the next request.
 */
#include "mount/fs.h"

#include "base/thread.h"
#include "posix/attr.h"
#include "mount/write_behind.h"
#include "mount/procs.h"
#include "mount/refresh.h"

#include <capstan/mount.h>

#include <errno.h>

/* The kernel counts an entry's time in ticks, and from when its caller runs. */
#define LEASE_MARGIN_SEC 0.04

/* Give the thread's session its caller's groups. The request may be answered by now. */
static void set_groups(void *ctx)
{
    const struct fuse_ctx *caller = ctx;
    uint32_t groups[CAPSTAN_GROUPS_MAX + 1]; /* one more: the library warns */
    const struct capstan_cred cred = {
        .uid = caller->uid,
        .gid = caller->gid,
        .groups = groups,
        .ngroups = procs_groups(caller->pid, groups, CAPSTAN_GROUPS_MAX + 1)};

    capstan_session_set_cred(worker_self()->session, &cred);
}

static void set_cred(fuse_req_t req, struct capstan_session *session,
                     bool is_checked)
{
    static thread_local struct fuse_ctx caller;

    caller = *fuse_req_ctx(req);
    capstan_session_set_cred(session,
                             &(struct capstan_cred){.uid = caller.uid,
                                                    .gid = caller.gid,
                                                    .is_checked = is_checked});
    if (caller.uid != 0 && !is_checked)
        capstan_session_defer_groups(session, set_groups, &caller);
}

/* The thread's session, without what it should no longer remember. */
static struct capstan_session *fresh_session(fuse_req_t req)
{
    uint64_t epoch = atomic_load(&fs_of(req)->epoch);
    struct worker *self = worker_self();

    if (self->epoch != epoch)
        capstan_session_forget(self->session);
    self->epoch = epoch;
    capstan_session_share_names(self->session, fs_of(req)->unsynced_names);
    return self->session;
}

uint64_t fs_ino(fuse_req_t req, fuse_ino_t node)
{
    struct nodes *nodes = fs_of(req)->nodes;

    nodes_end_lookups(nodes, fuse_req_ctx(req)->pid);
    return nodes_ino(nodes, node);
}

struct capstan_session *fs_enter(fuse_req_t req)
{
    struct capstan_session *session = fresh_session(req);

    set_cred(req, session, false);
    return session;
}

struct capstan_session *fs_enter_checked(fuse_req_t req)
{
    struct capstan_session *session = fresh_session(req);

    set_cred(req, session, true);
    return session;
}

/* The kernel writes mapped pages as user 0, for whom a user's mount may not
 * act. */
struct capstan_cred fs_writer(fuse_req_t req)
{
    const struct fuse_ctx *ctx = fuse_req_ctx(req);

    return (struct capstan_cred){.uid = ctx->uid != 0 ? ctx->uid : fs_of(req)->uid,
                                 .gid = ctx->uid != 0 ? ctx->gid : fs_of(req)->gid,
                                 .is_checked = true};
}

void fs_enter_writer(fuse_req_t req)
{
    const struct capstan_cred cred = fs_writer(req);

    capstan_session_set_cred(worker_self()->session, &cred);
}

void fs_directory_changed(fuse_req_t req)
{
    atomic_fetch_add(&fs_of(req)->epoch, 1);
    fs_changed(fs_of(req));
}

void fs_await_loans(uint64_t ns)
{
    uint64_t until_ns = mount_now() + ns;

    for (uint64_t now; ns > 0 && (now = mount_now()) < until_ns;) {
        worker_busy();
        thread_sleep(until_ns - now);
    }
}

void fs_rights_changed(fuse_req_t req, const struct capstan_stat *stat)
{
    uint64_t wait_ns = nodes_see(fs_of(req)->nodes, stat);

    fs_directory_changed(req);
    fs_await_loans(wait_ns);
}

struct capstan_session *fs_enter_change(fuse_req_t req)
{
    fs_changed(fs_of(req));
    return fs_enter(req);
}

int fs_earlier_result(fuse_req_t req, uint64_t *ino_out)
{
    uint64_t ino;

    return capstan_journal_outcome(fresh_session(req),
                                   ino_out != NULL ? ino_out : &ino);
}

int fs_make_result(fuse_req_t req, uint64_t dir, int rc)
{
    return rc == -ENOENT &&
                   capstan_inode_access(fs_enter_checked(req), dir, 0) == -ESTALE
               ? -ESTALE
               : rc;
}

int fs_change_result(fuse_req_t req, int rc)
{
    return rc == 0 && fs_of(req)->is_dirsync
               ? capstan_sync_names(worker_self()->session, 0)
               : rc;
}

void fs_reply(fuse_req_t req, int rc)
{
    fuse_reply_err(req, rc == 0 ? 0 : capstan_errno(rc));
}

void fs_know_dir(fuse_req_t req, fuse_ino_t node)
{
    struct nodes *nodes = fs_of(req)->nodes;
    struct capstan_stat stat;

    if (!nodes_knows(nodes, node) &&
        capstan_lookup_at(fs_enter(req), nodes_ino(nodes, node), ".",
                          CAPSTAN_LOOKUP_QUICK, &stat) == 0)
        nodes_see(nodes, &stat);
}

int fs_settle(fuse_req_t req, uint64_t mark, struct capstan_stat *stat)
{
    struct behind *behind = fs_of(req)->behind;

    if (stat->type != CAPSTAN_FILE || !behind_is_newer(behind, stat->ino, mark))
        return 0;
    behind_drain(behind, stat->ino);
    return capstan_inode_stat(fs_enter(req), stat->ino, stat);
}

void fs_adopt_session(void *ctx, struct capstan_session *session)
{
    const struct fuse_fs *fs = ctx;
    double sec = fs->cache_sec > KEEP_SEC ? fs->cache_sec : KEEP_SEC;

    capstan_session_lease_entries(
        session, fs->state->head->holder,
        (unsigned)(((sec < 1 ? sec : 1) + LEASE_MARGIN_SEC) * 1000));
    capstan_session_ignore_own_changes(session, fs->state->head->holder);
    capstan_session_use_grants(session, fs->grants);
}

void fs_entry_set(struct fuse_fs *fs, struct fuse_entry_param *entry_out,
                  const struct capstan_stat *stat)
{
    *entry_out = (struct fuse_entry_param){.ino = stat->ino};
    attr_set(&entry_out->attr, stat, pages_view(fs, stat->ino).io_size);
}

/* Return the seconds for which the kernel may keep a name. */
static double leased_time(struct fuse_fs *fs, uint64_t parent, uint64_t node,
                          const struct capstan_stat *stat, uint64_t lease_ns)
{
    double left_sec = (double)lease_ns / (double)NS_PER_SEC - LEASE_MARGIN_SEC;
    double sec = fs->cache_sec < left_sec ? fs->cache_sec : left_sec;
    double open_sec = sec;

    if (stat->type == CAPSTAN_DIRECTORY && sec < KEEP_SEC)
        open_sec = KEEP_SEC < left_sec ? KEEP_SEC : left_sec;
    if (open_sec <= 0)
        return 0;
    if (nodes_lend(fs->nodes, parent, node, open_sec))
        return open_sec;
    return fs->is_shared ? 0 : sec;
}

void fs_reply_leased(fuse_req_t req, int rc, const struct node_name *name,
                     const struct capstan_stat *stat, uint64_t lease_ns)
{
    struct fuse_fs *fs = fs_of(req);
    struct fuse_entry_param entry;
    struct capstan_stat lent;
    double lent_sec;
    uint64_t node;

    if (rc == 0)
        rc = nodes_get(fs->nodes, fuse_req_ctx(req)->pid, name, stat, &node);
    if (rc != 0) {
        fs_reply(req, rc);
        return;
    }
    if (stat->type == CAPSTAN_DIRECTORY)
        fs_await_loans(nodes_give(fs->nodes, node, fuse_req_ctx(req)->uid));
    lent = *stat;
    lent_sec = node == stat->ino ? refresh_lend(req, &lent) : 0;
    fs_entry_set(fs, &entry, lent_sec > 0 ? &lent : stat);
    entry.attr_timeout = lent_sec;
    entry.ino = node;
    /* The alias of a symbolic link serves one call. */
    if (stat->type == CAPSTAN_DIRECTORY ||
        (stat->type == CAPSTAN_SYMLINK && node == stat->ino))
        entry.entry_timeout =
            leased_time(fs, name->parent, node, stat, lease_ns);
    if (fuse_reply_entry(req, &entry) != 0)
        nodes_put(fs->nodes, node, 1);
}

void fs_ops(struct fuse_lowlevel_ops *ops_out)
{
    *ops_out = (struct fuse_lowlevel_ops){.init = NULL};
    fs_names_ops(ops_out);
    fs_attr_ops(ops_out);
    fs_xattr_ops(ops_out);
    fs_file_ops(ops_out);
    fs_write_ops(ops_out);
    fs_dir_ops(ops_out);
    fs_lock_ops(ops_out);
    fs_pages_ops(ops_out);
}
