/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * UNLINK, RMDIR, LINK and RENAME: changes of names that may concern several
 * targets, led by the target that owns the name which comes or goes, as a
 * table-driven state machine.
 *
 * The happy path. When all that the change concerns is kept here it is done in
 * one transaction (change_begin.c), and that is the end of it. Else:
 *
 * 1. BEGIN keeps an intent and locks the name; KEEP makes that durable.
 * 2. LOCK and WALK, only when a directory gets another parent or is exchanged: one
 *    such change at a time in the whole cluster, by a lock at the root's home; then the
 *    parents are walked up, lest a directory come to lie in itself.
 * 3. SOURCE: the old name is locked at its owner, where reads of it now wait.
 *    PREPARE: a directory that goes is frozen, if empty, on the targets that
 *    hold its entries; a link is counted at the inode's home.
 * 4. COMMIT: the name comes or goes, and the intent says so, with the answer;
 *    SYNC makes that durable.
 * 5. SETTLE: the old name goes; inodes learn of their names. DETACH, UNLOCK.
 * 6. FORGET the intent, and the name is free. The request is answered.
 *
 * KEEP and SYNC are left out where no other target relies on them (needs_keep(),
 * needs_sync()). The rename of a file between targets is *lazy*: its old name goes
 * without a sync, RELEASE frees the new name, and the request is answered. The intent
 * LINGERs until the old name's target syncs for another rename, or for RETRY_NS.
 * CONFIRM then repeats the step with a sync, and FORGET follows.
 *
 * Possible failure modes are:
 *
 * - A rename is refused for what its new name stands for, or both names stand
 *   for one inode. The caller saw the old name some time ago, so that verdict
 *   counts only after SOURCE, when both names are locked. ABORT follows.
 *
 * - Something refuses, or does not answer in CALL_TIMEOUT_NS, before COMMIT:
 *   ABORT undoes every part; then the intent is forgotten. The request is
 *   answered with the first cause; "busy, later" if that is a target's silence,
 *   since nothing has happened and the client may have more time than we had.
 *
 * - Another client holds a lease on an entry that is to move or go
 *   (entry_leases.h): "busy, later" until the lease has ended. A locked name
 *   gets no lease, so one look before each name is locked suffices.
 *
 * - A target that the request names is known not to be reached (unreached.h):
 *   "busy, later" at once, and nothing is locked. Each "busy" that a silent
 *   target causes names it.
 *
 * - A part cannot be settled, or undone, now: the request is answered all the
 *   same, and the change WAITs and tries again until that target is back. The
 *   names stay locked until then. A rename is "busy, later" for so long: its
 *   caller must not find the old name afterwards.
 *
 * - This target dies: the intent is found at the next start. Committed, it is
 *   settled; not committed, it is undone (presumed abort). A retry of the
 *   request meanwhile finds the answer that was kept, or a locked name: "busy,
 *   later".
 *
 * - Power is lost anywhere: what others rely on is durable before they are
 *   told: the intent before PREPARE, locks and marks before they are
 *   acknowledged, the commit before SETTLE. The old name of a lazy rename can come
 *   back, but with its lock, so lookups wait until CONFIRM has removed it again.
 */
#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "rpc/stages.h"
#include "server/mounts/mounts.h"
#include "server/names/change.h"
#include "server/names/entry_leases.h"
#include "server/names/reaper.h"
#include "server/names/split_causes.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#define RETRY_NS NS_PER_SEC
#define RECOVER_MAX 32 /* intents looked at in one go */

/* The intents found at the start, copied on the names thread. */
struct recovery {
    struct names_op op; /* first */
    struct srv_target *target;
    bool is_running;
    unsigned n;
    uint64_t floor;
    struct {
        struct names_intent intent;
        char texts[2][NAME_LEN_MAX];
    } found[RECOVER_MAX];
};

struct changes {
    struct recovery recovery;
    struct change_task *waiting; /* in WAIT or LINGER, in the order of again_ns */
    unsigned nactive;
    struct change_task tasks[];
};

typedef void enter_fn(struct change_task *task);

static enter_fn enter_begin, enter_keep, enter_sync, enter_commit, enter_release, enter_linger,
    enter_detach, enter_forget, enter_wait, enter_end;

static const struct {
    enter_fn *enter;
    enum change_state on_success, on_failure;
} table[] = {
    [CHANGE_BEGIN] = {enter_begin, CHANGE_KEEP, CHANGE_END},
    [CHANGE_KEEP] = {enter_keep, CHANGE_LOCK, CHANGE_FORGET},
    [CHANGE_LOCK] = {change_enter_lock, CHANGE_WALK, CHANGE_ABORT},
    [CHANGE_WALK] = {change_enter_walk, CHANGE_SOURCE, CHANGE_ABORT},
    [CHANGE_SOURCE] = {change_enter_source, CHANGE_PREPARE, CHANGE_ABORT},
    [CHANGE_PREPARE] = {change_enter_prepare, CHANGE_COMMIT, CHANGE_ABORT},
    [CHANGE_COMMIT] = {enter_commit, CHANGE_SYNC, CHANGE_ABORT},
    [CHANGE_SYNC] = {enter_sync, CHANGE_SETTLE, CHANGE_WAIT},
    [CHANGE_SETTLE] = {change_enter_settle, CHANGE_DETACH, CHANGE_WAIT},
    [CHANGE_DETACH] = {enter_detach, CHANGE_UNLOCK, CHANGE_WAIT},
    [CHANGE_UNLOCK] = {change_enter_unlock, CHANGE_FORGET, CHANGE_WAIT},
    [CHANGE_RELEASE] = {enter_release, CHANGE_LINGER, CHANGE_WAIT},
    [CHANGE_LINGER] = {enter_linger, CHANGE_CONFIRM, CHANGE_CONFIRM},
    [CHANGE_CONFIRM] = {change_enter_confirm, CHANGE_FORGET, CHANGE_WAIT},
    [CHANGE_ABORT] = {change_enter_abort, CHANGE_FORGET, CHANGE_WAIT},
    [CHANGE_FORGET] = {enter_forget, CHANGE_END, CHANGE_WAIT},
    [CHANGE_WAIT] = {enter_wait, CHANGE_ABORT, CHANGE_ABORT},
    [CHANGE_END] = {enter_end, CHANGE_END, CHANGE_END},
};

bool change_is_committed(const struct change_task *task)
{
    return (task->intent.flags & NAMES_IS_COMMITTED) != 0;
}

static void enter(struct change_task *task, enum change_state state)
{
    task->state = state;
    task->step_rc = 0;
    table[state].enter(task);
}

static enum change_state next_state(const struct change_task *task)
{
    if (task->state == CHANGE_BEGIN && task->is_over)
        return CHANGE_END;
    if ((task->state == CHANGE_KEEP || task->state == CHANGE_WAIT) &&
        change_is_committed(task))
        return CHANGE_SYNC;
    if (task->state == CHANGE_SOURCE && task->is_void)
        return CHANGE_ABORT;
    if (task->state == CHANGE_SETTLE && task->is_lazy && task->step_rc == 0)
        return CHANGE_RELEASE;
    return task->step_rc == 0 ? table[task->state].on_success
                              : table[task->state].on_failure;
}

/* The current state is over: where to? What fails when it is committed is tried
 * again, and no matter of the client's. */
void change_leave(struct change_task *task)
{
    if (task->target->is_closing)
        return;
    if (task->state == CHANGE_SOURCE && task->is_void && task->step_rc == 0)
        task->step_rc = task->void_rc;
    if (task->rc == 0 && !change_is_committed(task))
        task->rc = task->step_rc;
    enter(task, next_state(task));
}

/*
 * States of one operation at this target.
 */

static void step_done(struct names_op *op)
{
    struct change_task *task = (struct change_task *)op;

    task->step_rc = op->rc;
    change_leave(task);
}

static void submit_step(struct change_task *task, names_run_fn *run,
                        names_done_fn *done, bool wants_sync)
{
    task->op.run = run;
    task->op.done = done;
    task->op.is_write = run != names_run_nothing;
    task->op.wants_sync = wants_sync;
    task->op.is_short = true;
    task->op.request = task->request;
    stages_enter(task->request, CAPSTAN_STAGE_NAMES);
    names_exec_submit(task->target->exec, &task->op);
}

/* Drop all that an earlier run has found out: the names may differ by now. */
static void start_afresh(struct change_task *task)
{
    task->intent = task->asked;
    task->rep = (union proto_rep){0};
    task->orphan = task->own.dir = 0;
    task->is_void = false;
}

static void run_begin(struct names_op *op, struct names *names)
{
    struct change_task *task = (struct change_task *)op;

    start_afresh(task);
    op->rc = reply_recall(names, &task->key, &task->rep);
    task->is_over = op->rc == 0;
    if (op->rc == -ENOENT && task->over_quota != NULL)
        op->rc = -EDQUOT;
    else if (op->rc == -ENOENT)
        op->rc = task->unreached != 0 ? -ERR_BUSY : change_begin(task, names);
    else if (op->rc == 0 && task->intent.kind == NAMES_RENAME)
        op->rc = names_lock_check(names, &task->intent.name); /* settled? */
}

/* What the transaction did, it did not when it failed. */
static void begun(struct names_op *op)
{
    struct change_task *task = (struct change_task *)op;

    if (op->rc != 0) {
        task->is_over = true;
        task->orphan = 0;
        task->intent.flags &= ~(unsigned)NAMES_IS_COMMITTED;
    }
    step_done(op);
}

static void enter_begin(struct change_task *task)
{
    task->asked = task->intent;
    submit_step(task, run_begin, begun, false);
}

/* True if other targets may hold locks or marks that only the intent would undo. */
static bool needs_keep(const struct change_task *task)
{
    if (task->intent.kind != NAMES_RENAME)
        return task->intent.kind != NAMES_UNLINK;
    return task->intent.source != task->target->config.target ||
           (task->intent.flags & NAMES_IS_LOCKING) ||
           change_removes_directory(task);
}

/* An rmdir at the directory's home tells no other target of its commit. If that is lost,
 * recovery thaws the directory. */
static bool needs_sync(const struct change_task *task)
{
    return task->intent.kind != NAMES_RMDIR || !is_home(task->target, task->intent.victim);
}

static void sync_if(struct change_task *task, bool is_needed)
{
    if (is_needed)
        submit_step(task, names_run_nothing, step_done, true);
    else
        change_leave(task);
}

static void enter_keep(struct change_task *task)
{
    sync_if(task, needs_keep(task));
}

static void enter_sync(struct change_task *task)
{
    sync_if(task, needs_sync(task));
}

static void run_commit(struct names_op *op, struct names *names)
{
    struct change_task *task = (struct change_task *)op;

    op->rc = change_commit(task, names);
    if (op->rc != 0)
        return;
    task->intent.flags |= NAMES_IS_COMMITTED;
    op->rc = names_intent_put(names, &task->intent);
    if (op->rc == 0)
        op->rc = reply_keep(task->target->replies, names, &task->key, &task->rep);
    op->is_broken = op->rc != 0;
}

/* A directory is never lazy: once it has moved on, a repeated SETTLE would give it a
 * former parent. Half of the tasks stay free for new requests. */
static bool may_be_lazy(const struct change_task *task)
{
    const struct srv_target *target = task->target;

    return task->intent.kind == NAMES_RENAME &&
           task->intent.type != INODE_DIR &&
           !(task->intent.flags & NAMES_IS_EXCHANGE) &&
           task->intent.source != target->config.target &&
           target->changes->nactive <= target->config.limits.requests_max / 2;
}

static void committed(struct names_op *op)
{
    struct change_task *task = (struct change_task *)op;

    if (op->rc != 0)
        task->intent.flags &= ~(unsigned)NAMES_IS_COMMITTED;
    task->is_lazy = op->rc == 0 && may_be_lazy(task);
    step_done(op);
}

static void enter_commit(struct change_task *task)
{
    if (rpc_has_expired(task->request)) {
        task->step_rc = -ERR_BUSY;
        change_leave(task);
        return;
    }
    submit_step(task, run_commit, committed, false);
}

static void run_detach(struct names_op *op, struct names *names)
{
    struct names_intent *intent = &((struct change_task *)op)->intent;

    intent->victim = 0;
    op->rc = names_intent_put(names, intent);
}

/* After UNLOCK, the directory at the old name can move on without this target. A repeated
 * SETTLE would then give it a former parent. */
static void enter_detach(struct change_task *task)
{
    if (change_exchanges_directory(task))
        submit_step(task, run_detach, step_done, true);
    else
        change_leave(task);
}

/* The victim is settled. Recovery must not hold it again for a client that has closed it. */
static void run_release(struct names_op *op, struct names *names)
{
    struct names_intent *intent = &((struct change_task *)op)->intent;

    intent->victim = 0;
    op->rc = intent->victim_type != 0 ? names_intent_put(names, intent) : 0;
    if (op->rc == 0)
        op->rc = names_unlock(names, &intent->name, intent->id);
}

static void enter_release(struct change_task *task)
{
    assert(change_is_committed(task) && !(task->intent.flags & NAMES_IS_LOCKING));
    submit_step(task, run_release, step_done, false);
}

static void run_forget(struct names_op *op, struct names *names)
{
    op->rc = names_intent_end(names, &((struct change_task *)op)->intent);
}

static void enter_forget(struct change_task *task)
{
    submit_step(task, run_forget, step_done, false);
}

/*
 * The others.
 */

static bool is_same_name(const struct name *a, const struct name *b)
{
    return a->parent == b->parent && a->len == b->len &&
           memcmp(a->text, b->text, a->len) == 0;
}

/* What this change waits for, or an earlier one that has locked its name. */
static uint16_t find_unreached(const struct change_task *task)
{
    const struct srv_target *target = task->target;

    for (unsigned i = 0; i < target->config.limits.requests_max; i++) {
        const struct change_task *other = &target->changes->tasks[i];

        if (other->is_active && other->unreached != 0 &&
            is_same_name(&other->intent.name, &task->intent.name) &&
            rpc_is_unreached(target->rpc, other->unreached, 0))
            return other->unreached;
    }
    return 0;
}

static void answer(struct change_task *task)
{
    int rc = task->rc == -ETIMEDOUT ? -ERR_BUSY : task->rc;
    char text[PROTO_TEXT_MAX];
    uint16_t id = 0;

    if (task->request == NULL)
        return;
    if (rc == -ERR_BUSY && task->target->unreached.target != 0)
        id = find_unreached(task);
    if (id != 0)
        unreached_say(task->target, id, text);
    if (rc == 0 && (task->intent.kind == NAMES_LINK ||
                    (task->intent.kind == NAMES_RENAME &&
                     task->intent.from.parent != task->intent.name.parent)))
        split_causes_note_name(task->target, &task->own, task->holder, NULL);
    rpc_reply(task->request, rc, &task->rep,
              id != 0         ? text
              : rc == -EDQUOT ? task->over_quota
                              : NULL);
    task->request = NULL;
}

static void enter_linger(struct change_task *task)
{
    answer(task);
    task->again_ns = clock_now(task->target->clock) + RETRY_NS;
    DL_APPEND(task->target->changes->waiting, task);
}

static void enter_wait(struct change_task *task)
{
    if (task->intent.kind == NAMES_RENAME && change_is_committed(task))
        task->rc = -ERR_BUSY;
    task->is_lazy = false;
    enter_linger(task);
}

/* A file lost its last name here, in one transaction. */
static void note_orphan(struct change_task *task)
{
    struct reaper *reaper = task->target->reaper;
    bool is_held = task->intent.flags & NAMES_IS_HELD;

    if (task->orphan == 0)
        return;
    if (task->is_unrecorded)
        reaper_kick_unrecorded(reaper, task->orphan);
    else
        reaper_remove(reaper, task->orphan, is_held ? task->intent.holder : 0,
                      task->keeps_victim);
}

static void enter_end(struct change_task *task)
{
    struct srv_target *target = task->target;

    note_orphan(task);
    answer(task);
    task->is_active = false;
    target->changes->nactive--;
    task->next = target->changes_free;
    target->changes_free = task;
    if (task->is_recovered)
        changes_recover(target);
}

static void set_name(struct name *name, char *text, const struct name *from)
{
    memcpy(text, from->text, from->len);
    *name = (struct name){from->parent, text, from->len};
}

static struct change_task *task_take(struct srv_target *target,
                                     const struct names_intent *intent)
{
    struct change_task *task = target->changes_free;

    target->changes_free = task->next;
    memset(task, 0, offsetof(struct change_task, asks));
    task->target = target;
    task->is_active = true;
    target->changes->nactive++;
    task->intent = *intent;
    set_name(&task->intent.name, task->texts[0], &intent->name);
    if (intent->from.len > 0)
        set_name(&task->intent.from, task->texts[1], &intent->from);
    return task;
}

static bool has_home(const struct srv_target *target, uint64_t ino)
{
    return cluster_target(target->cluster,
                          ino_home(ino, target->cluster->target_ids)) != NULL;
}

/* The old name's owner or the inode's home, if it is not reached; else 0. */
static uint16_t unreached_part(const struct srv_target *target,
                               const struct names_intent *intent)
{
    uint16_t id = ino_home(intent->ino, target->cluster->target_ids);

    if (target->unreached.target == 0)
        return 0;
    if (!rpc_is_unreached(target->rpc, id, 0) && intent->kind == NAMES_RENAME)
        id = intent->source;
    return rpc_is_unreached(target->rpc, id, 0) ? id : 0;
}

/* Judge the names, take a task, begin. */
static void start(struct srv_target *target, struct rpc_request *request,
                  struct names_intent *intent, unsigned rename_flags,
                  uint64_t wanted)
{
    struct change_task *task;
    int rc = names_check(&intent->name);

    if (rc == 0 && intent->kind == NAMES_RENAME)
        rc = names_check(&intent->from);
    if (rc == 0 &&
        !owns_name(target, intent->name.parent, &request->body.lookup.text))
        rc = -ESTALE;
    if (rc == 0 && intent->ino != 0 && !has_home(target, intent->ino))
        rc = -ESTALE;
    if (rc == 0 && target->changes_free == NULL)
        rc = -ERR_BUSY;
    if (rc != 0) {
        rpc_reply(request, rc, NULL, NULL);
        return;
    }
    srv_count(target, COUNTER_names_ops, 1);
    intent->now_ns = clock_wall(target->clock);
    intent->holder = request->client;
    task = task_take(target, intent);
    task->request = request;
    task->rename_flags = rename_flags;
    task->wanted = wanted;
    task->user = user_of(request);
    task->over_quota = quota_refuses_name(&target->quota, request, task->user);
    task->holder = request->holder;
    task->is_mount = request->holder != request->client;
    task->keeps_victim =
        intent->kind == NAMES_RENAME || mounts_are_present(&target->mounts);
    task->unreached = unreached_part(target, intent);
    task->key = (struct reply_key){request->client, request->number,
                                  request->floor, request->opcode};
    enter(task, CHANGE_BEGIN);
}

void op_unlink(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_unlink *req = &request->body.unlink;
    struct names_intent intent = {
        .kind = NAMES_UNLINK,
        .flags = req->is_held ? NAMES_IS_HELD : 0,
        .name = name_of(req->parent, &req->text),
    };

    start(target, request, &intent, 0, req->only);
}

void op_rmdir(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_rmdir *req = &request->body.rmdir;
    struct names_intent intent = {
        .kind = NAMES_RMDIR,
        .name = name_of(req->parent, &req->text),
    };

    start(target, request, &intent, 0, req->only);
}

void op_link(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_link *req = &request->body.link;
    struct names_intent intent = {
        .kind = NAMES_LINK,
        .name = name_of(req->parent, &req->text),
        .ino = req->ino,
        .type = req->type,
    };

    if (req->type == INODE_DIR || req->type < INODE_FILE ||
        req->type > INODE_TYPE_MAX)
        rpc_reply(request, req->type == INODE_DIR ? -EPERM : -EINVAL, NULL,
                  NULL);
    else
        start(target, request, &intent, 0, 0);
}

/* A link that uses up a trash record. */
void op_undelete(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_undelete *req = &request->body.undelete;
    struct names_intent intent = {
        .kind = NAMES_LINK,
        .flags = NAMES_IS_TRASH,
        .name = name_of(req->parent, &req->text),
        .ino = req->ino,
        .type = req->type,
        .trash = {req->dir, req->removed_ns},
    };

    if (req->ino == 0 || req->dir == 0)
        rpc_reply(request, -ESTALE, NULL, NULL);
    else
        start(target, request, &intent, 0, 0);
}

/* Return the target of a rename's old name, at the depth that the client has found. */
static uint16_t source_of(const struct srv_target *target,
                          const struct name *from, unsigned depth_told)
{
    struct fanout fanout = cluster_fanout(target->cluster, from->parent);
    uint64_t place = hash_place(hash_name(from->parent, from->text, from->len));

    if (!ino_is_splitting(from->parent) || depth_told == 0)
        return change_owner(target, from);
    return fanout_target(
        &fanout,
        part_at(fanout.count, fanout_index(&fanout, place), depth_told - 1)
            .owner);
}

void op_rename(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_rename *req = &request->body.rename;
    unsigned flags = ino_is_splitting(req->from_parent)
                         ? req->flags % (1u << PROTO_RENAME_DEPTH_SHIFT)
                         : req->flags;
    struct names_intent intent = {
        .kind = NAMES_RENAME,
        .flags = req->is_held ? NAMES_IS_HELD : 0,
        .name = name_of(req->parent, &req->text),
        .from = name_of(req->from_parent, &req->from_text),
        .ino = req->ino,
        .type = req->type,
    };

    if (ino_is_splitting(req->from_parent))
        intent.flags |= NAMES_HAS_SOURCE;
    intent.source =
        source_of(target, &intent.from, req->flags >> PROTO_RENAME_DEPTH_SHIFT);
    if (req->type < INODE_FILE || req->type > INODE_TYPE_MAX || flags > 2)
        rpc_reply(request, -EINVAL, NULL, NULL);
    else
        start(target, request, &intent, flags, req->victim);
}

/*
 * After a restart.
 */

static bool note_intent(void *ctx, const struct names_intent *intent)
{
    struct recovery *recovery = ctx;
    unsigned n = recovery->n;

    if (n == RECOVER_MAX)
        return false;
    if (n == 0)
        recovery->floor = intent->id;
    recovery->found[n].intent = *intent;
    memcpy(recovery->found[n].texts[0], intent->name.text, intent->name.len);
    memcpy(recovery->found[n].texts[1], intent->from.text, intent->from.len);
    recovery->found[n].intent.name.text = recovery->found[n].texts[0];
    recovery->found[n].intent.from.text = recovery->found[n].texts[1];
    recovery->n++;
    return true;
}

static void run_recovery(struct names_op *op, struct names *names)
{
    struct recovery *recovery = (struct recovery *)op;

    recovery->n = 0;
    op->rc = names_intents(names, note_intent, recovery);
}

static bool is_known(const struct srv_target *target, uint64_t id)
{
    for (unsigned i = 0; i < target->config.limits.requests_max; i++)
        if (target->changes->tasks[i].is_active &&
            target->changes->tasks[i].intent.id == id)
            return true;
    return false;
}

static void recovery_done(struct names_op *op)
{
    struct recovery *recovery = (struct recovery *)op;
    struct srv_target *target = recovery->target;
    struct change_task *task;
    unsigned i;

    recovery->is_running = false;
    for (i = 0; op->rc == 0 && i < recovery->n; i++) {
        if (target->is_closing || target->changes_free == NULL ||
            is_known(target, recovery->found[i].intent.id))
            continue;
        task = task_take(target, &recovery->found[i].intent);
        task->floor = recovery->floor;
        task->is_recovered = true;
        if (task->intent.kind == NAMES_RENAME &&
            !(task->intent.flags & NAMES_HAS_SOURCE))
            task->intent.source = change_owner(target, &task->intent.from);
        enter(task, change_is_committed(task) ? CHANGE_SYNC : CHANGE_ABORT);
    }
}

void changes_recover(struct srv_target *target)
{
    struct recovery *recovery = &target->changes->recovery;

    if (recovery->is_running)
        return;
    recovery->is_running = true;
    recovery->target = target;
    recovery->op =
        (struct names_op){.run = run_recovery, .done = recovery_done};
    names_exec_submit(target->exec, &recovery->op);
}

int changes_init(struct srv_target *target)
{
    unsigned i, n = target->config.limits.requests_max;
    size_t last_id = target->cluster->target_ids[target->cluster->ntargets - 1];

    target->leader_terms = mem_calloc(last_id + 1, sizeof(uint64_t));
    target->changes = mem_calloc(1, sizeof(*target->changes) +
                                        n * sizeof(target->changes->tasks[0]));
    target->entry_leases = entry_leases_create(target->clock, true);
    target->dir_leases =
        entry_leases_create(target->clock, !target->exec->standing.is_new);
    if (target->changes == NULL || target->leader_terms == NULL ||
        target->entry_leases == NULL || target->dir_leases == NULL)
        return -ENOMEM;
    for (i = 0; i < n; i++) {
        target->changes->tasks[i].next = target->changes_free;
        target->changes_free = &target->changes->tasks[i];
    }
    return 0;
}

void changes_fini(struct srv_target *target)
{
    free(target->changes);
    free(target->leader_terms);
    entry_leases_destroy(&target->entry_leases);
    entry_leases_destroy(&target->dir_leases);
}

static void resume(struct change_task *task)
{
    assert(task->state == CHANGE_WAIT || task->state == CHANGE_LINGER);
    DL_DELETE(task->target->changes->waiting, task);
    change_leave(task);
}

void changes_confirm(struct srv_target *target, uint16_t source)
{
    for (struct change_task *task = target->changes->waiting, *next; task != NULL; task = next) {
        next = task->next;
        if (task->state == CHANGE_LINGER && task->intent.source == source)
            resume(task);
    }
}

int changes_poll(struct srv_target *target, uint64_t now)
{
    int n = 0;

    for (; changes_next_timer(target) <= now; n++)
        resume(target->changes->waiting);
    return n;
}

uint64_t changes_next_timer(const struct srv_target *target)
{
    return target->changes->waiting != NULL ? target->changes->waiting->again_ns : UINT64_MAX;
}
