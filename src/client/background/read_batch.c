/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A batch is a gather without single reads (client/io/gather.h). Whatever the
 * gather would read singly goes back to the caller: a hole, the end of a file, an
 * absent file, damage.
 *
 * Possible failure modes are: no memory (the reads become requests); a silent
 * target (each read fails with its own file and offset).
 */
#include "client/background/read_batch.h"

#include "client/io/gather.h"
#include "client/io/open_file.h"

#include <stdio.h>
#include <stdlib.h>
#include <utlist.h>

#define READS_MAX 64u
#define READ_BYTES_MAX (32u << 10) /* a longer read gains nothing */
#define BATCH_BYTES_MAX IO_BOUNCE_BYTES
#define RECENT_NS (4 * NS_PER_MS)

struct read_batch {
    struct read_batch *next;
    struct capstan_gather *gather; /* NULL until it is sent */
    unsigned target;
    unsigned count;
    uint64_t bytes;
    uint64_t sent_ns;
    struct capstan_transfer *transfers[READS_MAX];
    struct capstan_piece pieces[READS_MAX];
};

bool read_is_small(const struct capstan_transfer *transfer)
{
    const struct capstan_run *run = transfer->runs;
    const struct inode *inode = &transfer->file->inode;
    uint64_t end = inode_is_frozen(inode) ? inode->size : INT64_MAX;

    return !transfer->is_write && transfer->nruns == 1 && run->count == 1 &&
           run->length > 0 && run->length <= READ_BYTES_MAX &&
           run->offset < end && run->length <= end - run->offset &&
           run->offset % inode->layout.stripe_size + run->length <=
               inode->layout.stripe_size &&
           inode->state != INODE_ABSENT &&
           (transfer->file->flags & CAPSTAN_OPEN_READ) != 0;
}

bool read_batches_add(struct read_batches *batches,
                      struct capstan_transfer *transfer)
{
    const struct capstan_run *run = transfer->runs;
    struct read_batch *batch;
    unsigned target;

    if (!read_is_small(transfer))
        return false;
    target = capstan_file_target(transfer->file, run->offset);
    LL_FOREACH (batches->open, batch) /* a request counts for one caller */
        if (batch->target == target &&
            batch->pieces->file->caller.user == transfer->file->caller.user &&
            batch->pieces->file->caller.job == transfer->file->caller.job)
            break;
    if (batch == NULL || batch->count == READS_MAX ||
        batch->bytes + run->length > BATCH_BYTES_MAX) {
        batch = malloc(sizeof(*batch));
        if (batch == NULL)
            return false;
        batch->gather = NULL;
        batch->target = target;
        batch->count = 0;
        batch->bytes = 0;
        LL_PREPEND(batches->open, batch);
    }
    batch->transfers[batch->count] = transfer;
    batch->pieces[batch->count++] = (struct capstan_piece){
        transfer->file, run->offset, run->length, run->memory, 0};
    batch->bytes += run->length;
    return true;
}

static uint64_t now_of(const struct read_batch *batch)
{
    return clock_now(batch->pieces->file->session->clock);
}

unsigned read_batches_count_recent(const struct read_batches *batches)
{
    const struct read_batch *batch = batches->sent; /* the newest first */
    uint64_t now = batch != NULL ? now_of(batch) : 0;
    unsigned count = 0;

    for (; batch != NULL && now < batch->sent_ns + RECENT_NS;
         batch = batch->next)
        count += batch->count;
    return count;
}

static void hand_back(struct read_batch *batch, read_batch_fn *leave)
{
    cli_gather_stop(&batch->gather);
    for (unsigned i = 0; i < batch->count; i++)
        leave(batch->transfers[i], -EAGAIN, "");
    free(batch);
}

void read_batches_send(struct read_batches *batches, unsigned least,
                       read_batch_fn *leave)
{
    struct read_batch *oldest = NULL, *batch, *next;

    LL_FOREACH_SAFE (batches->open, batch, next)
        LL_PREPEND(oldest, batch);
    batches->open = NULL;
    LL_FOREACH_SAFE (oldest, batch, next) {
        batch->sent_ns = now_of(batch);
        if (batch->count >= least &&
            cli_gather_attempt(batch->pieces, batch->count, NULL,
                               &batch->gather) == 0)
            LL_PREPEND(batches->sent, batch);
        else
            hand_back(batch, leave);
    }
}

static void fail_silent(const struct read_batch *batch, unsigned i,
                        read_batch_fn *leave)
{
    const struct capstan_gather *gather = batch->gather;
    char target[CLI_TARGET_TEXT_MAX], text[2 * CAPSTAN_ERROR_TEXT_MAX];

    snprintf(text, sizeof(text), "read %s: offset %llu on %s: %s: %s",
             batch->pieces[i].file->path,
             (unsigned long long)batch->pieces[i].offset,
             cli_target_text(gather->session, (uint16_t)batch->target, target),
             err_text(gather->rc), gather->messages->call.text);
    leave(batch->transfers[i], gather->rc, text);
}

static void end(struct read_batch *batch, read_batch_fn *leave)
{
    for (unsigned i = 0; i < batch->count; i++)
        if (batch->gather->rc != 0)
            fail_silent(batch, i, leave);
        else
            leave(batch->transfers[i],
                  batch->gather->is_single[i] ? -EAGAIN : 0, "");
    cli_gather_stop(&batch->gather);
    free(batch);
}

int read_batches_end(struct read_batches *batches, read_batch_fn *leave)
{
    struct read_batch **at = &batches->sent, *batch;
    int nended = 0;

    while ((batch = *at) != NULL) {
        if (!batch->gather->is_done) {
            at = &batch->next;
            continue;
        }
        *at = batch->next;
        end(batch, leave);
        nended++;
    }
    return nended;
}

void read_batches_abandon(struct read_batches *batches, read_batch_fn *leave)
{
    struct read_batch *batch, *next;

    LL_FOREACH_SAFE (batches->sent, batch, next)
        hand_back(batch, leave);
    batches->sent = NULL;
}
