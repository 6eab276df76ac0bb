/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Takes records out of the trash when they expire, and when a user purges them.
 * Also TRASH_STATE, the setting.
 *
 * The happy path: once a second a look reads the state and the heads of the
 * queues. If there is work, new files are measured, and one transaction stores
 * their sizes and drops a batch of expired records. The next look then follows
 * soon. A file whose last record goes becomes an orphan for the reaper,
 * which keeps it while it is open.
 *
 * Servers do this themselves, since writes must not depend on the keeper. Ages
 * count by the target's uptime, so that a clock that jumps cannot empty the
 * trash.
 *
 * Possible failure modes are: a damaged record (it is logged and stays, and the
 * others go); a restart (the queues are on the device).
 */
#include "base/log.h"
#include "base/mem.h"
#include "server/mounts/mounts.h"
#include "server/names/reaper.h"
#include "server/trash/private.h"

#define GATHER_NS (50 * NS_PER_MS) /* after a batch that was not full */
#define TICKS 100u /* times that the uptime is stored while a record is kept */
#define FREEING_NS (ORPHAN_GRACE_NS + 5 * NS_PER_SEC)

int trash_create(struct srv_target *target)
{
    struct trash *trash = mem_calloc(1, sizeof(*trash));

    if (trash == NULL)
        return -ENOMEM;
    target->trash = trash;
    trash->target = target;
    trash->pressure.due_ns = UINT64_MAX;
    trash->pressure.calls =
        mem_calloc(target->cluster->ntargets, sizeof(struct rpc_call));
    trash->removals.calls =
        mem_calloc(target->cluster->ntargets, sizeof(struct rpc_call));
    trash->look.due_ns = clock_now(target->clock);
    trash_schedule(trash);
    return trash->pressure.calls != NULL && trash->removals.calls != NULL
               ? 0
               : -ENOMEM;
}

void trash_destroy(struct trash **trash_p)
{
    if (*trash_p != NULL) {
        free((*trash_p)->pressure.calls);
        trash_removals_fini(&(*trash_p)->removals);
    }
    free(*trash_p);
    *trash_p = NULL;
}

void trash_kick(struct trash *trash)
{
    trash->look.is_kicked = true;
    if (!trash->look.is_running)
        trash->look.due_ns = clock_now(trash->target->clock);
    trash_schedule(trash);
}

/*
 * Dropping records.
 */

int trash_drop(struct names *names, const struct names_queued *record,
               bool has_mounts, struct names_dropped *dropped_out)
{
    int rc = names_trash_drop(
        names, record, has_mounts ? UINT64_MAX : ORPHAN_GRACE_NS, dropped_out);

    if (rc != 0)
        dropped_out->is_orphan = false;
    return rc;
}

/*
 * Give an orphan to the reaper. The server learned at the removal which clients
 * have the file open. After a restart it no longer knows, so they get time to
 * report it again.
 */
static void reap(struct trash *trash, const struct names_queued *record,
                 const struct names_dropped *dropped)
{
    struct srv_target *target = trash->target;
    uint64_t now = clock_now(target->clock);

    if (!dropped->is_orphan)
        return;
    if (dropped->is_older && dropped->is_held &&
        now < target->started_ns + ORPHAN_HELD_NS)
        reaper_defer(target->reaper,
                     (struct orphan_key){record->number, ORPHAN_FORMER, 0});
    reaper_remove(target->reaper, record->number, 0,
                  dropped->is_older && mounts_are_present(&target->mounts));
    trash->eviction.freeing_bytes += dropped->bytes;
    trash->eviction.last_ino = record->number;
    trash->eviction.until_ns = now + FREEING_NS;
}

void trash_reap(struct trash *trash, const struct trash_batch *batch)
{
    for (unsigned i = 0; i < batch->count; i++)
        reap(trash, &batch->items[i], &batch->dropped[i]);
}

bool trash_has_failed(struct names_op *op, int rc)
{
    if (rc == -ENOMEM) {
        op->rc = rc;
        op->is_broken = true;
    }
    return rc != 0;
}

/*
 * The look.
 */

/* Find the oldest record, and a queue whose head has expired. Queues take turns,
 * so that a damaged record holds up no other. */
static int look_at_heads(struct trash_look *look, struct names *names,
                         bool *is_due_out)
{
    int rc = 0;

    look->queue = look->turn++ % NAMES_QUEUES;
    for (unsigned i = 0; rc == 0 && i < NAMES_QUEUES; i++) {
        unsigned queue = (look->turn + i) % NAMES_QUEUES, count = 1;
        struct names_queued head = {0};

        rc = names_trash_oldest(names, queue, 0, &head, &count);
        if (count == 0)
            continue;
        look->has_entries = true;
        if (queue != NAMES_NOTES &&
            (look->oldest_ns == 0 || head.removed_ns < look->oldest_ns))
            look->oldest_ns = head.removed_ns;
        if (head.age_ns >= look->state.keep_s * NS_PER_SEC) {
            *is_due_out = true;
            look->queue = queue;
        }
    }
    return rc;
}

/* Find a batch of expired entries. A young head from a slow clock can hide some,
 * so looks that find no expired head sweep the queues, a page each. */
static int find_expired(struct trash_look *look, struct names *names)
{
    struct trash_batch *batch = &look->expired;
    unsigned count = TRASH_BATCH;
    bool is_due = false;
    int rc = look_at_heads(look, names, &is_due);
    uint64_t *swept_ns = &look->swept_ns[look->queue];

    if (rc != 0 || !look->has_entries)
        return rc;
    rc = names_trash_oldest(names, look->queue, is_due ? 0 : *swept_ns,
                            batch->items, &count);
    if (!is_due)
        *swept_ns =
            count == TRASH_BATCH ? batch->items[count - 1].removed_ns : 0;
    for (unsigned i = 0; i < count; i++)
        if (batch->items[i].age_ns >= look->state.keep_s * NS_PER_SEC)
            batch->items[batch->count++] = batch->items[i];
    return rc;
}

static void run_look(struct names_op *op, struct names *names)
{
    struct trash *trash = (struct trash *)op;
    struct trash_look *look = &trash->look;

    look->oldest_ns = 0;
    look->has_entries = false;
    look->expired.count = look->ngauges = 0;
    op->rc = names_trash_state(names, &look->state);
    if (op->rc != 0 || look->state.keep_s == 0)
        return;
    op->rc = find_expired(look, names);
    if (op->rc == 0)
        op->rc = trash_measure_find(look, names);
}

static void end_look(struct trash *trash, bool has_worked)
{
    struct trash_look *look = &trash->look;
    bool is_full =
        look->ngauges == TRASH_GAUGES || look->expired.count == TRASH_BATCH;
    uint64_t now = clock_now(trash->target->clock);

    look->is_running = false;
    if ((has_worked && is_full) || look->is_kicked)
        look->due_ns = now;
    else if (has_worked)
        look->due_ns = now + GATHER_NS;
    else if (trash->is_used || look->op.rc != 0)
        look->due_ns = now + TRASH_LOOK_NS;
    trash_schedule(trash);
}

static void run_store(struct names_op *op, struct names *names)
{
    struct trash *trash = (struct trash *)op;
    struct trash_look *look = &trash->look;
    struct trash_batch *batch = &look->expired;

    op->rc = 0;
    look->has_failed = trash_has_failed(op, names_uptime_store(names));
    if (!look->state.is_on) /* files may have lost their last names past it */
        trash_evict_rewind(&trash->eviction, 1);
    for (unsigned i = 0; i < look->ngauges; i++) {
        const struct trash_gauge *gauge = &look->gauges[i];
        int rc = names_trash_measured(names, &gauge->record, gauge->size,
                                      gauge->bytes);

        look->has_failed |= trash_has_failed(op, rc);
        trash_evict_rewind(&trash->eviction, gauge->record.removed_ns);
    }
    for (unsigned i = 0; i < batch->count; i++) {
        const struct names_queued *item = &batch->items[i];
        int rc = look->queue == NAMES_NOTES
                     ? names_note_drop(names, item->number, item->removed_ns)
                     : trash_drop(names, item, batch->has_mounts,
                                  &batch->dropped[i]);

        look->has_failed |= trash_has_failed(op, rc);
    }
}

static void stored(struct names_op *op)
{
    struct trash *trash = (struct trash *)op;

    if (trash->target->is_closing)
        return;
    if (op->rc == 0 && trash->look.queue != NAMES_NOTES)
        trash_reap(trash, &trash->look.expired);
    end_look(trash, op->rc == 0 && !trash->look.has_failed &&
                        trash->look.ngauges + trash->look.expired.count > 0);
}

void trash_look_store(struct trash *trash)
{
    trash->look.tick_ns = clock_now(trash->target->clock);
    trash->look.expired.has_mounts = mounts_are_present(&trash->target->mounts);
    trash->look.op =
        (struct names_op){.run = run_store, .done = stored, .is_write = true};
    names_exec_submit(trash->target->exec, &trash->look.op);
}

static void show_state(struct trash *trash)
{
    const struct names_trash_state *state = &trash->look.state;
    uint64_t *value = trash->target->counters.value;

    value[COUNTER_trash_seconds] = state->is_on ? state->keep_s : 0;
    value[COUNTER_trash_files] = state->files;
    value[COUNTER_trash_bytes] = state->bytes;
    value[COUNTER_trash_oldest] = trash->look.oldest_ns / NS_PER_SEC;
    value[COUNTER_trash_evicted] = state->evicted_ns / NS_PER_SEC;
    if (state->keep_s == 0 || trash->is_used)
        return;
    trash->is_used = true;
    trash->pressure.due_ns = clock_now(trash->target->clock);
}

static bool is_tick_due(const struct trash *trash)
{
    const struct trash_look *look = &trash->look;

    return look->has_entries &&
           clock_now(trash->target->clock) - look->tick_ns >=
               look->state.keep_s * NS_PER_SEC / TICKS;
}

static void looked(struct names_op *op)
{
    struct trash *trash = (struct trash *)op;
    const struct trash_look *look = &trash->look;

    if (trash->target->is_closing)
        return;
    if (op->rc == 0)
        show_state(trash);
    if (op->rc == 0 &&
        (look->ngauges + look->expired.count > 0 || is_tick_due(trash)))
        trash_measure_start(trash);
    else
        end_look(trash, false);
}

int trash_poll(struct srv_target *target, uint64_t now)
{
    struct trash *trash = target->trash;
    struct trash_look *look = &trash->look;

    if (now >= look->due_ns) {
        look->due_ns = UINT64_MAX;
        look->is_running = true;
        look->is_kicked = false;
        look->op = (struct names_op){.run = run_look, .done = looked};
        names_exec_submit(target->exec, &look->op);
    }
    if (now >= trash->pressure.due_ns)
        trash_pressure_look(trash, now);
    trash_schedule(trash);
    return 1;
}

/*
 * TRASH_STATE
 */

static void run_state(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_trash_state *req = &task->request->body.trash_state;
    struct names_trash_state state;

    op->rc = names_trash_state(names, &state);
    if (op->rc != 0)
        return;
    if (req->serial > state.serial) {
        state.serial = req->serial;
        state.keep_s = req->keep_s;
        state.is_on = req->is_on != 0;
        op->rc = names_trash_state_put(names, &state);
    }
    task->rep.trash_state =
        (struct proto_rep_trash_state){state.serial, state.keep_s, state.is_on};
}

static void state_done(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;

    if (!task->target->is_closing)
        trash_kick(task->target->trash);
    names_task_finish(op);
}

void op_trash_state(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan get = {.run = run_state,
                                          .done = names_task_finish};
    static const struct names_plan set = {.run = run_state,
                                          .done = state_done,
                                          .is_write = true,
                                          .wants_sync = true};
    const struct proto_req_trash_state *req = &request->body.trash_state;

    if (req->serial == 0)
        names_task_submit(target, request, &get);
    else if (req->keep_s == 0 || req->keep_s > PROTO_TRASH_SECONDS_MAX)
        rpc_reply(request, -EINVAL, NULL, NULL);
    else
        names_task_submit(target, request, &set);
}

/*
 * TRASH_PURGE: the record if this is the home, and the note if that is here.
 */

struct purge {
    bool has_mounts;
    bool has_note;
    struct names_dropped dropped;
};

static bool find_note(void *ctx, const struct names_note *note)
{
    struct names_task *task = ctx;
    const struct proto_req_trash_purge *req = &task->request->body.trash_purge;

    ((struct purge *)task->data)->has_note =
        note->removed_ns == req->removed_ns && note->ino == req->ino;
    return false;
}

static void run_purge(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_trash_purge *req = &task->request->body.trash_purge;
    const struct names_removal removal = {req->dir, req->removed_ns};
    struct purge *purge = (struct purge *)task->data;
    struct names_trashed trashed = {.is_measured = false};
    uint64_t other_ns;
    int rc = names_notes(names, req->dir, req->removed_ns - 1, find_note, task);

    if (rc == 0)
        rc = names_trash_get(names, req->ino, &removal, &trashed);
    if (rc == 0)
        rc = trash_drop(names,
                        &(struct names_queued){req->ino, req->removed_ns, 0},
                        purge->has_mounts, &purge->dropped);
    else if (rc == -ENOENT || rc == -ESTALE)
        rc = 0;
    if (rc == 0 && trashed.inode.nlink == 0 &&
        names_trash_next(names, req->ino, 0, &other_ns) == 0)
        trash_evict_rewind(&task->target->trash->eviction, other_ns);
    if (rc == 0 && purge->has_note)
        rc = names_note_drop(names, req->dir, req->removed_ns);
    op->rc = rc;
    op->is_broken = rc == -ENOMEM;
}

static void purged(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_trash_purge *req = &task->request->body.trash_purge;

    if (op->rc == 0 && !task->target->is_closing)
        reap(task->target->trash,
             &(struct names_queued){req->ino, req->removed_ns, 0},
             &((struct purge *)task->data)->dropped);
    names_task_finish(op);
}

void op_trash_purge(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_purge, .done = purged, .is_write = true};
    struct names_task *task;

    if (request->body.trash_purge.dir == 0) {
        rpc_reply(request, -EINVAL, NULL, NULL);
        return;
    }
    task = names_task_take(target, request, &plan);
    *(struct purge *)task->data =
        (struct purge){.has_mounts = mounts_are_present(&target->mounts)};
    names_exec_submit(target->exec, &task->op);
}
