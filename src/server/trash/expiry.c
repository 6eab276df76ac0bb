/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Takes records out of the trash: when they expire, when a full disk asks by
 * TRASH_EVICT, and when a user purges them. Also TRASH_STATE, the setting.
 *
 * The happy path: once a second a look reads the state and the heads of the
 * queues. If there is work, new files are measured, and one transaction stores
 * their sizes and drops a batch of expired records. The next look then follows
 * soon. A file whose last record goes becomes an orphan for the reaper,
 * which keeps it while it is open.
 *
 * Possible failure modes are: a damaged record (it is logged and stays, and the
 * others go); a restart (the queues are on the device).
 */
#include "base/log.h"
#include "base/mem.h"
#include "server/mounts/mounts.h"
#include "server/names/orphans.h"
#include "server/names/reaper.h"
#include "server/names/replaced.h"
#include "server/trash/private.h"

#define GATHER_NS (50 * NS_PER_MS) /* after a batch that was not full */
#define FREEING_NS (REPLACED_GRACE_NS + 5 * NS_PER_SEC)

int trash_create(struct srv_target *target)
{
    struct trash *trash = mem_calloc(1, sizeof(*trash));

    if (trash == NULL)
        return -ENOMEM;
    target->trash = trash;
    trash->target = target;
    trash->started_ns = clock_wall(target->clock);
    trash->pressure.due_ns = UINT64_MAX;
    trash->pressure.calls =
        mem_calloc(target->cluster->ntargets, sizeof(struct rpc_call));
    trash->look.due_ns = clock_now(target->clock);
    trash_schedule(trash);
    return trash->pressure.calls != NULL ? 0 : -ENOMEM;
}

void trash_destroy(struct trash **trash_p)
{
    if (*trash_p != NULL)
        free((*trash_p)->pressure.calls);
    free(*trash_p);
    *trash_p = NULL;
}

/* Schedule the next pass of measuring and expiry as soon as possible. */
static void kick(struct trash *trash)
{
    trash->look.is_kicked = true;
    if (!trash->look.is_running)
        trash->look.due_ns = clock_now(trash->target->clock);
    trash_schedule(trash);
}

/*
 * Dropping records.
 */

/* Drop a trash record, on the names thread. A file that somebody may be using
 * keeps its inode for as long as its orphan. */
static int drop(const struct srv_target *target, struct names *names,
                const struct names_queued *record, bool has_mounts,
                struct names_dropped *dropped_out)
{
    bool is_in_grace =
        record->removed_ns + REPLACED_GRACE_NS > clock_wall(target->clock);
    int rc =
        names_trash_drop(names, record, has_mounts || is_in_grace, dropped_out);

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
    bool is_older = record->removed_ns < trash->started_ns;
    uint64_t now = clock_now(target->clock);

    if (!dropped->is_orphan)
        return;
    if (is_older && dropped->is_held &&
        now < target->started_ns + ORPHAN_LEASE_NS)
        orphans_add(target->orphans, record->number, 0, target->started_ns);
    if (is_older && mounts_are_present(&target->mounts))
        reaper_defer(target->reaper, record->number);
    else
        reaper_kick(target->reaper, record->number);
    trash->eviction.freeing_bytes += dropped->bytes;
    trash->eviction.last_ino = record->number;
    trash->eviction.until_ns = now + FREEING_NS;
}

static void reap_batch(struct trash *trash, const struct trash_batch *batch)
{
    for (unsigned i = 0; i < batch->count; i++)
        reap(trash, &batch->items[i], &batch->dropped[i]);
}

/* Set *has_failed if an item has failed. A lack of memory also breaks the whole
 * operation, since the item may be half written. */
static void note_result(struct names_op *op, int rc, bool *has_failed)
{
    *has_failed |= rc != 0;
    if (rc != -ENOMEM)
        return;
    op->rc = rc;
    op->is_broken = true;
}

/*
 * The look.
 */

/* Find the oldest record, and the first queue that has expired items. */
static int find_expired(struct trash_look *look, struct names *names,
                        uint64_t now_ns)
{
    uint64_t keep_ns = look->state.keep_s * NS_PER_SEC;
    uint64_t until_ns = now_ns > keep_ns ? now_ns - keep_ns : 0;
    uint64_t expired_ns = UINT64_MAX;
    int rc = 0;

    for (unsigned queue = 0; rc == 0 && queue < NAMES_QUEUES; queue++) {
        struct names_queued head = {0, 0};
        unsigned count = 1;

        rc = names_trash_oldest(names, queue, UINT64_MAX, &head, &count);
        if (count == 0)
            continue;
        if (queue != NAMES_NOTES &&
            (look->oldest_ns == 0 || head.removed_ns < look->oldest_ns))
            look->oldest_ns = head.removed_ns;
        /* Queues take turns, so that a damaged record holds up no other. */
        if (head.removed_ns <= until_ns &&
            (expired_ns == UINT64_MAX || queue == look->turn % NAMES_QUEUES)) {
            expired_ns = head.removed_ns;
            look->queue = queue;
        }
    }
    if (rc != 0 || expired_ns == UINT64_MAX)
        return rc;
    look->turn++;
    look->expired.count = TRASH_BATCH;
    return names_trash_oldest(names, look->queue, until_ns, look->expired.items,
                              &look->expired.count);
}

static void run_look(struct names_op *op, struct names *names)
{
    struct trash *trash = (struct trash *)op;
    struct trash_look *look = &trash->look;

    look->oldest_ns = 0;
    look->expired.count = look->ngauges = 0;
    op->rc = names_trash_state(names, &look->state);
    if (op->rc != 0 || look->state.keep_s == 0)
        return;
    op->rc = find_expired(look, names, clock_wall(trash->target->clock));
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
    look->has_failed = false;
    for (unsigned i = 0; i < look->ngauges; i++) {
        const struct trash_gauge *gauge = &look->gauges[i];
        int rc = names_trash_measured(names, &gauge->record, gauge->size,
                                      gauge->bytes);

        note_result(op, rc, &look->has_failed);
    }
    for (unsigned i = 0; i < batch->count; i++) {
        const struct names_queued *item = &batch->items[i];
        int rc = look->queue == NAMES_NOTES
                     ? names_note_drop(names, item->number, item->removed_ns)
                     : drop(trash->target, names, item, batch->has_mounts,
                            &batch->dropped[i]);

        note_result(op, rc, &look->has_failed);
    }
}

static void stored(struct names_op *op)
{
    struct trash *trash = (struct trash *)op;

    if (trash->target->is_closing)
        return;
    if (op->rc == 0 && trash->look.queue != NAMES_NOTES)
        reap_batch(trash, &trash->look.expired);
    end_look(trash, op->rc == 0 && !trash->look.has_failed);
}

void trash_look_store(struct trash *trash)
{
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

static void looked(struct names_op *op)
{
    struct trash *trash = (struct trash *)op;
    const struct trash_look *look = &trash->look;

    if (trash->target->is_closing)
        return;
    if (op->rc == 0)
        show_state(trash);
    if (op->rc == 0 && look->ngauges + look->expired.count > 0)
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
        kick(task->target->trash);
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
    else if (target->level < LEVEL_2)
        rpc_reply(request, -ENOTSUP, NULL,
                  "the trash needs `capstan upgrade finish`");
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
    struct names_trashed trashed;
    int rc = names_notes(names, req->dir, req->removed_ns - 1, find_note, task);

    if (rc == 0)
        rc = names_trash_get(names, req->ino, &removal, &trashed);
    if (rc == 0)
        rc = drop(task->target, names,
                  &(struct names_queued){req->ino, req->removed_ns},
                  purge->has_mounts, &purge->dropped);
    else if (rc == -ENOENT || rc == -ESTALE)
        rc = 0;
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
             &(struct names_queued){req->ino, req->removed_ns},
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

/*
 * TRASH_EVICT
 */

static bool note_orphan(void *ctx, uint64_t ino, const struct layout *layout,
                        bool is_held)
{
    *(bool *)ctx = false;
    return false;
}

/* Read the oldest files, as many as hold `bytes`, and at least one. */
static int read_batch(struct names *names, uint64_t until_ns, uint64_t bytes,
                      struct names_queued *items, unsigned *count_out)
{
    unsigned count = TRASH_BATCH, n = 0;
    int rc = names_trash_oldest(names, NAMES_FILES, until_ns, items, &count);

    for (uint64_t sum = 0; n < count && (n == 0 || sum < bytes); n++) {
        const struct names_removal removal = {0, items[n].removed_ns};
        struct names_trashed trashed;

        if (names_trash_get(names, items[n].number, &removal, &trashed) == 0)
            sum += trashed.bytes;
    }
    *count_out = n;
    return rc;
}

static int evict(struct names_task *task, struct names *names, uint64_t bytes)
{
    struct trash_batch *batch = &task->target->trash->eviction.batch;
    struct names_trash_state state;
    bool has_failed = false;
    int rc = read_batch(names, task->request->body.trash_evict.until_ns, bytes,
                        batch->items, &batch->count);

    if (rc != 0 || batch->count == 0)
        return rc;
    for (unsigned i = 0; i < batch->count; i++)
        note_result(&task->op,
                    drop(task->target, names, &batch->items[i],
                         batch->has_mounts, &batch->dropped[i]),
                    &has_failed);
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
    struct proto_rep_trash_evict *rep = &task->rep.trash_evict;
    struct names_trash_state state = {.bytes = 0};
    unsigned count = 0, nunmeasured = 1;
    int rc = read_batch(names, UINT64_MAX,
                        task->request->body.trash_evict.bytes, items, &count);

    rep->next_ns = count > 0 ? items[count - 1].removed_ns : 0;
    if (rc == 0)
        rc = names_trash_oldest(names, NAMES_UNMEASURED, UINT64_MAX, items,
                                &nunmeasured);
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
    uint64_t bytes = task->request->body.trash_evict.bytes, freeing;

    op->rc = 0;
    eviction->is_freed = true;
    if (eviction->awaited_ino != 0)
        names_orphan(names, eviction->awaited_ino, note_orphan,
                     &eviction->is_freed);
    freeing = eviction->is_freed ? 0 : eviction->awaited_bytes;
    if (op->is_write && freeing < bytes)
        op->rc = evict(task, names, bytes - freeing);
    if (op->rc == 0 && tell_next(task, names) != 0)
        task->rep.trash_evict = (struct proto_rep_trash_evict){.next_ns = 0};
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
        reap_batch(trash, &eviction->batch);
        if (eviction->batch.count > 0 || task->rep.trash_evict.is_pending)
            kick(trash);
        task->rep.trash_evict.is_pending |= eviction->last_ino != 0;
    }
    names_task_finish(op);
}

void op_trash_evict(struct srv_target *target, struct rpc_request *request)
{
    const struct names_plan plan = {
        .run = run_evict,
        .done = evicted,
        .is_write = request->body.trash_evict.until_ns != 0};
    struct trash_eviction *eviction = &target->trash->eviction;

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
