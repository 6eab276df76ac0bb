/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copies an export's changes to the repository, so that the last commit stays
 * whole. Workers stage the oldest files first.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <capstan/cache.h>

#include "base/mem.h"
#include "base/umask.h"
#include "repository/tier/origin.h"
#include "repository/watch/commit.h"
#include "repository/watch/hold.h"
#include "transfer/copy/held.h"

static struct export *export_of(const struct worker *worker)
{
    return (struct export *)worker->pass;
}

static struct fs_entry source_of(const struct item *item)
{
    return item->held != NULL ? item->held->source : item->entry;
}

/* True if a file has a soft seal, and its bytes lie in this repository. */
static bool has_origin(struct worker *worker, struct item *item,
                       struct capstan_tier_stat *st)
{
    item->has_origin =
        worker->pass->sync->evictor != NULL && item->entry.type == FS_FILE &&
        capstan_tier_stat(worker->session, item->entry.ino, st) == 0 &&
        st->is_soft && st->has_origin && st->size == item->entry.size;
    return item->has_origin &&
           strcmp(st->origin.repository, worker->pass->outside) == 0;
}

/* True if a file begins with the bytes of its committed version. The write mark of
 * the last cut tells that at once. */
static bool has_committed_bytes(struct worker *worker, struct item *item)
{
    const struct cut *last = export_of(worker)->last;
    const struct item *old = inventory_find(&last->tree, item->entry.key);
    const struct commit_entry *entry = item->committed;
    struct fs_entry head = source_of(item);
    struct capstan_tier_stat st;
    uint32_t crc = 0;

    if (has_origin(worker, item, &st))
        return st.size == entry->size &&
               (entry->has_crc && st.origin.has_crc
                    ? st.origin.crc == entry->crc
                    : strcmp(st.origin.key, entry->key) == 0);
    if (old != NULL && old->entry.size == entry->size &&
        old->entry.mtime_ns == entry->mtime_ns &&
        cut_has_only_grown(worker->session, last, item))
        return true;
    if (!entry->has_crc)
        return false;
    if (item->held != NULL && item->held->bytes != NULL)
        return fs_sum_chunk(&crc, 0, item->held->bytes, entry->size) == 0 &&
               crc == entry->crc;
    /* Of a longer file, the copy of the tail checks the head too. */
    head.is_opened_by_ino = head.size > entry->size;
    head.size = entry->size;
    return fs_stream(worker->from, &head, fs_sum_chunk, &crc) == 0 &&
           crc == entry->crc;
}

/* True if nothing else depends on the repository's file, so that it may grow. A
 * version that staging in has passed over may be damaged. */
static bool may_append(struct worker *worker, const struct item *item)
{
    char path[PASS_PATH_MAX];
    struct origin_victim victim =
        copy_victim(&worker->copier, &item->there->entry, path);
    struct stat st;

    return commit_was_seen(export_of(worker)->committer, item->committed) &&
           !worker->to->ops->is_flat && lstat(path, &st) == 0 &&
           st.st_nlink == 1 && st.st_uid == geteuid() &&
           (st.st_mode & S_IWUSR) &&
           origins_are_absent(&worker->copier.guard, &victim);
}

int commit_examine(struct worker *worker, void *job)
{
    struct item *item = job;
    const struct commit_entry *entry = item->committed;
    const struct fs_entry *now = &item->entry;
    const struct item *old;

    if (worker == NULL)
        return -1;
    old = inventory_find(&export_of(worker)->last->tree, now->key);
    if (now->type != FS_FILE || entry->type != FS_FILE) {
        item->state = commit_matches(entry, now) ? ITEM_DUE : ITEM_COPY;
    } else if (now->size != entry->size || now->mtime_ns != entry->mtime_ns) {
        item->state = ITEM_COPY;
        item->has_grown = now->size > entry->size &&
                          export_of(worker)->cut->kind != COMMIT_FOUND &&
                          (old == NULL || old->entry.ino == now->ino) &&
                          has_committed_bytes(worker, item);
        item->is_tail = item->has_grown && may_append(worker, item);
        item->known = item->is_tail ? entry->size : 0;
    } else if (old != NULL && !worker->pass->sync->options.is_verifying) {
        item->state = has_committed_bytes(worker, item)              ? ITEM_DONE
                      : entry->has_crc || old->entry.ino != now->ino ? ITEM_COPY
                                                                     : ITEM_DUE;
    }
    return 0;
}

/*
 * Staging.
 */

static int append(struct worker *worker, struct transfer *transfer)
{
    const struct item *item = transfer->item;
    struct output out = {.file = FILE_CLOSED};
    struct copier *copier = &worker->copier;
    struct copy *copy = &transfer->copy;
    char path[PATH_MAX];
    uint64_t size;
    int rc = copy_check(copier, copy);

    if (rc != 0 ||
        (rc = fs_path(copier->failed = worker->to, copy->to, path)) != 0)
        return rc;
    if ((out.file.fd = open(path, O_WRONLY | O_NOFOLLOW | O_CLOEXEC)) < 0 ||
        lseek(out.file.fd, (off_t)item->known, SEEK_SET) < 0)
        rc = fs_fail(worker->to, -errno, copy->to, "%m");
    copy->from = source_of(item);
    copy->out = (struct fs_output){.key = copy->to, .state = &out};
    copy->crc = item->committed->crc;
    copy->bytes = item->held != NULL ? item->held->bytes : NULL;
    if (rc == 0 && copy->bytes == NULL)
        rc = worker->from->ops->open(copier->failed = worker->from, &copy->from,
                                     &size);
    if (rc == 0 &&
        (rc = copy_range(copier, copy, item->known, item->entry.size)) == 0 &&
        ((rc = output_set_time(&out, item->entry.mtime_ns)) != 0 ||
         (rc = output_finish(&out, true)) != 0))
        fs_fail(copier->failed = worker->to, rc, copy->to, "%s", strerror(-rc));
    worker->from->ops->release(worker->from);
    file_close(&out.file);
    copy->out.state = NULL;
    copy->from = item->entry;
    return rc;
}

/* Save the object that a new one is going to replace. */
static int save_object(struct worker *worker, const struct item *item)
{
    const struct export *export = export_of(worker);
    char key[PATH_MAX];
    int rc;

    tool_path(key, COMMITS_REMOVED, export->listed + 1, item->entry.key);
    if (item->change->spares_old &&
        (rc = copy_within_s3(worker->copier.failed = worker->to,
                             &item->there->entry, key)) != 0)
        return rc;
    if (item->committed != NULL) {
        tool_path(key, COMMITS_KEPT, item->committed->id);
        if (commits_has_kept(&export->committer->commits, item->committed->id))
            return 0;
    } else if (item->there != NULL && item->change->entry.step == STEP_NEW) {
        tool_path(key, COMMITS_ASIDE, export->listed + 1, item->entry.key);
        sync_tell(worker->pass->sync, worker->to, item->entry.key,
                  "was written by somebody else, and is moved to %s", key);
    } else {
        return 0;
    }
    return copy_within_s3(worker->copier.failed = worker->to,
                          &item->there->entry, key);
}

static int publish(struct worker *worker, struct transfer *transfer)
{
    struct copy *copy = &transfer->copy;
    int rc;

    if (worker->to->ops->is_flat)
        return (rc = save_object(worker, transfer->item)) != 0
                   ? rc
                   : copy_publish(&worker->copier, copy);
    if ((rc = copy_fetch_dependents(&worker->copier, copy->there)) != 0)
        return rc;
    copy->there = NULL;
    if (copy->from.type == FS_SYMLINK)
        copy->from.key = copy->to;
    return copy_publish(&worker->copier, copy);
}

/* Stage a file that has an origin, as after a rename, within the repository.
 * @return 1: it must come from the cluster; -ENODATA: its bytes are nowhere. */
static int stage_from_origin(struct worker *worker, struct item *item)
{
    const struct fs_entry *now = &item->entry,
                          *there = item->there ? &item->there->entry : NULL;
    struct commit_entry *entry = &item->change->entry;
    struct capstan_tier_stat st = {.state = CAPSTAN_WRITABLE};
    struct fs *to = worker->to;
    struct fs_entry from, made;
    int rc = -ESTALE;

    /* Another worker may move the origin just now. */
    for (unsigned i = 0; i < 2 && rc == -ESTALE; i++)
        rc = has_origin(worker, item, &st)
                 ? origin_find(to, &st.origin, st.size, true, &from)
                 : 1;
    if (rc == -ESTALE && st.state == CAPSTAN_ABSENT) {
        fs_fail(to, rc, now->key,
                "is left out: its only copy was %s, which somebody has "
                "removed or changed",
                st.origin.key);
        sync_fail(worker->pass->sync, to);
        return -ENODATA;
    }
    if (rc != 0 || (!to->ops->is_flat &&
                    (!fs_time_fits(now->mtime_ns, from.mtime_ns) ||
                     ((now->mode ^ from.mode) & ~(now->mode & umask_read())))))
        return 1;
    from.text = st.origin.version;
    from.mtime_ns = to->ops->is_flat ? now->mtime_ns : from.mtime_ns;
    if ((to->ops->is_flat && save_object(worker, item) != 0) ||
        copy_fetch_dependents(&worker->copier, there) != 0 ||
        held_duplicate(to, &from, item->target, &made) != 0)
        return 1;
    entry->has_crc = st.origin.has_crc;
    entry->crc = st.origin.crc;
    entry->etag = fs_etag_hash(made.text);
    sync_count(worker->pass->sync, SYNC_COPIED,
               &(struct fs_entry){.key = now->key});
    return 0;
}

/* Note the ctime that the file's sync record has given it, so that the next look
 * does not take that for a change. */
static void note_recorded(struct worker *worker, struct item *item)
{
    struct capstan_file *file;
    struct capstan_stat st;
    uint64_t version;

    if (capstan_inode_open(worker->session, item->entry.ino, CAPSTAN_OPEN_READ,
                           &file, NULL) != 0)
        return;
    if (capstan_file_version(file, &version, &st) == 0 &&
        version == item->entry.version)
        item->recorded_ns = st.ctime_ns;
    capstan_file_close(&file);
}

static int stage_item(struct worker *worker, struct item *item)
{
    struct commit_entry *entry = &item->change->entry;
    struct sync *sync = worker->pass->sync;
    struct transfer transfer;
    int rc;

    hold_find_version(worker->session, item);
    transfer_init(&transfer, item);
    if (!item->is_tail) {
        if ((rc = transfer_stage(worker, &transfer)) == 0 &&
            (rc = publish(worker, &transfer)) != 0)
            sync_fail(sync, worker->copier.failed);
    } else if ((rc = append(worker, &transfer)) == 0) {
        rc = transfer_record(worker, &transfer) == 0 ? 0 : -EIO;
    } else if (rc != -ESTALE) {
        sync_fail(sync, worker->copier.failed);
    }
    entry->has_crc = entry->type == FS_FILE &&
                     (item->known == 0 || item->committed->has_crc);
    entry->crc = transfer.copy.crc;
    entry->etag = fs_etag_hash(transfer.copy.out.etag);
    if (rc == 0 && entry->type != FS_FILE)
        sync_count(sync, SYNC_COPIED, &item->entry);
    else if (rc == 0 &&
             (rc = transfer_conclude(worker, &transfer) == 0 ? 0 : -EIO) == 0)
        note_recorded(worker, item);
    copy_discard(&worker->copier, &transfer.copy);
    return rc;
}

/* A file that can never be copied must not stop all commits. */
static int stage_job(struct worker *worker, void *job)
{
    struct item *item = job;
    int rc, none = 0;

    if (worker == NULL || export_of(worker)->code != 0)
        return 0;
    if (worker->pass->sync->options.is_dry) {
        sync_count(worker->pass->sync, SYNC_COPIED, &item->entry);
        return 0;
    }
    if ((rc = stage_from_origin(worker, item)) > 0)
        rc = stage_item(worker, item);
    item->state = rc == 0 ? ITEM_DONE : ITEM_FAILED;
    item->is_spoiled = rc == -ESTALE;
    if (rc != 0 && rc != -ENAMETOOLONG && rc != -ENODATA &&
        (rc != -EACCES || worker->copier.failed != worker->from))
        atomic_compare_exchange_strong(&export_of(worker)->code, &none, rc);
    return rc == 0 ? 0 : -1;
}

/* Check that all is staged, and that no other export has taken it for dead. */
static int conclude(struct export *export, struct item *const *items,
                    size_t count)
{
    struct pass *pass = &export->pass;
    struct fs *to = pass->sync->to;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < count; i++) {
        struct fs_entry found = {.key = items[i]->target};

        if (items[i]->state == ITEM_COPY)
            return -ECANCELED;
        if (items[i]->state == ITEM_DONE && !to->ops->is_flat &&
            (rc = to->ops->stat(to, &found)) == 0 && found.type == FS_FILE &&
            found.size != items[i]->entry.size)
            rc = fs_fail(to, -EEXIST, found.key, "has changed meanwhile");
    }
    if (rc != 0)
        sync_fail(pass->sync, to);
    return rc;
}

void commit_stage_all(struct export *export)
{
    struct pass *pass = &export->pass;
    struct inventory *tree = pass->source;
    struct item **due = mem_calloc(tree->count + 1, sizeof(struct item *));
    size_t count = 0;

    if (due == NULL) {
        export->code = tool_fail_memory("sync");
        return;
    }
    for (size_t i = 0; export->code == 0 && i < tree->count; i++) {
        struct item *item = &tree->items[i];

        if (item->state != ITEM_COPY)
            continue;
        if (item->entry.type != FS_DIRECTORY) {
            due[count++] = item;
            progress_more(&pass->sync->progress,
                          item->change->entry.size - item->known);
        } else if (pass->sync->options.is_dry ||
                   transfer_make_directory(&pass->self, item, 0) == 0) {
            item->state = ITEM_DONE;
        } else {
            export->code =
                pass->sync->to->code != 0 ? pass->sync->to->code : -EIO;
        }
    }
    qsort(due, count, sizeof(struct item *), inventory_by_age);
    for (size_t i = 0; i < count; i++)
        pass_add(pass, stage_job, due[i]);
    pass_wait(pass);
    if (export->code == 0 && !pass->sync->options.is_dry)
        export->code = conclude(export, due, count);
    free(due);
}
