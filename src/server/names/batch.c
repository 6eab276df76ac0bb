/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: begin, run every operation, commit once, and one sync if any
 * of them asked for it.
 *
 * Possible failure modes are:
 *
 * - Begin or commit fails: nothing was applied; all get the code.
 *
 * - An operation was left half done (is_broken): the transaction is rolled back
 *   and all get that operation's code.
 *
 * - An operation has changed what a mount has cached: the transaction is rolled
 *   back, and run again without it. So while mounts have grants, an operation that
 *   cannot be repeated ends its transaction.
 *
 * - The sync fails: all is committed, and only those that asked for durability
 *   get the code; the next sync tries again.
 */
#include "server/names/batch.h"

#include "base/err.h"
#include "base/log.h"
#include "meta/names_ledger.h"
#include "migrate/name_store.h"
#include "proto/grants.h"
#include "server/copies/names/log_private.h"

#define RECALLED 1 /* an operation must wait for a mount */

void names_queue_init(struct names_queue *queue)
{
    queue->head = NULL;
    queue->end = &queue->head;
}

void names_queue_push(struct names_queue *queue, struct names_op *op)
{
    op->next = NULL;
    *queue->end = op;
    queue->end = &op->next;
}

static struct names_op *pop(struct names_queue *queue)
{
    struct names_op *op = queue->head;

    queue->head = op->next;
    if (queue->head == NULL)
        queue->end = &queue->head;
    return op;
}

void names_queue_move(struct names_queue *from, struct names_queue *to,
                      unsigned most)
{
    while (most-- > 0 && from->head != NULL)
        names_queue_push(to, pop(from));
}

int names_queue_finish(struct names_queue *queue)
{
    struct names_op *op;
    int n = 0;

    while (queue->head != NULL) {
        op = pop(queue);
        op->done(op);
        n++;
    }
    return n;
}

static int open_kv(const struct names_exec_config *config, struct kv **kv_out)
{
    if (config->log == NULL)
        return kv_open(config->kv, &config->kv_config, kv_out);
    return names_kv_open(&config->log->feed, config->kv, &config->kv_config,
                         kv_out);
}

static int open_journal(struct names *names,
                        const struct names_exec_config *config)
{
    struct names_journal *journal = config->journal;

    journal->fd = kv_open_journal(config->kv, &config->kv_config);
    return journal->fd < 0 ? journal->fd : names_journal_start(names, journal);
}

static int open_names(struct names_batch *batch,
                      const struct names_exec_config *config,
                      struct names_standing *standing_out)
{
    int rc = names_create(batch->kv, config->target, &batch->names);

    if (rc != 0)
        return rc;
    rc = migrate_names(batch->names, config->members, config->root != NULL);
    if (rc == 0 && config->loss != NULL)
        rc = names_upkeep_extend(batch->names, config->loss);
    if (rc == 0 && config->seed != NULL)
        rc = names_seed(batch->names, config->seed);
    if (rc == 0)
        rc = names_members_check(batch->names, config->members, standing_out);
    if (rc == 0 && config->skipped_opens > 0)
        rc = names_skip_numbers(batch->names, config->skipped_opens);
    if (rc == 0 && config->restore != NULL)
        rc = names_follow_restore(batch->names, config->restore);
    if (rc == 0 && config->root != NULL)
        rc = names_root(batch->names, config->root);
    if (rc == 0 && config->journal != NULL)
        rc = open_journal(batch->names, config);
    if (rc == 0 && config->clock != NULL)
        rc = names_uptime_start(batch->names, config->clock);
    if (rc == 0 && config->upkeep != NULL)
        rc = names_upkeep_load(batch->names, config->upkeep);
    if (rc == 0 && config->upkeep != NULL)
        rc = names_ungranted_renew(batch->names, standing_out->is_new,
                                   &config->upkeep->is_ungranted);
    standing_out->opens = names_opens(batch->names);
    if (rc != 0)
        names_destroy(&batch->names);
    return rc;
}

int names_batch_open(struct names_batch *batch,
                     const struct names_exec_config *config,
                     struct names_exec *exec)
{
    int rc;

    *batch = (struct names_batch){
        .log = config->log,
        .guard = &exec->guard,
    };
    rc = open_kv(config, &batch->kv);
    if (rc != 0)
        return rc;
    if (config->is_raw)
        exec->kv = batch->kv;
    else
        rc = open_names(batch, config, &exec->standing);
    if (rc != 0)
        kv_close(batch->kv);
    return rc;
}

void names_batch_close(struct names_batch *batch)
{
    names_destroy(&batch->names);
    kv_close(batch->kv);
}

static void undo(struct names_batch *batch)
{
    if (batch->names != NULL)
        names_undone(batch->names);
}

/* What has run saw all that is committed by now. */
static void note_seen(struct names_batch *batch, struct names_queue *queue)
{
    uint64_t number;
    struct names_op *op;

    if (batch->log == NULL)
        return;
    number = names_kv_number(batch->kv);
    for (op = queue->head; op != NULL; op = op->next)
        op->seen = number;
}

static void fail_all(struct names_queue *queue, int rc)
{
    for (struct names_op *op = queue->head; op != NULL; op = op->next)
        if (op->recalled == 0)
            op->rc = rc;
}

static bool is_guarded(const struct names_batch *batch)
{
    return batch->guard->is_active != NULL && batch->guard->is_active(batch->guard->ctx);
}

static void watch(void *ctx, uint64_t ino, bool is_names)
{
    struct names_batch *batch = ctx;
    uint64_t subject = is_names ? grant_names_of(ino) : ino;

    if (!batch->guard->may_change(batch->guard->ctx, subject, batch->running))
        batch->running->recalled = subject;
}

/* @return 0, RECALLED, or the code of the operation that was left half done. */
static int run_all(struct names_batch *batch, struct names_queue *queue)
{
    names_watch_fn *watcher = is_guarded(batch) ? watch : NULL;

    for (struct names_op *op = queue->head; op != NULL; op = op->next) {
        if (op->recalled != 0)
            continue;
        batch->running = op;
        if (batch->names != NULL) /* anew: an earlier one's inode may be granted */
            names_watch(batch->names, watcher, batch);
        op->run(op, batch->names);
        if (op->recalled != 0) {
            op->rc = -ERR_BUSY;
            op->is_broken = false;
            return RECALLED;
        }
        if (op->is_broken)
            return op->rc != 0 ? op->rc : -EIO;
    }
    return 0;
}

static bool wants_sync(const struct names_queue *queue)
{
    const struct names_op *op;

    for (op = queue->head; op != NULL; op = op->next)
        if (op->wants_sync && op->recalled == 0)
            return true;
    return false;
}

void names_batch_synced(struct names_batch *batch, uint64_t commits)
{
    uint64_t durable = batch->durable;

    while (durable <= commits &&
           !atomic_compare_exchange_weak(&batch->durable, &durable, commits + 1))
        ;
}

/* A write that wants a sync must not be seen before it. */
static bool must_sync_here(const struct names_batch *batch, const struct names_queue *queue)
{
    for (const struct names_op *op = queue->head; op != NULL; op = op->next)
        if (op->wants_sync && op->recalled == 0 && (op->is_write || !batch->has_syncer))
            return names_batch_unsynced(batch) > 0;
    return false;
}

static void sync_batch(struct names_batch *batch, struct names_queue *queue)
{
    struct names_op *op;
    int rc;

    if (!must_sync_here(batch, queue))
        return;
    rc = kv_sync(batch->kv);
    if (rc == 0) {
        names_batch_synced(batch, batch->commits);
        return;
    }
    log_error("names: cannot sync the log: %s", err_text(rc));
    for (op = queue->head; op != NULL; op = op->next)
        if (op->wants_sync)
            op->rc = rc;
}

bool names_queue_has_writes(const struct names_queue *queue)
{
    const struct names_op *op;

    for (op = queue->head; op != NULL; op = op->next)
        if (op->is_write && op->recalled == 0)
            return true;
    return false;
}

static int commit(struct names_batch *batch, const struct names_queue *queue)
{
    int rc;

    if (batch->log != NULL && wants_sync(queue))
        names_kv_want_sync(batch->kv);
    rc = kv_commit(batch->kv, false);

    if (rc == 0) {
        if (batch->names != NULL)
            names_committed(batch->names);
        batch->commits++;
        return 0;
    }
    if (!batch->kv->has_missed)
        log_error("names: cannot commit: %s", err_text(rc));
    undo(batch);
    return rc;
}

static int run_once(struct names_batch *batch, struct names_queue *queue)
{
    int rc = kv_begin(batch->kv);

    if (rc != 0)
        return rc;
    rc = run_all(batch, queue);
    if (rc == 0 && batch->kv->has_missed)
        rc = -EAGAIN;
    if (rc != 0) {
        kv_rollback(batch->kv);
        undo(batch);
        return rc;
    }
    if (names_queue_has_writes(queue))
        return commit(batch, queue);
    kv_rollback(batch->kv); /* nothing to roll back: only ends it */
    return 0;
}

/* @return 0; else nothing has happened. */
static int run_in_transaction(struct names_batch *batch, struct names_queue *queue)
{
    int rc;

    do
        rc = run_once(batch, queue);
    while (rc == RECALLED && !batch->kv->has_missed);
    return rc;
}

static void take_transaction(struct names_queue *from, struct names_queue *to, bool has_guard)
{
    struct names_op *op;

    names_queue_init(to);
    do
        names_queue_push(to, op = pop(from));
    while (from->head != NULL && (!has_guard || op->is_short || op->is_repeatable));
}

void names_batch_run(struct names_batch *batch, struct names_queue *queue)
{
    struct names_queue rest, part;
    int rc;

    names_queue_init(&rest);
    names_queue_move(queue, &rest, UINT32_MAX);
    while (rest.head != NULL) {
        take_transaction(&rest, &part, is_guarded(batch));
        rc = run_in_transaction(batch, &part);
        if (rc != 0)
            fail_all(&part, rc);
        names_queue_move(&part, queue, UINT32_MAX);
    }
    sync_batch(batch, queue);
    note_seen(batch, queue);
}

bool names_batch_hurry(struct names_batch *batch, struct names_queue *queue)
{
    struct names_op *op;
    int rc;

    kv_hurry(batch->kv, true);
    rc = run_in_transaction(batch, queue);
    kv_hurry(batch->kv, false);
    if (rc != 0 && batch->kv->has_missed) {
        for (op = queue->head; op != NULL; op = op->next)
            op->is_broken = false;
        return false;
    }
    if (rc != 0)
        fail_all(queue, rc);
    else
        sync_batch(batch, queue);
    note_seen(batch, queue);
    return true;
}
