/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Adds the parts of a sync to the copy of a file (transfer/copy): its rights and record,
 * reports of overwrites and conflicts, --verify, and the counts.
 */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include <capstan/inode.h>

#include "base/clock.h"
#include "transfer/fs/batch.h"
#include "repository/sync/import.h"

#define TICK_NS 20000000 /* of file systems whose times have fractions */
#define LOG_AGE_NS INT64_C(600000000000)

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
    const struct item *item = transfer->item;

    record->outside = file_version_of(&transfer->copy.from);
    record->inside = record->outside;
    record->inside.etag = 0;
    record->token = transfer->copy.from.token;
    record->stamp = record->is_export ? 0 : file_stamp_of(&item->entry);
    record->has_crc = item->known == 0 || item->committed->has_crc;
    record->crc = transfer->copy.crc;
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

/*
 * Rights.
 */

static const char *stored_key(const struct item *item)
{
    return item->stored != NULL ? item->stored : item->entry.key;
}

/* The key under which the copy is made. */
static const char *target_key(const struct item *item)
{
    return item->target != NULL ? item->target : item->entry.key;
}

int transfer_read_rights(struct fs *repo, const struct item *item,
                         struct rights *rights)
{
    const struct fs_entry *entry = &item->entry;
    char path[PATH_MAX];
    struct side_entry from = {{repo->session}, path, {.ino = entry->ino}};
    int rc = 0;

    rights->uid = entry->uid;
    rights->gid = entry->gid;
    rights->mode = from.stat.mode = entry->mode | entry->dir_bits;
    from.stat.type = entry->type == FS_FILE ? CAPSTAN_FILE : CAPSTAN_DIRECTORY;
    if (entry->acls != NULL || item->lacks_acl)
        acls_parse(item->lacks_acl ? "" : entry->acls, &rights->acls);
    else if ((rc = fs_path(repo, stored_key(item), path)) == 0)
        rc = acls_read(&from, &rights->acls);
    return rc == 0 ? 0
                   : fs_fail(repo, rc, entry->key, "%s",
                             side_cause(&from.side, rc));
}

/* Look at an item's directory on one side. @return NULL: that side has failed. */
static const struct heritage *parent_of(struct worker *worker, struct fs *repo,
                                        const struct item *item)
{
    struct parent *parent = &worker->parents[repo == worker->to];
    bool is_top = *item->entry.key == '\0'; /* its copy is yet to be made */

    if ((is_top || parent->number != item->parent + 2) &&
        acls_find_heritage(
            repo, repo == worker->to ? target_key(item) : item->entry.key,
            &parent->heritage) != 0)
        return NULL;
    parent->number = is_top ? 0 : item->parent + 2;
    return &parent->heritage;
}

/* True if a new file of the caller's would not do for these rights. */
static bool differs(const struct fs_entry *entry, const struct rights *rights,
                    const struct heritage *there)
{
    return acls_would_widen(rights, there->gid) ||
           (entry->type == FS_DIRECTORY &&
            (entry->dir_bits != (there->is_set_gid ? S_ISGID : 0) ||
             (there->is_set_gid && there->gid != entry->gid)));
}

/*
 * Decide for a source without ACLs. It must not inherit what was copied with its
 * directory, but takes the default ACL or group that the destination has of its own.
 */
static int choose_plain_rights(struct worker *worker, const struct item *item,
                               struct rights *rights, struct fs **failed_out)
{
    const struct heritage *here, *there;

    if ((here = parent_of(worker, *failed_out = worker->from, item)) == NULL)
        return -1;
    if (here->has_default_acl)
        return 1;
    if ((there = parent_of(worker, *failed_out = worker->to, item)) == NULL)
        return -1;
    if (there->has_default_acl ||
        (there->is_set_gid && !(here->is_set_gid && here->gid == there->gid)))
        return 0;
    rights->mode &= ~there->umask;
    return differs(&item->entry, rights, there);
}

/*
 * Find the rights of an item's copy. An object of S3 has none, and takes those of
 * the file that it replaces. A file of an archive inherits nothing.
 * @return 1: the copy must be given these; 0: it is made as any new file;
 *         -1: see *failed_out.
 */
static int find_rights(struct worker *worker, const struct item *item,
                       struct sync_rights *found, struct fs **failed_out)
{
    const struct fs_entry *entry = &item->entry;
    const struct heritage *there;

    if (worker->to->ops->is_flat || entry->type == FS_SYMLINK ||
        (*entry->key == '\0' && entry->ino == 0))
        return 0;
    if (worker->from->ops->is_flat && entry->acls == NULL) {
        if (entry->type != FS_FILE || item->there == NULL ||
            item->there->entry.type != FS_FILE)
            return 0;
        found->flags = CAPSTAN_RIGHTS_OWNER;
        return transfer_read_rights(*failed_out = worker->to, item->there,
                                    &found->rights) == 0
                   ? 1
                   : -1;
    }
    found->flags = CAPSTAN_RIGHTS_FILLABLE;
    if (transfer_read_rights(*failed_out = worker->from, item,
                             &found->rights) != 0)
        return -1;
    if (acls_exist(&found->rights.acls))
        return 1;
    if (entry->acls == NULL)
        return choose_plain_rights(worker, item, &found->rights, failed_out);
    if ((there = parent_of(worker, *failed_out = worker->to, item)) == NULL)
        return -1;
    return there->has_default_acl || differs(entry, &found->rights, there);
}

/* As find_rights(), but print and count a failure. */
static int get_rights(struct worker *worker, const struct item *item,
                      struct sync_rights *found)
{
    struct fs *failed = NULL;
    int rc = find_rights(worker, item, found, &failed);

    return rc < 0 ? sync_fail(worker->pass->sync, failed) : rc;
}

static int give_rights(struct worker *worker, const char *key,
                       const struct sync_rights *found, const char *path)
{
    const struct side side = {worker->to->session};
    int rc = acls_give(&found->rights,
                       &(struct side_target){side.session, path, -1, 0, key},
                       found->flags);

    if (rc != 0)
        fs_fail(worker->to, rc, key, "%s", side_cause(&side, rc));
    return rc == 0 ? 0 : sync_fail(worker->pass->sync, worker->to);
}

int transfer_make_directory(struct worker *worker, const struct item *item,
                            uint64_t names)
{
    struct fs_entry entry = item->entry;
    struct sync_rights rights;
    char path[PATH_MAX];
    int is_exact = get_rights(worker, item, &rights);

    if (is_exact < 0)
        return -1;
    entry.key = target_key(item);
    entry.size = names;
    entry.mode = is_exact ? 0700 : entry.mode | (entry.dir_bits & S_ISVTX);
    if (worker->to->ops->make(worker->to, &entry) != 0 ||
        fs_path(worker->to, entry.key, path) != 0)
        return sync_fail(worker->pass->sync, worker->to);
    return is_exact ? give_rights(worker, entry.key, &rights, path) : 0;
}

/*
 * Files.
 */

void transfer_init(struct transfer *transfer, struct item *item)
{
    *transfer = (struct transfer){
        .copy = {.from = item->entry,
                 .to = target_key(item),
                 .there = item->there != NULL ? &item->there->entry : NULL},
        .item = item};
    transfer->copy.from.key = stored_key(item);
}

static void begin(const struct pass *pass, struct transfer *transfer)
{
    const struct fs_entry *entry = &transfer->item->entry;
    const struct commit_entry *committed = transfer->item->committed;

    await_tick(entry->mtime_ns);
    transfer->record = (struct sync_record){
        .is_export = pass->sync->options.is_from_cluster,
        .is_racy = *entry->text == '\0' && file_time_is_racy(entry->mtime_ns)};
    if (pass->sync->staging != NULL && committed != NULL && committed->has_crc)
        transfer->copy.wanted_crc = &committed->crc;
}

int transfer_record(struct worker *worker, struct transfer *transfer)
{
    begin(worker->pass, transfer);
    return record_ahead(worker, transfer);
}

void transfer_join_batch(struct worker *worker, struct transfer *transfer)
{
    const struct pass *pass = worker->pass;
    char path[PASS_PATH_MAX];
    struct sync_rights rights;
    struct fs *failed;

    transfer->copy.is_alone =
        find_rights(worker, transfer->item, &rights, &failed) != 0;
    begin(pass, transfer);
    fill_record(transfer);
    pass_outside_path(pass, transfer->copy.to, path);
    record_encode(path, &transfer->record, &transfer->text);
    transfer->copy.xattr_name = transfer->text.name;
    transfer->copy.xattr_value = transfer->text.value;
    transfer->copy.xattr_crc = transfer->text.crc;
}

/* Stage the version that is held, and of a checkpoint file the last commit. */
static int stage_export(struct worker *worker, struct transfer *transfer)
{
    const struct held *held = transfer->item->held;
    struct copy *copy = &transfer->copy;
    const struct fs_entry listed = copy->from;
    int rc;

    if (held != NULL) {
        copy->from = held->source;
        copy->from.mode = listed.mode;
        copy->commit = held->commit;
        copy->bytes = held->bytes;
    }
    if (copy->commit.end == 0 && copy->bytes == NULL &&
        listed.size > BATCH_FILE_MAX)
        copy->commit = fs_commit_find(worker->from, &copy->from, false);
    rc = copy_stage(&worker->copier, copy);
    copy->from = listed;
    return rc;
}

static bool is_growing(struct fs *repo, const struct fs_entry *listed)
{
    struct fs_entry now = {.key = listed->key};

    return !repo->ops->is_flat && repo->ops->stat(repo, &now) == 0 &&
           now.ino == listed->ino && now.size > listed->size;
}

/* A small young file of no commit may be a log that Slurm still writes. */
bool transfer_is_absent(const struct sync *sync, const struct item *item)
{
    const struct fs_entry *entry = &item->entry;

    return sync->options.is_on_demand && !sync->options.is_from_cluster &&
           sync->only == NULL && entry->type == FS_FILE && entry->size > 0 &&
           !entry->is_prefix && item->stored == NULL &&
           (entry->mode & (entry->uid == geteuid() ? S_IRUSR : S_IROTH)) &&
           (item->committed != NULL || entry->size > BATCH_FILE_MAX ||
            entry->mtime_ns < (int64_t)clock_wall(clock_real()) - LOG_AGE_NS);
}

/* In place of a copy, check a file that somebody has touched since the last export. Or
 * get an object's own time. */
static int stage_absent(struct worker *worker, struct transfer *transfer)
{
    struct fs_entry from = transfer->copy.from,
                    *listed = &transfer->item->entry;
    struct fs *repo = worker->copier.failed = worker->from;
    int rc = 0;

    if (transfer->copy.wanted_crc != NULL) {
        transfer->copy.crc = *transfer->copy.wanted_crc;
        if (from.ctime_ns > worker->pass->sync->committed_ns)
            rc = fs_verify(repo, &from, from.size, transfer->copy.crc);
    } else if (repo->ops->is_flat && transfer->item->committed == NULL &&
               (rc = repo->ops->stat(repo, &from)) == 0) {
        transfer->copy.from.mtime_ns = listed->mtime_ns = from.mtime_ns;
    }
    return rc;
}

int transfer_stage(struct worker *worker, struct transfer *transfer)
{
    struct sync *sync = worker->pass->sync;
    bool is_absent = transfer_is_absent(sync, transfer->item);
    struct sync_rights rights;
    int is_exact, rc;

    if (sync->import != NULL || transfer->copy.from.type != FS_FILE)
        return 0;
    if ((is_exact = get_rights(worker, transfer->item, &rights)) < 0)
        return -EIO;
    if (is_exact) /* it is private until it has them */
        transfer->copy.from.mode = 0600;
    begin(worker->pass, transfer);
    rc = transfer->record.is_export ? stage_export(worker, transfer)
         : is_absent ? stage_absent(worker, transfer)
                     : copy_stage(&worker->copier, &transfer->copy);
    if (rc == 0 && is_absent)
        return 0;
    if (rc == 0) {
        const struct output *out = transfer->copy.out.state;

        rc = record_ahead(worker, transfer);
        if (rc == 0 && is_exact)
            rc =
                give_rights(worker, transfer->copy.to, &rights, out->temporary);
        return rc == 0 ? 0 : -EIO;
    }
    /* A job that brings its results back may have its own log among them. */
    if (rc == -ESTALE && !transfer->record.is_export &&
        sync->options.may_miss &&
        is_growing(worker->from, &transfer->item->entry)) {
        sync_tell(sync, worker->from, transfer->copy.to,
                  "skipped: a log that is being written");
        sync_count(sync, SYNC_SKIPPED, &transfer->item->entry);
        transfer->item->state = ITEM_LEFT;
        return rc;
    }
    if (rc == -EBADMSG && transfer->copy.wanted_crc != NULL) {
        fs_fail(worker->from, rc, transfer->copy.from.key, STAGE_IN_DAMAGED);
        pthread_mutex_lock(&sync->lock);
        sync->has_damage = true;
        pthread_mutex_unlock(&sync->lock);
    }
    /* Another cut follows one that is spoiled. */
    if (rc != -ESTALE || transfer->item->change == NULL)
        sync_fail(sync, worker->copier.failed);
    return worker->copier.failed == worker->from || rc == -ENOSPC ||
                   rc == -EDQUOT || rc == -ENAMETOOLONG
               ? rc
               : -EIO;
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
    if (*back.text != '\0') {
        transfer->record.outside = file_version_of(&back);
        transfer->record.has_replaced = false;
        if (write_record(worker, transfer, copy->from.ino) != 0)
            return -1;
    }
    back = (struct fs_entry){.key = copy->to};
    if (sync->options.is_verifying &&
        (item->known == 0 || item->committed->has_crc) &&
        (to->ops->stat(to, &back) != 0 ||
         fs_verify(to, &back, copy->from.size, copy->crc) != 0))
        return sync_fail(sync, to);
    back = item->entry;
    back.size -= item->known;
    if (copy->commit.end != 0 && !to->ops->is_flat)
        back.size = CHECKPOINT_BEGIN + copy->commit.end - copy->commit.begin;
    sync_count(sync, SYNC_COPIED, &back);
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

static int import(struct worker *worker, struct transfer *transfer)
{
    struct sync *sync = worker->pass->sync;
    struct sync_rights rights;
    int is_exact = get_rights(worker, transfer->item, &rights);
    const struct sync_rights *given = is_exact ? &rights : NULL;
    uint64_t ino;

    if (is_exact < 0 || sync->import != NULL)
        return is_exact < 0
                   ? -1
                   : sync->import->make(sync, worker->session, worker->to,
                                        transfer->item, given);
    if (import_output(worker, transfer->item, given, &ino) != 0)
        return -1;
    fill_record(transfer);
    transfer->record.token = CAPSTAN_TOKEN_SEALED;
    transfer->record.has_crc = transfer->copy.wanted_crc != NULL;
    return ino != 0 ? write_record(worker, transfer, ino) : 0;
}

int transfer_commit(struct worker *worker, struct transfer *transfer)
{
    struct sync *sync = worker->pass->sync;
    struct copy *copy = &transfer->copy;
    struct item *item = transfer->item;
    int rc = 0;

    if (sync->options.is_dry)
        transfer_tell_loss(sync, copy);
    else if (sync->import != NULL || transfer_is_absent(sync, item))
        return import(worker, transfer);
    else if ((rc = copy_publish(&worker->copier, copy)) == 0 &&
             copy->from.type == FS_FILE)
        return transfer_conclude(worker, transfer);
    if (rc != 0 && rc != -EEXIST)
        return sync_fail(sync, worker->copier.failed);
    if (rc != 0 && !is_there_already(worker->to, &copy->from)) {
        compare_conflict(worker, item, "has changed meanwhile");
        return -1;
    }
    sync_count(sync, rc == 0 ? SYNC_COPIED : SYNC_UNCHANGED, &item->entry);
    return 0;
}
