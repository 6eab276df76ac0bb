/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The steps of transfer.c for many small files at once, between a directory and
 * the cluster:
 *
 *   1. Read each source, and see that it is the listed version.
 *   2. Stage the copies, durably. The cluster's files get their records.
 *   3. For those whose turn has come: see that the destination is as it was
 *      listed, and rename.
 *
 * A file that fails at any step is copied by itself, which names the cause.
 */
#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "tools/sync/pass.h"
#include "tools/trees/batch.h"

struct transfer_batch {
    struct batch from, to;
    struct transfer transfers[BATCH_FILES];
    struct record_text records[BATCH_FILES];
    int codes[BATCH_FILES]; /* the files' in `to`, while some wait */
    char bytes[BATCH_BYTES];
};

/* --watch publishes one file after the other. */
uint64_t transfer_batch_weigh(const struct pass *pass, const struct item *item)
{
    const struct sync *sync = pass->sync;

    if (sync->from->ops->is_flat || sync->to->ops->is_flat ||
        sync->options.is_dry || sync->options.is_watching || sync->import ||
        item->entry.type != REPO_FILE || item->is_crowded ||
        (item->there != NULL && item->there->entry.type != REPO_FILE))
        return CREW_ALONE;
    return item->entry.size;
}

static bool is_as_listed(const struct capstan_stat *now,
                         const struct repo_entry *listed)
{
    return now->type == CAPSTAN_FILE && !now->is_partial &&
           now->size == listed->size && now->mtime_ns == listed->mtime_ns;
}

static struct capstan_batch_file *add(struct batch *batch, struct repo *repo,
                                      const char *key)
{
    char path[PATH_MAX];
    int rc = repo_path(repo, key, path);
    struct capstan_batch_file *file = batch_add(batch, path);

    if (rc != 0)
        file->rc = rc;
    return file;
}

/* A directory's read() follows no symbolic link that has come since the listing,
 * and checks the version itself. */
static void read_all(struct worker *worker, size_t count)
{
    struct transfer_batch *all = worker->batch;
    bool is_export = all->from.side.session != NULL;
    char *bytes = all->bytes;

    for (size_t i = 0; i < count; i++) {
        struct repo_entry *entry = &all->transfers[i].entry;
        struct capstan_batch_file *file = add(&all->from, worker->from, entry->key);

        file->bytes = bytes;
        file->length = (size_t)entry->size;
        bytes += file->length;
        if (file->rc == 0 && !is_export)
            file->rc = worker->from->ops->read(worker->from, entry, 0, file->bytes,
                                               file->length);
    }
    if (is_export)
        batch_read(&all->from);
    for (size_t i = 0; is_export && i < count; i++) {
        const struct repo_entry *entry = &all->transfers[i].entry;
        struct capstan_batch_file *file = &all->from.files[i];

        if (file->rc == 0 &&
            (file->stat.ino != entry->ino || !is_as_listed(&file->stat, entry)))
            file->rc = -ESTALE;
    }
}

static void set_record(struct worker *worker, size_t index,
                       struct capstan_batch_file *inside)
{
    const struct transfer *transfer = &worker->batch->transfers[index];
    struct record_text *text = &worker->batch->records[index];
    char path[PASS_PATH_MAX];

    pass_outside_path(worker->pass, transfer->entry.key, path);
    record_encode(path, &transfer->record, text);
    inside->xattr_name = text->name;
    inside->xattr_value = text->value;
    inside->xattr_length = strlen(text->value);
}

static bool has_dependents(struct worker *worker, const struct item *there)
{
    char path[PASS_PATH_MAX];
    const struct origin_victim victim =
        transfer_victim(worker->pass, &there->entry, path);

    return !origins_are_absent(&worker->guard, &victim);
}

static void describe(struct worker *worker, size_t index)
{
    struct transfer_batch *all = worker->batch;
    struct transfer *transfer = &all->transfers[index];
    const struct repo_entry *entry = &transfer->entry;
    const struct item *there = transfer->item->there;
    struct capstan_batch_file *from = &all->from.files[index];
    struct capstan_batch_file *to = add(&all->to, worker->to, entry->key);

    if (from->rc != 0 || (there != NULL && has_dependents(worker, there)))
        to->rc = -EAGAIN;
    to->stat.ino = there != NULL ? there->entry.ino : 0;
    to->bytes = from->bytes;
    to->length = from->length;
    to->layout.mode = entry->mode != 0 ? entry->mode : CAPSTAN_MODE_EXACT;
    to->change = (struct capstan_change){.valid = CAPSTAN_SET_MTIME,
                                         .mtime_ns = entry->mtime_ns};
    set_record(worker, index, transfer->record.is_export ? from : to);
    if (to->rc == 0 && worker->pass->sync->options.is_verifying)
        repo_sum_chunk(&transfer->crc, 0, from->bytes, from->length);
}

/* Only a copy that is staged gets a record. */
static void record_exports(struct transfer_batch *all)
{
    for (size_t i = 0; i < all->to.count; i++)
        if (all->from.files[i].rc == 0 && all->to.files[i].rc != 0)
            all->from.files[i].rc = -EAGAIN;
    batch_call(&all->from, capstan_batch_xattr_set);
    for (size_t i = 0; i < all->to.count; i++)
        if (all->from.files[i].rc != 0)
            all->to.files[i].rc = -EAGAIN;
}

bool transfer_batch_stage(struct worker *worker, struct item *const *items,
                          size_t count)
{
    bool is_export = worker->pass->sync->options.is_from_cluster;
    struct transfer_batch *all;

    if (worker->batch == NULL)
        worker->batch = mem_calloc(1, sizeof(*worker->batch));
    if ((all = worker->batch) == NULL)
        return false;
    batch_begin(&all->from, &(struct side){is_export ? worker->session : NULL});
    batch_begin(&all->to, &(struct side){is_export ? NULL : worker->session});
    for (size_t i = 0; i < count; i++) {
        all->transfers[i] = (struct transfer){.item = items[i]};
        transfer_begin(worker->pass, &all->transfers[i]);
    }
    read_all(worker, count);
    for (size_t i = 0; i < count; i++)
        describe(worker, i);
    batch_stage(&all->to);
    if (is_export)
        record_exports(all);
    for (size_t i = 0; i < count; i++)
        all->codes[i] = all->to.files[i].rc;
    return true;
}

/* Leave the others out of the next call. */
static void select_files(struct transfer_batch *all, const bool *is_due,
                         bool only_replacing)
{
    for (size_t i = 0; i < all->to.count; i++) {
        bool is_left = !is_due[i] ||
                       (only_replacing && all->transfers[i].item->there == NULL);

        all->to.files[i].rc = is_left ? BATCH_WAITING : all->codes[i];
    }
}

static void keep_codes(struct transfer_batch *all)
{
    for (size_t i = 0; i < all->to.count; i++) {
        if (all->to.files[i].rc != BATCH_WAITING)
            all->codes[i] = all->to.files[i].rc;
        all->to.files[i].rc = all->codes[i];
    }
}

/* The loss is named first, so that no kill comes between. */
void transfer_batch_publish(struct worker *worker, const bool *is_due)
{
    struct transfer_batch *all = worker->batch;

    select_files(all, is_due, true);
    batch_lookup(&all->to);
    for (size_t i = 0; i < all->to.count; i++) {
        struct capstan_batch_file *file = &all->to.files[i];
        struct item *item = all->transfers[i].item;

        if (file->rc == 0 && !is_as_listed(&file->stat, &item->there->entry))
            file->rc = -EAGAIN;
        if (file->rc == 0)
            transfer_tell_loss(worker->pass->sync, item);
    }
    keep_codes(all);
    select_files(all, is_due, false);
    batch_publish(&all->to);
    keep_codes(all);
}

static int fail_late(struct worker *worker, struct repo *repo,
                     const struct batch *batch, size_t index)
{
    repo_fail(repo, -ETIMEDOUT, worker->batch->transfers[index].entry.key, "%s",
              batch->timeout);
    return sync_fail(worker->pass->sync, repo);
}

int transfer_batch_conclude(struct worker *worker, size_t index)
{
    struct transfer_batch *all = worker->batch;
    struct transfer *transfer = &all->transfers[index];

    if (batch_is_unsynced(&all->to, index)) {
        repo_fail(worker->to, all->codes[index], transfer->entry.key, "%s",
                  strerror(-all->codes[index]));
        return sync_fail(worker->pass->sync, worker->to);
    }
    batch_discard(&all->to, index);
    if (batch_has_timed_out(&all->from, index))
        return fail_late(worker, worker->from, &all->from, index);
    if (batch_has_timed_out(&all->to, index))
        return fail_late(worker, worker->to, &all->to, index);
    if (all->codes[index] != 0)
        return -EAGAIN;
    progress_add(&worker->pass->sync->progress, transfer->entry.size);
    return transfer_conclude(worker, transfer, worker->to);
}

void transfer_batch_end(struct worker *worker)
{
    batch_end(&worker->batch->from);
    batch_end(&worker->batch->to);
}
