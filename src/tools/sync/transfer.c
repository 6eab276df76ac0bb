/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One file's way. Each chunk is read, found to be of the listed version, and
 * only then written, so a copy never mixes two. All is done ahead but the step
 * that shows the copy: the rename, or on S3 the last chunk. That step fails if
 * the destination is no longer what it was found to be.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <capstan/inode.h>

#include "base/clock.h"
#include "tools/sync/pass.h"
#include "tools/trees/directory.h"

#define TICK_NS 20000000 /* file systems with fractions take them from a tick  \
                          */

struct staging {
    struct worker *worker;
    struct transfer *transfer;
};

/* A write in the tick of the file's time would not change that. */
static void await_tick(int64_t mtime_ns)
{
    int64_t now = (int64_t)clock_wall(clock_real());

    if (mtime_ns <= now && mtime_ns > now - TICK_NS)
        usleep((useconds_t)((mtime_ns + TICK_NS - now) / 1000));
}

static int write_chunk(void *ctx, uint64_t offset, const void *bytes,
                       size_t length)
{
    const struct staging *staging = ctx;
    struct transfer *transfer = staging->transfer;
    struct sync *sync = staging->worker->pass->sync;
    struct repo *to = staging->worker->to;

    if (sync->options.is_verifying)
        repo_sum_chunk(&transfer->crc, offset, bytes, length);
    if (to->ops->commit == NULL && offset + length == transfer->entry.size) {
        transfer->tail = bytes;
        transfer->tail_length = length;
    } else if (to->ops->write(to, &transfer->entry, offset, bytes, length) !=
               0) {
        return 1;
    }
    progress_add(&sync->progress, length);
    return 0;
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
    const struct item *there = transfer->item->there;
    struct record *record = &transfer->record;

    record->outside = file_version_of(&transfer->entry);
    record->inside = record->outside;
    record->inside.etag = 0;
    if (record->is_export && there != NULL) {
        record->has_replaced = true;
        record->replaced = file_version_of(&there->entry);
    }
}

/* Before the copy shows, so that a command that is killed leaves a record that
 * fits. A new file in the cluster also takes over the old one's. */
static int record_ahead(struct worker *worker, struct transfer *transfer)
{
    const struct item *there = transfer->item->there;
    const struct record *record = &transfer->record;
    uint64_t ino =
        record->is_export ? transfer->entry.ino : directory_written_ino(worker->to);
    int rc;

    fill_record(transfer); /* reading has told an object's time */
    if (!record->is_export && there != NULL && there->entry.type == REPO_FILE &&
        (rc = capstan_inherit_xattrs(worker->session, there->entry.ino, ino)) !=
            0)
        return pass_fail_inside(worker, there->entry.key, rc);
    return write_record(worker, transfer, ino);
}

void transfer_begin(const struct pass *pass, struct transfer *transfer)
{
    const struct repo_entry *entry = &transfer->item->entry;

    transfer->entry = *entry;
    if (entry->type != REPO_FILE)
        return;
    await_tick(entry->mtime_ns);
    transfer->record = (struct record){
        .is_export = pass->sync->options.is_from_cluster,
        .is_racy = *entry->text == '\0' && file_time_is_racy(entry->mtime_ns)};
    fill_record(transfer);
}

int transfer_stage(struct worker *worker, struct transfer *transfer)
{
    struct staging staging = {worker, transfer};
    struct sync *sync = worker->pass->sync;
    struct repo_entry *entry = &transfer->entry;
    int rc;

    if (sync->import != NULL)
        return 0;
    transfer_begin(worker->pass, transfer);
    if (entry->type != REPO_FILE)
        return 0;
    rc = repo_stream(worker->from, entry, write_chunk, &staging);
    if (rc == 0)
        return record_ahead(worker, transfer) == 0 ? 0 : -EIO;
    sync_fail(sync, rc < 0 ? worker->from : worker->to);
    return rc < 0 ? rc : -EIO;
}

int transfer_park(struct worker *worker, struct transfer *transfer)
{
    struct repo *fresh = NULL;

    if (transfer->entry.type != REPO_FILE || worker->pass->sync->import != NULL)
        return 0;
    if (transfer->tail != NULL) {
        if ((transfer->own_tail = malloc(transfer->tail_length + 1)) == NULL)
            goto err_memory;
        transfer->tail =
            memcpy(transfer->own_tail, transfer->tail, transfer->tail_length);
        if (transfer->tail_length == transfer->entry.size)
            return 0;
    }
    fresh = pass_reopen(worker->pass, worker->pass->sync->to, worker->session);
    if (fresh == NULL)
        goto err_memory;
    transfer->parked = worker->to;
    worker->to = fresh;
    return 0;

err_memory:
    repo_fail(worker->to, -ENOMEM, transfer->entry.key, "%s", strerror(ENOMEM));
    return sync_fail(worker->pass->sync, worker->to);
}

/* A parked file of the cluster is reached by the session of whoever has it. A
 * job that is dropped may have none: a later sync removes its file. */
static struct repo *destination_of(struct worker *worker, struct transfer *transfer)
{
    if (transfer->parked == NULL)
        return worker != NULL ? worker->to : NULL;
    if (!transfer->record.is_export)
        directory_adopt(transfer->parked, worker != NULL ? worker->session : NULL);
    return transfer->parked;
}

void transfer_end(struct worker *worker, struct transfer *transfer)
{
    struct repo *to = destination_of(worker, transfer);

    if (to != NULL)
        to->ops->abort(to);
    repo_close(transfer->parked);
    free(transfer->own_tail);
    transfer->parked = NULL;
    transfer->tail = transfer->own_tail = NULL;
}

/* @return 0, -EEXIST (it is another file by now), or as stat(). */
static int check_there(struct repo *to, const struct repo_entry *was)
{
    struct repo_entry now = {.key = was->key};
    int rc = to->ops->stat(to, &now);

    if (rc != 0)
        return rc == -ENOENT ? 0 : rc;
    if (to->ops->is_flat)
        return file_version_of(&now).etag == file_version_of(was).etag ||
                       *was->text == '\0'
                   ? 0
                   : -EEXIST;
    /* Not every file system keeps the numbers of inodes. */
    return now.type == was->type && now.size == was->size &&
                   now.mtime_ns == was->mtime_ns
               ? 0
               : -EEXIST;
}

/* Another sync of the same source may have been quicker. */
static int fail_there(struct worker *worker, struct transfer *transfer,
                      struct repo *to, int code)
{
    struct sync *sync = worker->pass->sync;
    struct repo_entry now = {.key = transfer->entry.key};

    if (code != -EEXIST)
        return sync_fail(sync, to);
    if (to->ops->stat(to, &now) != 0 || now.type != transfer->entry.type ||
        now.size != transfer->entry.size ||
        now.mtime_ns != transfer->entry.mtime_ns) {
        compare_conflict(worker, transfer->item, "has changed meanwhile");
        return -1;
    }
    sync_count(sync, SYNC_UNCHANGED, &transfer->entry);
    return 0;
}

void transfer_tell_loss(struct sync *sync, struct item *item)
{
    if (item->loss != NULL)
        sync_tell(sync, sync->to, item->entry.key, "%s: %s",
                  sync->options.is_dry ? "would be replaced" : "replaced",
                  item->loss);
    item->loss = NULL;
}

struct origin_victim transfer_victim(const struct pass *pass,
                                     const struct repo_entry *entry, char *path)
{
    const struct sync *sync = pass->sync;

    snprintf(path, PASS_PATH_MAX, "%s/%s", sync->to->top, entry->key);
    return (struct origin_victim){
        .path = path,
        .etag = sync->to->ops->is_flat ? entry->text : NULL,
        .is_in_cluster = !sync->options.is_from_cluster,
        .ino = entry->ino,
        .size = entry->size,
        .mtime_ns = entry->mtime_ns};
}

int transfer_hold(struct worker *worker, struct repo *to,
                  const struct item *there)
{
    struct origin_victim victim;
    char path[PASS_PATH_MAX];
    int rc;

    if (there == NULL || there->entry.type != REPO_FILE)
        return 0;
    victim = transfer_victim(worker->pass, &there->entry, path);
    rc = origins_hold(&worker->guard, &victim);
    return rc == 0 ? 0
                   : repo_fail(to, rc, there->entry.key, "%s", worker->guard.cause);
}

int transfer_check(struct worker *worker, struct item *item)
{
    struct sync *sync = worker->pass->sync;
    int rc = sync->options.is_overwriting || item->there == NULL
                 ? 0
                 : check_there(worker->to, &item->there->entry);

    if (rc == -EEXIST)
        compare_conflict(worker, item, "has changed meanwhile");
    else if (rc != 0)
        sync_fail(sync, worker->to);
    return rc == 0 ? 0 : -1;
}

int transfer_withdraw(struct worker *worker, struct item *item)
{
    struct sync *sync = worker->pass->sync;
    struct repo *to = worker->to;
    int rc;

    if (transfer_check(worker, item) != 0)
        return -1;
    if ((rc = transfer_hold(worker, to, item->there)) == 0) {
        transfer_tell_loss(sync, item);
        rc = to->ops->remove(to, &item->there->entry);
        origins_drop(&worker->guard);
    }
    if (rc != 0)
        return sync_fail(sync, to);
    item->there = NULL;
    return 0;
}

/* The loss is named first, so that no kill comes between. */
static int show(struct sync *sync, struct transfer *transfer, struct repo *to,
                const struct item *there)
{
    struct repo_entry *entry = &transfer->entry;
    int rc = 0;

    if (sync->options.is_overwriting)
        entry->if_match = NULL;
    else if (there == NULL)
        entry->if_match = "";
    else if (to->ops->is_flat && *there->entry.text != '\0')
        entry->if_match = there->entry.text;
    else
        rc = check_there(to, &there->entry);
    if (rc != 0)
        return rc;
    transfer_tell_loss(sync, transfer->item);
    if (entry->type == REPO_SYMLINK)
        return to->ops->make(to, entry);
    if (transfer->tail == NULL)
        return to->ops->commit(to, entry);
    return to->ops->write(to, entry, entry->size - transfer->tail_length,
                          transfer->tail, transfer->tail_length);
}

/* With its ETag in the record, the next sync need not ask for the object. */
int transfer_conclude(struct worker *worker, struct transfer *transfer,
                      struct repo *to)
{
    struct sync *sync = worker->pass->sync;
    struct repo_entry back = transfer->entry;
    struct item *item = transfer->item;

    back.text = to->ops->is_flat ? to->written : "";
    item->history.has_exported = true;
    item->history.exported = file_version_of(&back);
    if (*back.text != '\0') {
        transfer->record.outside = item->history.exported;
        transfer->record.has_replaced = false;
        if (write_record(worker, transfer, transfer->entry.ino) != 0)
            return -1;
    }
    back = (struct repo_entry){.key = back.key};
    if (sync->options.is_verifying &&
        (to->ops->stat(to, &back) != 0 ||
         repo_verify(to, &back, transfer->entry.size, transfer->crc) != 0))
        return sync_fail(sync, to);
    sync_count(sync, SYNC_COPIED, &item->entry);
    return 0;
}

int transfer_commit(struct worker *worker, struct transfer *transfer)
{
    struct repo *to = destination_of(worker, transfer);
    const struct item *there = transfer->item->there;
    struct sync *sync = worker->pass->sync;
    int rc;

    if (sync->options.is_dry) {
        transfer_tell_loss(sync, transfer->item);
    } else if (sync->import != NULL) {
        return sync->import->make(sync, worker->session, to, transfer->item);
    } else {
        if (transfer_hold(worker, to, there) != 0)
            return sync_fail(sync, to);
        rc = show(sync, transfer, to, there);
        origins_drop(&worker->guard);
        if (rc != 0)
            return fail_there(worker, transfer, to, rc);
        if (transfer->entry.type == REPO_FILE)
            return transfer_conclude(worker, transfer, to);
    }
    sync_count(sync, SYNC_COPIED, &transfer->item->entry);
    return 0;
}
