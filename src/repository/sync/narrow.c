/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Follows a change of a source's mode or ACL alone: the file or directory of the
 * destination loses the rights that its source has lost. It gains only the right to
 * execute what it lets read, since somebody may have closed it on purpose.
 *
 * Unless a record says otherwise, the destination may be the original, and the source
 * a copy that a umask or another group has narrowed. That is no change.
 */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "repository/sync/pass.h"

/* True if the source's inode has changed later than the destination's. An export's
 * record changes the source just before the copy is published. */
static bool is_changed_later(const struct sync *sync, const struct item *item)
{
    const struct fs_entry *from = &item->entry, *to = &item->there->entry;
    bool is_just_exported = sync->options.is_from_cluster &&
                            from->type == FS_FILE && from->mode == to->mode;

    return from->ctime_ns >
           to->ctime_ns +
               (is_just_exported ? FILE_TIME_TICK_NS : -FILE_TIME_TICK_NS);
}

/* True if a copy of `original` would give nobody more than `copy` does. */
static bool may_be_copy_of(const struct rights *copy, struct rights original,
                           uint32_t umask)
{
    rights_move(&original, copy->uid, copy->gid);
    if (copy->acls.of[ACL_KIND_ACCESS].count == 0) {
        original.mode = acls_floor(&original.acls, original.mode) & ~umask;
        original.acls.of[ACL_KIND_ACCESS].count = 0;
    }
    return rights_are_within(&original, copy);
}

/* Limit `rights` to the source's.
 * @param takes_acl  else only the mode changes. */
static void limit(struct rights *rights, struct rights source, bool takes_acl,
                  bool is_copy)
{
    struct acl *acl = &rights->acls.of[ACL_KIND_ACCESS];

    if (takes_acl) {
        rights_move(&source, rights->uid, rights->gid);
        *acl = source.acls.of[ACL_KIND_ACCESS];
    }
    rights->mode &= source.mode | ~077u;
    if (is_copy)
        rights->mode |= (rights->mode & 0444) >> 2 & source.mode;
    if (acl->count > 0)
        acl_chmod(acl, rights->mode);
}

static int give(struct worker *worker, const struct fs_entry *there,
                const struct rights *rights)
{
    const struct side side = {worker->to->session};
    struct sync *sync = worker->pass->sync;
    struct copier fetcher = {.to = worker->to, .guard = worker->copier.guard};
    char path[PATH_MAX];
    int rc;

    /* A mover takes a new ctime without a new mode for a sign of new bytes. A held
     * link would share that ctime, so absent files must really be fetched. */
    fetcher.guard.repo = NULL;
    if (fs_path(worker->to, there->key, path) != 0 ||
        (rights->mode == there->mode &&
         copy_fetch_dependents(&fetcher, there) != 0))
        return sync_fail(sync, worker->to);
    rc = acls_give(rights,
                   &(struct side_target){side.session, path, -1, 0, NULL}, 0);
    if (rc == -EPERM && there->uid != geteuid())
        sync_tell(sync, worker->to, there->key,
                  "warning: its rights differ from its source's, and only its "
                  "owner may change them");
    /* Some file systems have one mode for all files. */
    if (rc == 0 || rc == -EPERM || rc == -ENOTSUP || rc == -ENOENT)
        return 0;
    fs_fail(worker->to, rc, there->key, "%s", side_cause(&side, rc));
    return sync_fail(sync, worker->to);
}

static int narrow(struct worker *worker, void *job)
{
    const struct item *item = job;
    const struct fs_entry *from = &item->entry, *to = &item->there->entry;
    struct record_marks marks = {.has_record = false};
    struct rights source, old, new;
    struct sync_record record;
    struct heritage heritage;
    char path[PASS_PATH_MAX];
    bool is_export, is_copy, has_acl, takes_acl;
    struct sync *sync;
    struct fs *side;
    int rc;

    if (worker == NULL)
        return -1;
    sync = worker->pass->sync;
    is_export = sync->options.is_from_cluster;
    if (transfer_read_rights(worker->from, item, &source) != 0)
        return sync_fail(sync, worker->from);
    if (transfer_read_rights(worker->to, item->there, &old) != 0)
        return sync_fail(sync, worker->to);
    if (rights_are_within(&old, &source) && !(from->mode & ~to->mode & S_IXUSR))
        return 0;
    pass_outside_path(worker->pass, from->key, path);
    if (from->type == FS_FILE &&
        (rc = record_read(worker->session, (is_export ? from : to)->ino, path,
                          &record, &marks)) != 0)
        return pass_fail_inside(worker, from->key, rc);
    if (!is_export && marks.has_record && record.stamp != 0
            ? record.stamp == file_stamp_of(from)
            : !is_changed_later(sync, item))
        return 0;
    is_copy = marks.has_record && record.is_export == is_export;
    has_acl = source.acls.of[ACL_KIND_ACCESS].count > 0;
    side = has_acl ? worker->from : worker->to;
    if (acls_find_heritage(side, from->key, &heritage) != 0)
        return sync_fail(sync, side);
    if (!is_copy && may_be_copy_of(&source, old, heritage.umask))
        return 0;
    /* An ACL or group that a directory hands down to a copy is no change either. */
    takes_acl =
        has_acl ? is_copy || !heritage.has_default_acl ||
                      old.acls.of[ACL_KIND_ACCESS].count > 0
                : is_copy && !heritage.has_default_acl && !heritage.is_set_gid;
    new = old;
    limit(&new, source, takes_acl, is_copy);
    return new.mode == old.mode &&
                   rights_same_acl(&new.acls.of[ACL_KIND_ACCESS],
                                   &old.acls.of[ACL_KIND_ACCESS])
               ? 0
               : give(worker, to, &new);
}

/* True for two directories, or two files of one size and time. */
static bool has_copy(const struct item *item)
{
    const struct fs_entry *from = &item->entry, *to = &item->there->entry;

    return from->type == FS_DIRECTORY ||
           ((item->state == ITEM_DUE || item->state == ITEM_DONE) &&
            compare_is_alike(from, to));
}

void narrow_all(struct pass *pass, const struct inventory *last)
{
    const struct sync *sync = pass->sync;

    if (sync->options.is_dry || sync->options.shares > 0 ||
        sync->from->ops->is_flat || sync->to->ops->is_flat)
        return;
    for (size_t i = 0; i < pass->source->count; i++) {
        struct item *item = &pass->source->items[i];
        const struct item *old =
            last != NULL ? inventory_find(last, item->entry.key) : NULL;

        if (item->there != NULL && item->entry.acls == NULL && has_copy(item) &&
            (old == NULL || old->entry.ctime_ns != item->entry.ctime_ns) &&
            (is_changed_later(sync, item) ||
             compare_is_changed_since_copy(sync, item)))
            pass_add(pass, narrow, item);
    }
    pass_wait(pass);
}
