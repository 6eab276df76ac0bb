/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Adds the parts of a sync to the copy of a file (transfer/copy): its ACL and record,
 * reports of overwrites and conflicts, --verify, and the counts.
 */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include <capstan/inode.h>

#include "base/clock.h"
#include "transfer/sync/pass.h"

#define TICK_NS 20000000 /* of file systems whose times have fractions */

/* Wait until the clock tick of a file's mtime is over: a write in that tick
 * would not change the mtime. */
static void await_tick(int64_t mtime_ns)
{
    int64_t now = (int64_t)clock_wall(clock_real());

    if (mtime_ns <= now && mtime_ns > now - TICK_NS)
        usleep((useconds_t)((mtime_ns + TICK_NS - now) / 1000));
}

static int write_record(struct worker *worker, const struct transfer *transfer,
                        uint64_t ino)
{
    const struct item *item = transfer->item;
    char path[PASS_PATH_MAX];
    int rc;

    pass_outside_path(worker->pass, item->entry.key, path);
    rc = record_write(worker->session, ino, path, &transfer->record,
                      item->is_crowded);
    return rc == 0 ? 0 : pass_fail_inside(worker, item->entry.key, rc);
}

static void fill_record(struct transfer *transfer)
{
    struct sync_record *record = &transfer->record;

    record->outside = file_version_of(&transfer->copy.from);
    record->inside = record->outside;
    record->inside.etag = 0;
    record->token = transfer->copy.from.token;
    if (record->is_export && transfer->copy.there != NULL) {
        record->has_replaced = true;
        record->replaced = file_version_of(transfer->copy.there);
    }
}

/* Write the sync record before the copy is published, so that a killed command
 * leaves one that fits. A new file in the cluster also inherits the old one's
 * records. */
static int record_ahead(struct worker *worker, struct transfer *transfer)
{
    const struct fs_entry *there = transfer->copy.there;
    bool is_export = transfer->record.is_export;
    uint64_t ino = is_export ? transfer->copy.from.ino : transfer->copy.out.ino;
    struct capstan_stat st;
    int rc;

    fill_record(transfer); /* reading has told an object's time */
    if (!is_export && (rc = capstan_inode_stat(worker->session, ino, &st)) != 0)
        return pass_fail_inside(worker, transfer->copy.to, rc);
    if (!is_export)
        transfer->record.token = st.token;
    if (!is_export && there != NULL && there->type == FS_FILE &&
        (rc = capstan_inherit_xattrs(worker->session, there->ino, ino)) != 0)
        return pass_fail_inside(worker, there->key, rc);
    return write_record(worker, transfer, ino);
}

/* Read the ACLs of an entry, or with ino 0 those of whatever has its key. */
static int read_acls(struct fs *repo, const struct fs_entry *entry,
                     struct acls *acls)
{
    char path[PATH_MAX];
    struct side_entry from = {{repo->session}, path, {.ino = entry->ino}};
    int rc = fs_path(repo, entry->key, path);

    from.stat.mode = entry->mode;
    from.stat.type = entry->type == FS_FILE ? CAPSTAN_FILE : CAPSTAN_DIRECTORY;
    if (rc == 0 && entry->ino == 0 && repo->session != NULL)
        rc = capstan_resolve(repo->session, path, 0, &from.stat.ino);
    if (rc == 0)
        rc = acls_read(&from, acls);
    return rc == 0 ? 0
                   : fs_fail(repo, rc, entry->key, "%s",
                             side_cause(&from.side, rc));
}

/*
 * Find the ACLs of an item's copy. One without any must not inherit the default
 * ACL that was copied with its directory, and one from an archive none at all.
 * @return 1: the copy gets exactly these; 0: it inherits; -1: see *failed_out.
 */
static int find_acls(struct worker *worker, const struct item *item,
                     struct acls *acls, struct fs **failed_out)
{
    const struct fs_entry *entry = &item->entry;
    struct fs *repo = entry->acls != NULL ? worker->to : worker->from;
    size_t parent = 2 * (item->parent + 1) + (entry->acls != NULL);
    char key[PATH_MAX];

    *failed_out = repo;
    if (repo->ops->is_flat || worker->to->ops->is_flat ||
        entry->type == FS_SYMLINK || (*entry->key == '\0' && entry->ino == 0))
        return 0;
    if (worker->acl_parent != parent) {
        tool_path(key, "%.*s.", (int)(basename(entry->key) - entry->key),
                  entry->key);
        if (read_acls(repo, &(struct fs_entry){.key = key}, acls) != 0)
            return -1;
        worker->acl_parent = parent;
        worker->has_default_acl = acls->of[ACL_KIND_DEFAULT].count > 0;
    }
    if (entry->acls != NULL || item->lacks_acl)
        acls_parse(item->lacks_acl ? "" : entry->acls, acls);
    else if (read_acls(repo, entry, acls) != 0)
        return -1;
    return worker->has_default_acl || acls_exist(acls);
}

/* As find_acls(), but print and count a failure. */
static int get_acls(struct worker *worker, const struct item *item,
                    struct acls *acls)
{
    struct fs *failed;
    int rc = find_acls(worker, item, acls, &failed);

    return rc < 0 ? sync_fail(worker->pass->sync, failed) : rc;
}

static int give_acls(struct worker *worker, const struct fs_entry *entry,
                     const struct acls *acls, const char *path)
{
    const struct side side = {worker->to->session};
    int rc = acls_give(acls, &side, path, entry);

    if (rc != 0)
        fs_fail(worker->to, rc, entry->key, "%s", side_cause(&side, rc));
    return rc == 0 ? 0 : sync_fail(worker->pass->sync, worker->to);
}

int transfer_make_directory(struct worker *worker, const struct item *item,
                            uint64_t names)
{
    struct fs_entry entry = item->entry;
    char path[PATH_MAX];
    struct acls acls;
    int is_exact = get_acls(worker, item, &acls);

    if (is_exact < 0)
        return -1;
    entry.size = names;
    entry.mode = is_exact ? acls_floor(&acls, entry.mode) : entry.mode;
    if (worker->to->ops->make(worker->to, &entry) != 0 ||
        fs_path(worker->to, entry.key, path) != 0)
        return sync_fail(worker->pass->sync, worker->to);
    return is_exact ? give_acls(worker, &entry, &acls, path) : 0;
}

void transfer_init(struct transfer *transfer, struct item *item)
{
    *transfer = (struct transfer){
        .copy = {.from = item->entry,
                 .to = item->entry.key,
                 .there = item->there != NULL ? &item->there->entry : NULL},
        .item = item};
}

static void begin(const struct pass *pass, struct transfer *transfer)
{
    const struct fs_entry *entry = &transfer->item->entry;

    await_tick(entry->mtime_ns);
    transfer->record = (struct sync_record){
        .is_export = pass->sync->options.is_from_cluster,
        .is_racy = *entry->text == '\0' && file_time_is_racy(entry->mtime_ns)};
}

void transfer_join_batch(struct worker *worker, struct transfer *transfer)
{
    const struct pass *pass = worker->pass;
    char path[PASS_PATH_MAX];
    struct acls acls;
    struct fs *failed;

    transfer->copy.is_alone =
        find_acls(worker, transfer->item, &acls, &failed) != 0;
    begin(pass, transfer);
    fill_record(transfer);
    pass_outside_path(pass, transfer->copy.to, path);
    record_encode(path, &transfer->record, &transfer->text);
    transfer->copy.xattr_name = transfer->text.name;
    transfer->copy.xattr_value = transfer->text.value;
}

int transfer_stage(struct worker *worker, struct transfer *transfer)
{
    struct sync *sync = worker->pass->sync;
    struct acls acls;
    int is_exact, rc;

    if (sync->import != NULL || transfer->copy.from.type != FS_FILE)
        return 0;
    if ((is_exact = get_acls(worker, transfer->item, &acls)) < 0)
        return -EIO;
    if (is_exact) /* it is private until it has them */
        transfer->copy.from.mode = 0600;
    begin(worker->pass, transfer);
    rc = copy_stage(&worker->copier, &transfer->copy);
    if (rc == 0) {
        const struct output *out = transfer->copy.out.state;

        rc = record_ahead(worker, transfer);
        if (rc == 0 && is_exact)
            rc = give_acls(worker, &transfer->item->entry, &acls,
                           out->temporary);
        return rc == 0 ? 0 : -EIO;
    }
    sync_fail(sync, worker->copier.failed);
    return worker->copier.failed == worker->from ? rc : -EIO;
}

/* Report each overwrite before the rename, so that a killed sync never
 * overwrites silently. */
void transfer_tell_loss(void *sync_p, const struct copy *copy)
{
    struct item *item = ((const struct transfer *)copy)->item;
    struct sync *sync = sync_p;

    if (item == NULL || item->loss == NULL)
        return;
    sync_tell(sync, sync->to, item->entry.key, "%s: %s",
              sync->options.is_dry ? "would be replaced" : "replaced",
              item->loss);
    item->loss = NULL;
}

/* Print and count a failure of the copier, if `rc` is one. @return 0 or -1. */
static int count_failure(struct worker *worker, struct item *item, int rc)
{
    if (rc == -EEXIST)
        compare_conflict(worker, item, "has changed meanwhile");
    else if (rc != 0)
        sync_fail(worker->pass->sync, worker->copier.failed);
    return rc == 0 ? 0 : -1;
}

int transfer_check(struct worker *worker, const struct transfer *transfer)
{
    return count_failure(worker, transfer->item,
                         copy_check(&worker->copier, &transfer->copy));
}

int transfer_withdraw(struct worker *worker, struct item *item)
{
    struct transfer old;

    transfer_init(&old, item);
    if (transfer_check(worker, &old) != 0 ||
        count_failure(worker, item, copy_remove(&worker->copier, &old.copy)) !=
            0)
        return -1;
    item->there = NULL;
    return 0;
}

/* After publishing: record an S3 ETag, so that the next sync need not ask for
 * the object; read the copy back with --verify; count it. */
int transfer_conclude(struct worker *worker, struct transfer *transfer)
{
    const struct copy *copy = &transfer->copy;
    struct sync *sync = worker->pass->sync;
    struct fs_entry back = copy->from;
    struct item *item = transfer->item;
    struct fs *to = worker->to;

    back.text = copy->out.etag;
    item->history.has_exported = true;
    item->history.exported = file_version_of(&back);
    if (*back.text != '\0') {
        transfer->record.outside = item->history.exported;
        transfer->record.has_replaced = false;
        if (write_record(worker, transfer, copy->from.ino) != 0)
            return -1;
    }
    back = (struct fs_entry){.key = back.key};
    if (sync->options.is_verifying &&
        (to->ops->stat(to, &back) != 0 ||
         fs_verify(to, &back, copy->from.size, copy->crc) != 0))
        return sync_fail(sync, to);
    sync_count(sync, SYNC_COPIED, &item->entry);
    return 0;
}

/* True if the destination has this version already, as when another sync of the
 * same source was quicker. */
static bool is_there_already(struct fs *to, const struct fs_entry *entry)
{
    struct fs_entry now = {.key = entry->key};

    return to->ops->stat(to, &now) == 0 && now.type == entry->type &&
           now.size == entry->size && now.mtime_ns == entry->mtime_ns;
}

static int import(struct worker *worker, const struct item *item)
{
    struct sync *sync = worker->pass->sync;
    struct acls acls;
    int is_exact = get_acls(worker, item, &acls);

    return is_exact < 0 ? -1
                        : sync->import->make(sync, worker->session, worker->to,
                                             item, is_exact ? &acls : NULL);
}

int transfer_commit(struct worker *worker, struct transfer *transfer)
{
    struct sync *sync = worker->pass->sync;
    struct copy *copy = &transfer->copy;
    struct item *item = transfer->item;
    int rc = 0;

    if (item->there == NULL) /* a marker that is withdrawn */
        copy->there = NULL;
    if (sync->options.is_dry)
        transfer_tell_loss(sync, copy);
    else if (sync->import != NULL)
        return import(worker, item);
    else if ((rc = copy_publish(&worker->copier, copy)) == 0 &&
             copy->from.type == FS_FILE)
        return transfer_conclude(worker, transfer);
    if (rc != 0 &&
        (rc != -EEXIST || !is_there_already(worker->to, &copy->from)))
        return count_failure(worker, item, rc);
    sync_count(sync, rc == 0 ? SYNC_COPIED : SYNC_UNCHANGED, &item->entry);
    return 0;
}
