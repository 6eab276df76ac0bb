/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Batches of fetches (capstan/tier.h): the steps of tier/fetch.c, in its order.
 *
 * The happy path has a round for each of: FETCH_CLAIM and OBJ_STATE, which
 * begin the fetches; and OBJ_SYNC, OBJ_STATE and FETCH_STEP, which end them. A
 * file enters a round only if it has passed the one before.
 *
 * Only prefetches go in batches, so no reader waits for a batch to fill, or for
 * another file. A batch takes what is queued, and ends after 0.2 s. Files that
 * are read one by one, or come from a slow repository, pay their own syncs. A
 * read that blocks in the kernel holds the rest of its batch until their leases
 * end.
 *
 * Possible failure modes are those of a single fetch, for each file by itself;
 * but a target that does not answer is told nothing, and its leases run out.
 */
#include "client/batch/round.h"

#include "base/err.h"
#include "client/io/open_file.h"
#include "client/io/unsynced.h"
#include "client/tier/fetch.h"

#include <stdio.h>

struct fetches {
    struct batch batch; /* first */
    struct capstan_batch_fetch *entries;
    struct capstan_batch_file files[CAPSTAN_FETCH_BATCH_MAX]; /* their codes */
    uint16_t home;       /* to claim from */
    uint64_t size_bytes; /* likewise */
};

static struct capstan_batch_fetch *entry_of(struct batch *batch,
                                            const struct batch_slot *slot)
{
    struct fetches *all = (struct fetches *)batch;

    return &all->entries[slot->file - all->files];
}

static bool is_plain(const struct capstan_fetch *fetch, uint64_t size_bytes)
{
    return !fetch->info.is_awaited && !fetch->is_shared &&
           fetch->info.size <= size_bytes &&
           layout_columns(&fetch->inode.layout) == 1;
}

static void note_error(struct capstan_batch_fetch *entry, const char *text)
{
    snprintf(entry->error, sizeof(entry->error), "%.*s",
             (int)sizeof(entry->error) - 1, text);
}

/* Copy the session's error text to the slot's entry. @return rc. */
static int keep_text(struct batch *batch, struct batch_slot *slot, int rc)
{
    note_error(entry_of(batch, slot), batch->session->error);
    return rc;
}

static int give_up(struct batch *batch, struct batch_slot *slot, int rc)
{
    if (rc != -ETIMEDOUT)
        cli_fetch_fail(entry_of(batch, slot)->fetch, rc);
    return keep_text(batch, slot, rc);
}

static int end_column(struct batch *batch, struct batch_slot *slot, int rc)
{
    if (rc == 0)
        return 0;
    return give_up(batch, slot,
                   cli_call_fail(batch->session, &slot->call, "fetch"));
}

static int ask_mark(const struct capstan_fetch *fetch, struct batch_slot *slot,
                    enum proto_mark mark)
{
    const struct inode *inode = &fetch->inode;

    slot->call = (struct cli_call){
        .target = inode->layout.targets[0],
        .opcode = PROTO_OP_obj_state,
        .req.obj_state = {inode->ino, (uint8_t)mark, inode->turn, inode->size}};
    return 0;
}

/*
 * The rounds that begin fetches. A slot is due if its file stays in the batch.
 */

static int begin_claim(struct batch *batch, struct batch_slot *slot)
{
    const struct fetches *all = (struct fetches *)batch;
    struct capstan_fetch *fetch = entry_of(batch, slot)->fetch;

    if (fetch == NULL)
        return -ENOMEM;
    fetch->joins = all->entries[-1].fetch->joins;
    slot->call = cli_fetch_claim_call(fetch, all->home, all->size_bytes);
    return 0;
}

static int end_claim(struct batch *batch, struct batch_slot *slot, int rc)
{
    struct capstan_fetch *fetch = entry_of(batch, slot)->fetch;

    slot->is_due =
        rc == 0 && is_plain(fetch, ((struct fetches *)batch)->size_bytes);
    if (slot->is_due && (rc = cli_fetch_open(fetch)) != 0)
        return give_up(batch, slot, rc);
    return rc;
}

/*
 * Mark a due file's column for the fetch, or put any other file back at once: a
 * claim cannot refuse a file for which a reader waits.
 */
static int begin_absent(struct batch *batch, struct batch_slot *slot)
{
    struct capstan_fetch *fetch = entry_of(batch, slot)->fetch;

    if (slot->is_due)
        return ask_mark(fetch, slot, PROTO_MARK_BEGIN_FETCH);
    slot->call = cli_fetch_last_call(fetch, PROTO_FETCH_PUT_BACK, "");
    return 0;
}

static int end_absent(struct batch *batch, struct batch_slot *slot, int rc)
{
    return slot->is_due ? end_column(batch, slot, rc) : -EAGAIN;
}

size_t capstan_fetch_claim_batch(struct capstan_batch_fetch *batch,
                                 size_t count, uint64_t size_bytes)
{
    const struct capstan_fetch *first = batch[0].fetch;
    struct fetches all = {.entries = batch + 1,
                          .home = cli_home(first->session, first->inode.ino),
                          .size_bytes = size_bytes};
    size_t more =
        (count < CAPSTAN_FETCH_BATCH_MAX ? count : CAPSTAN_FETCH_BATCH_MAX) - 1;
    size_t claimed = 1;

    if (count < 2 || !is_plain(first, size_bytes))
        return 1;
    for (size_t i = 0; i < more; i++)
        all.entries[i].fetch =
            cli_fetch_create(first->session, first->repository);
    batch_init(&all.batch, first->session, all.files, more);
    batch_round(&all.batch, begin_claim, end_claim);
    batch_round(&all.batch, begin_absent, end_absent);
    batch_fini(&all.batch);
    for (size_t i = 0; i < more; i++) {
        struct capstan_fetch *fetch = all.entries[i].fetch;

        all.entries[i].fetch = NULL;
        if (all.files[i].rc == 0)
            batch[claimed++] = (struct capstan_batch_fetch){
                .fetch = fetch, .info = fetch->info};
        else if (fetch != NULL)
            cli_fetch_destroy(fetch);
    }
    return claimed;
}

/* The rounds that end fetches. A slot is due if its file was written to. */

static int begin_sync(struct batch *batch, struct batch_slot *slot)
{
    struct capstan_fetch *fetch = entry_of(batch, slot)->fetch;
    int rc;

    slot->is_due = fetch->has_bytes;
    if (!slot->is_due) {
        slot->call = cli_fetch_last_call(fetch, PROTO_FETCH_PUT_BACK, "");
        return 0;
    }
    if ((rc = cli_fetch_check(fetch)) != 0)
        return give_up(batch, slot, rc);
    slot->call = (struct cli_call){.target = fetch->inode.layout.targets[0],
                                   .opcode = PROTO_OP_obj_sync,
                                   .req.obj_sync.ino = fetch->inode.ino};
    return 0;
}

static int end_step(struct batch *batch, struct batch_slot *slot, int rc)
{
    if (rc == 0)
        return 0;
    return keep_text(
        batch, slot,
        cli_call_fail(batch->session, &slot->call, "end of a fetch"));
}

static int end_sync(struct batch *batch, struct batch_slot *slot, int rc)
{
    struct capstan_unsynced *record =
        entry_of(batch, slot)->fetch->file->unsynced;
    const struct capstan_unsynced before = cli_unsynced_look(record);

    if (!slot->is_due)
        return end_step(batch, slot, rc);
    if (rc != 0)
        return end_column(batch, slot, rc);
    cli_unsynced_settle(record, 0, &before, slot->call.rpc.epoch);
    if (cli_unsynced_lost(record, 1) == 1)
        return 0;
    return give_up(batch, slot,
                   cli_fail(batch->session, -EIO,
                            "target %u may have lost the fetched bytes, so the "
                            "file is queued again",
                            slot->call.target));
}

static int begin_seal(struct batch *batch, struct batch_slot *slot)
{
    return slot->is_due ? ask_mark(entry_of(batch, slot)->fetch, slot,
                                   PROTO_MARK_END_FETCH)
                        : BATCH_SKIP;
}

static int begin_present(struct batch *batch, struct batch_slot *slot)
{
    if (!slot->is_due)
        return BATCH_SKIP;
    slot->call =
        cli_fetch_last_call(entry_of(batch, slot)->fetch, PROTO_FETCH_DONE, "");
    return 0;
}

static void end_alone(struct capstan_batch_fetch *entry)
{
    struct capstan_session *session = entry->fetch->session;

    entry->rc =
        capstan_fetch_end(&entry->fetch, entry->fetch->has_bytes ? NULL : "");
    if (entry->rc != 0)
        note_error(entry, session->error);
}

void capstan_fetch_end_batch(struct capstan_batch_fetch *batch, size_t count)
{
    struct fetches all = {.entries = batch};
    struct capstan_session *session = NULL;

    if (count > CAPSTAN_FETCH_BATCH_MAX)
        count = CAPSTAN_FETCH_BATCH_MAX;
    for (size_t i = 0; i < count; i++) {
        struct capstan_fetch *fetch = batch[i].fetch;

        all.files[i].rc = BATCH_SKIP;
        if (fetch == NULL)
            continue;
        batch[i].error[0] = '\0';
        if (count > 1 && layout_columns(&fetch->inode.layout) == 1) {
            session = fetch->session;
            all.files[i].rc = 0;
        } else {
            end_alone(&batch[i]);
        }
    }
    if (session == NULL)
        return;
    batch_init(&all.batch, session, all.files, count);
    batch_round(&all.batch, begin_sync, end_sync);
    batch_round(&all.batch, begin_seal, end_column);
    batch_round(&all.batch, begin_present, end_step);
    batch_fini(&all.batch);
    for (size_t i = 0; i < count; i++) {
        if (batch[i].fetch == NULL)
            continue;
        batch[i].rc = all.files[i].rc;
        if (batch[i].rc != 0 && batch[i].error[0] == '\0') /* it was not sent */
            note_error(&batch[i], batch[i].rc == -ETIMEDOUT
                                      ? all.batch.timeout
                                      : err_text(batch[i].rc));
        cli_fetch_destroy(batch[i].fetch);
        batch[i].fetch = NULL;
    }
}
