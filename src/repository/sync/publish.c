/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copies the files of a sync without commits:
 *
 *   1. Fill the new directories, which are hidden (hidden.c).
 *   2. Give those their names.
 *   3. Copy the other files, so that none refers to a directory that is yet to come.
 *
 * In each step the oldest files begin first. A file that fails holds back its new
 * directory, and nothing else.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/mem.h"
#include "transfer/fs/batch.h"
#include "repository/sync/pass.h"

static int copy_job(struct worker *worker, void *job)
{
    struct item *item = job;
    struct transfer transfer;

    item->state = ITEM_FAILED;
    if (worker == NULL)
        return -1;
    transfer_init(&transfer, item);
    if ((worker->pass->sync->options.is_dry ||
         transfer_stage(worker, &transfer) == 0) &&
        transfer_commit(worker, &transfer) == 0)
        item->state = ITEM_DONE;
    copy_discard(&worker->copier, &transfer.copy);
    return item->state == ITEM_FAILED ? -1 : 0;
}

/* An item's size for batching, or POOL_ALONE if it cannot be batched. */
static uint64_t weigh(const struct sync *sync, const void *job)
{
    const struct item *item = job;

    if (sync->from->ops->is_flat || sync->to->ops->is_flat ||
        sync->options.is_dry || item->held != NULL || sync->import != NULL ||
        item->entry.type != FS_FILE || item->is_crowded ||
        (item->there != NULL && item->there->entry.type != FS_FILE))
        return POOL_ALONE;
    if (!transfer_is_absent(sync, item))
        return item->entry.size;
    /* Only names are made, and a worker then looks each directory up once. */
    return item->committed != NULL && item->entry.ctime_ns <= sync->committed_ns
               ? 0
               : POOL_ALONE;
}

/* Count a file of a batch, or copy it by itself.
 * @param rc  as copy_batch_result(). */
static int end_batched(struct worker *worker, struct transfer *transfer, int rc)
{
    struct sync *sync = worker->pass->sync;

    if (rc == -EAGAIN)
        return copy_job(sync_is_stopped(sync) ? NULL : worker, transfer->item);
    rc = rc == 0 ? transfer_conclude(worker, transfer)
                 : sync_fail(sync, worker->copier.failed);
    transfer->item->state = rc == 0 ? ITEM_DONE : ITEM_FAILED;
    return rc;
}

static int copy_batch(struct worker *worker, void **jobs, size_t count)
{
    const struct sync *sync = worker->pass->sync;
    struct transfer *transfers =
        sync->options.is_on_demand && sync->committed_ns != 0
            ? NULL
            : mem_calloc(count, sizeof(*transfers));
    struct copier *copier = &worker->copier;
    struct copy *copies[BATCH_FILES] = {NULL};
    int rc = 0;

    for (size_t i = 0; transfers != NULL && i < count; i++) {
        transfer_init(&transfers[i], jobs[i]);
        transfer_join_batch(worker, &transfers[i]);
        copies[i] = &transfers[i].copy;
    }
    if (transfers != NULL && copy_batch_stage(copier, copies, count)) {
        copy_batch_publish(copier);
        for (size_t i = 0; i < count; i++)
            rc |= end_batched(worker, &transfers[i],
                              copy_batch_result(copier, i));
        copy_batch_end(copier);
    } else {
        for (size_t i = 0; i < count; i++)
            rc |= copy_job(worker, jobs[i]);
    }
    free(transfers);
    return rc;
}

/* Copy the items in hidden directories, or the others.
 * @param due  has room for all of the source's items. */
static void copy_items(struct pass *pass, struct item **due, bool are_hidden)
{
    static const struct pass_batching batching = {weigh, copy_batch};
    const struct inventory *source = pass->source;
    size_t count = 0;

    for (size_t i = 0; i < source->count; i++) {
        struct item *item = &source->items[i];

        if (item->state == ITEM_COPY &&
            (fs_hidden_above(pass->self.to, item->entry.key) != NULL) ==
                are_hidden)
            due[count++] = item;
    }
    qsort(due, count, sizeof(struct item *), inventory_by_age);
    pass->batching = &batching;
    for (size_t i = 0; i < count; i++)
        pass_add(pass, copy_job, due[i]);
    pass_wait(pass);
    pass->batching = NULL;
}

int publish_all(struct pass *pass)
{
    const struct inventory *source = pass->source;
    struct item **due = mem_calloc(source->count + 1, sizeof(struct item *));
    struct sync *sync = pass->sync;
    int rc = 0;

    if (due == NULL)
        return tool_fail_memory("sync");
    for (size_t i = 0; sync->import == NULL && i < source->count; i++)
        if (source->items[i].state == ITEM_COPY &&
            source->items[i].entry.type == FS_FILE)
            progress_more(&sync->progress, source->items[i].entry.size);
    copy_items(pass, due, true);
    if (sync->options.shares == 0 && !sync->options.is_dry &&
        !sync_is_stopped(sync))
        rc = hidden_reveal_all(pass);
    copy_items(pass, due, false);
    free(due);
    return rc;
}
