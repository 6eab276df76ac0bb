/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * TRASH_EVICT_FOR: a home gives up its oldest files for a disk that lacks
 * room (pressure.c).
 *
 * The happy path: the home reads a page of its queue, and takes the records that
 * free room on the targets asked for. Such a file goes with all its records. A
 * cursor for each set of targets steps over the other records, which stay.
 *
 * Possible failure modes are: a second request meanwhile (busy, later); a damaged
 * record (it is logged and passed over).
 */
#include "base/crc32c.h"
#include "server/mounts/mounts.h"
#include "server/names/reaper.h"
#include "server/trash/private.h"

#include <assert.h>

static bool note_orphan(void *ctx, uint64_t ino, const struct layout *layout,
                        bool is_held)
{
    *(bool *)ctx = false;
    return false;
}

/* Return the set of targets that need room; it is empty if any will do. */
static struct proto_bytes targets_of(const struct rpc_request *request)
{
    return request->body.trash_evict_for.targets;
}

static bool lies_on(const struct inode *inode, struct proto_bytes targets)
{
    bool is_there = targets.len != TRASH_SET_SIZE || inode_is_coded(inode);

    for (unsigned i = 0; !is_there && i < layout_used(&inode->layout); i++)
        is_there = trash_set_has(targets.data, inode->layout.targets[i]);
    return is_there;
}

/* True for the latest record of a nameless file on one of the targets. */
static bool frees_room(struct names *names, const struct names_queued *record,
                       struct proto_bytes targets, uint64_t *bytes_out)
{
    const struct names_removal removal = {0, record->removed_ns};
    struct names_trashed trashed;
    uint64_t later_ns;

    if (names_trash_get(names, record->number, &removal, &trashed) != 0)
        return false;
    *bytes_out = trashed.bytes;
    return trashed.inode.nlink == 0 && lies_on(&trashed.inode, targets) &&
           names_trash_next(names, record->number, record->removed_ns,
                            &later_ns) == -ENOENT;
}

static struct trash_cursor *cursor_of(const struct names_task *task)
{
    struct proto_bytes targets = targets_of(task->request);
    uint32_t set = targets.len > 0 ? crc32c(0, targets.data, targets.len) : 0;
    struct trash_cursor *cursor =
        &task->target->trash->eviction.cursors[set % TRASH_CURSORS];

    if (cursor->set != set)
        *cursor = (struct trash_cursor){.set = set};
    return cursor;
}

void trash_evict_rewind(struct trash_eviction *eviction, uint64_t removed_ns)
{
    for (unsigned i = 0; i < TRASH_CURSORS; i++)
        if (eviction->cursors[i].after_ns >= removed_ns)
            eviction->cursors[i].after_ns = removed_ns - 1;
}

/*
 * Read the oldest records that free room, as many as hold `bytes`, from one page
 * of the queue.
 * @param end_ns_out  the time of the last one, or else the end of a page that has
 *                    none; 0 if the queue has no more.
 */
static int read_batch(struct names_task *task, struct names *names,
                      uint64_t bytes, struct names_queued *items,
                      unsigned *count_out, uint64_t *end_ns_out)
{
    struct trash_cursor *cursor = cursor_of(task);
    unsigned count = TRASH_BATCH, n = 0;
    uint64_t sum = 0, size;
    int rc =
        names_trash_oldest(names, NAMES_FILES, cursor->after_ns, items, &count);

    for (unsigned i = 0; i < count && (n == 0 || sum < bytes); i++) {
        if (frees_room(names, &items[i], targets_of(task->request), &size)) {
            items[n++] = items[i];
            sum += size;
        } else if (n == 0) {
            cursor->after_ns = items[i].removed_ns;
        }
    }
    *count_out = n;
    *end_ns_out = n > 0                  ? items[n - 1].removed_ns
                  : count == TRASH_BATCH ? cursor->after_ns
                                         : 0;
    return rc;
}

/* Drop all records of a file, so that an undelete finds it gone, and says so. */
static int drop_file(struct names *names, uint64_t ino, bool has_mounts,
                     struct names_dropped *dropped_out)
{
    struct names_queued record = {.number = ino};
    int rc;

    dropped_out->is_orphan = false;
    do {
        rc =
            names_trash_next(names, ino, record.removed_ns, &record.removed_ns);
        if (rc == 0)
            rc = trash_drop(names, &record, has_mounts, dropped_out);
    } while (rc == 0);
    return rc == -ENOENT ? 0 : rc;
}

static int evict(struct names_task *task, struct names *names, uint64_t bytes)
{
    struct trash_batch *batch = &task->target->trash->eviction.batch;
    uint64_t until_ns = task->request->body.trash_evict_for.until_ns, end_ns;
    struct names_trash_state state;
    int rc =
        read_batch(task, names, bytes, batch->items, &batch->count, &end_ns);

    while (batch->count > 0 &&
           batch->items[batch->count - 1].removed_ns > until_ns)
        batch->count--;
    if (rc != 0 || batch->count == 0)
        return rc;
    for (unsigned i = 0; i < batch->count; i++)
        trash_has_failed(&task->op,
                         drop_file(names, batch->items[i].number,
                                   batch->has_mounts, &batch->dropped[i]));
    rc = task->op.is_broken ? -ENOMEM : names_trash_state(names, &state);
    if (rc == 0 &&
        state.evicted_ns < batch->items[batch->count - 1].removed_ns) {
        state.evicted_ns = batch->items[batch->count - 1].removed_ns;
        rc = names_trash_state_put(names, &state);
    }
    task->op.is_broken = rc != 0;
    return rc;
}

static int tell_next(struct names_task *task, struct names *names)
{
    struct names_queued *items = (struct names_queued *)task->data;
    struct proto_rep_trash_evict_for *rep = &task->rep.trash_evict_for;
    struct names_trash_state state = {.bytes = 0};
    unsigned count = 0, nunmeasured = 1;
    int rc = read_batch(task, names, task->request->body.trash_evict_for.bytes,
                        items, &count, &rep->next_ns);

    static_assert(TRASH_BATCH * sizeof(*items) <= sizeof(task->data), "a page");
    if (rc == 0)
        rc =
            names_trash_oldest(names, NAMES_UNMEASURED, 0, items, &nunmeasured);
    if (rc == 0)
        rc = names_trash_state(names, &state);
    rep->bytes = state.bytes;
    rep->is_pending = nunmeasured > 0;
    return rc;
}

static void run_evict(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    struct trash_eviction *eviction = &task->target->trash->eviction;
    uint64_t bytes = task->request->body.trash_evict_for.bytes, freeing;

    op->rc = 0;
    eviction->is_freed = true;
    if (eviction->awaited_ino != 0)
        names_orphan(names, eviction->awaited_ino, note_orphan,
                     &eviction->is_freed);
    freeing = eviction->is_freed ? 0 : eviction->awaited_bytes;
    if (op->is_write && freeing < bytes)
        op->rc = evict(task, names, bytes - freeing);
    if (op->rc == 0 && tell_next(task, names) != 0)
        task->rep.trash_evict_for =
            (struct proto_rep_trash_evict_for){.next_ns = 0};
}

static void evicted(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    struct trash *trash = task->target->trash;
    struct trash_eviction *eviction = &trash->eviction;

    eviction->is_running = false;
    if (op->rc == 0 && !task->target->is_closing) {
        if (eviction->is_freed) {
            eviction->freeing_bytes -= eviction->awaited_bytes;
            if (eviction->last_ino == eviction->awaited_ino)
                eviction->last_ino = 0;
        }
        trash_reap(trash, &eviction->batch);
        if (eviction->batch.count > 0 || task->rep.trash_evict_for.is_pending)
            trash_kick(trash);
        task->rep.trash_evict_for.is_pending |= eviction->last_ino != 0;
        task->rep.trash_evict_for.disk_left = trash_disk_left(task->target);
    }
    names_task_finish(op);
}

/* Answer the question of removals.c. */
static void tell_removals(struct srv_target *target,
                          struct rpc_request *request)
{
    const union proto_rep rep = {
        .trash_evict_for = {.is_pending = reaper_is_freeing(target->reaper)}};

    rpc_reply(request, 0, &rep, NULL);
}

void op_trash_evict(struct srv_target *target, struct rpc_request *request)
{
    const struct names_plan plan = {
        .run = run_evict,
        .done = evicted,
        .is_write = request->body.trash_evict_for.until_ns != 0};
    struct trash_eviction *eviction = &target->trash->eviction;

    if (!plan.is_write && targets_of(request).len == 0) {
        tell_removals(target, request);
        return;
    }
    if (eviction->is_running) {
        rpc_reply(request, -ERR_BUSY, NULL, NULL);
        return;
    }
    if (clock_now(target->clock) >= eviction->until_ns) /* it is still open */
        eviction->last_ino = eviction->freeing_bytes = 0;
    eviction->is_running = true;
    eviction->awaited_ino = eviction->last_ino;
    eviction->awaited_bytes = eviction->freeing_bytes;
    eviction->batch.count = 0;
    eviction->batch.has_mounts = mounts_are_present(&target->mounts);
    names_task_submit(target, request, &plan);
}
