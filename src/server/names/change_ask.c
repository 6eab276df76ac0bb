/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The states of a change in which other parts are asked: LOCK, WALK, SOURCE,
 * PREPARE, SETTLE, UNLOCK, CONFIRM, ABORT. op_change.c tells what they are for.
 *
 * The happy path: a state fills one ask for each part that the change
 * concerns; each is run here, as an operation of the executor, or sent to its
 * target as a call; when the last has answered the state is left. WALK asks
 * one directory after the other.
 *
 * Possible failure modes are those of the parts: the first code is the state's.
 */
#include "base/err.h"
#include "server/names/change.h"
#include "server/names/entry_leases.h"

#include <string.h>

#define WALK_MAX PATH_LEN_MAX /* directories on the way up */

/* The name at the root's home that is locked while a directory moves. */
#define MOVES_PARENT 0
#define MOVES_TEXT "directories"

/*
 * Asking parts.
 */

static void send(struct change_ask *ask, uint16_t id);
static void walk_answered(struct change_task *task, int rc);

static bool ask_next_round(struct change_task *task);

static void answered(struct change_ask *ask, int rc)
{
    struct change_task *task = ask->task;
    struct fanout fanout;

    if (ask->opcode == PROTO_OP_getattr) {
        walk_answered(task, rc);
        return;
    }
    if (task->step_rc == 0)
        task->step_rc = rc;
    if (rc == 0 && !task->target->is_closing &&
        ino_is_splitting(task->intent.victim) &&
        (ask->opcode == PROTO_OP_freeze || ask->opcode == PROTO_OP_thaw)) {
        fanout = cluster_fanout(task->target->cluster, task->intent.victim);
        part_set_add_children(&task->unasked, fanout.count,
                              fanout_slot(&fanout, ask->call.target),
                              ask->depth);
    }
    if (--task->waiting == 0 && !ask_next_round(task))
        change_leave(task);
}

static void run_ask(struct names_op *op, struct names *names)
{
    struct change_ask *ask = (struct change_ask *)op;
    const union proto_req *req = (const union proto_req *)&ask->req;

    if (ask->opcode == PROTO_OP_getattr)
        op->rc = names_inode_get(names, req->getattr.ino, &ask->inode);
    else
        op->rc = change_part(ask->task->target, names, ask->opcode, req,
                             &ask->depth);
}

static void ask_op_done(struct names_op *op)
{
    struct change_ask *ask = (struct change_ask *)op;

    /* A directory leaves nothing to reap, and a sweep would cost a sync. */
    if (op->rc == 0 && !ask->task->target->is_closing && !change_removes_directory(ask->task))
        change_part_done(ask->task->target, ask->opcode,
                         (const union proto_req *)&ask->req);
    answered(ask, op->rc);
}

static void ask_call_done(struct rpc_call *call, int rc,
                          const union proto_rep *rep)
{
    struct change_ask *ask = call->ctx;

    if (rc == -ETIMEDOUT)
        ask->task->unreached = call->target;
    if (rc == 0 && ask->opcode == PROTO_OP_getattr)
        ask->inode = rep->getattr.inode;
    if (rc == 0 &&
        (ask->opcode == PROTO_OP_freeze || ask->opcode == PROTO_OP_thaw))
        ask->depth = rep->freeze.depth;
    answered(ask, rc);
}

/* A part at the leader shares the intent's log, so recovery redoes or undoes it. Only a
 * directory's new parent is synced: after UNLOCK, the walks of others rely on it. */
static void ask_here(struct change_ask *ask)
{
    bool sets_parent = ask->opcode == PROTO_OP_inode_settle &&
                       ask->req.inode_settle.what == NAMES_MOVE &&
                       (ask->task->intent.flags & NAMES_IS_LOCKING);

    ask->op = (struct names_op){.run = run_ask,
                                .done = ask_op_done,
                                .is_write = ask->opcode != PROTO_OP_getattr,
                                .wants_sync = sets_parent,
                                .is_short = true,
                                .request = ask->task->request};
    names_exec_submit(ask->task->target->exec, &ask->op);
}

static void ask_there(struct change_ask *ask, uint16_t id)
{
    struct srv_target *target = ask->task->target;

    if (ask->opcode != PROTO_OP_getattr) { /* all others begin alike */
        ask->req.thaw.leader = target->config.target;
        ask->req.thaw.term = target->record.state.view.term;
    }
    ask->call = (struct rpc_call){
        .target = id,
        .opcode = ask->opcode,
        .req = (const union proto_req *)&ask->req,
        .deadline_ns = clock_now(target->clock) + CALL_TIMEOUT_NS,
        .done = ask_call_done,
        .ctx = ask,
    };
    rpc_call_start(target->rpc, &ask->call);
}

/* Take the state's next free ask, for target `id`. asks_end() sends it. */
static struct change_ask *new_ask(struct change_task *task, uint16_t opcode,
                                  uint16_t id)
{
    struct change_ask *ask = &task->asks[task->waiting++];

    ask->task = task;
    ask->opcode = opcode;
    ask->call.target = id;
    memset(&ask->req, 0, sizeof(ask->req));
    return ask;
}

static void run_nobody(struct names_op *op, struct names *names)
{
    op->rc = -ESTALE;
}

/* A number that no target has issued has no home. */
static void ask_nobody(struct change_ask *ask)
{
    ask->op = (struct names_op){.run = run_nobody, .done = ask_op_done};
    names_exec_submit(ask->task->target->exec, &ask->op);
}

static void send(struct change_ask *ask, uint16_t id)
{
    struct srv_target *target = ask->task->target;

    if (id == target->config.target)
        ask_here(ask);
    else if (cluster_target(target->cluster, id) != NULL)
        ask_there(ask, id);
    else
        ask_nobody(ask);
}

/* A state collects its asks between these two, so that answers which come at
 * once do not end it early, and so that it may have none. */
static void asks_begin(struct change_task *task)
{
    task->waiting = 0;
}

static void asks_end(struct change_task *task)
{
    unsigned n = task->waiting;

    if (n == 0)
        change_leave(task);
    for (unsigned i = 0; i < n; i++)
        send(&task->asks[i], task->asks[i].call.target);
}

static struct proto_bytes bytes_of(const struct name *name)
{
    return (struct proto_bytes){(const uint8_t *)name->text,
                                (uint32_t)name->len};
}

static const struct name moves_name = {MOVES_PARENT, MOVES_TEXT,
                                       sizeof(MOVES_TEXT) - 1};

static uint16_t owner_of(const struct change_task *task,
                         const struct name *name)
{
    return name->parent == MOVES_PARENT ? task->target->cluster->target_ids[0]
                                        : task->intent.source;
}

static void ask_lock(struct change_task *task, const struct name *name,
                     uint64_t ino)
{
    bool is_leased = ino != 0 && entry_is_leased(task->intent.type);
    struct change_ask *ask =
        new_ask(task, is_leased ? PROTO_OP_entry_lock_for : PROTO_OP_entry_lock,
                owner_of(task, name));

    ask->req.entry_lock = (struct proto_req_entry_lock_for){
        .holder = task->holder,
        .parent = name->parent,
        .text = bytes_of(name),
        .ino = ino,
        .id = task->intent.id,
    };
}

static void ask_settle(struct change_task *task, const struct name *name)
{
    const struct names_intent *intent = &task->intent;
    bool is_exchange = (intent->flags & NAMES_IS_EXCHANGE) != 0;
    struct change_ask *ask =
        new_ask(task, PROTO_OP_entry_settle, owner_of(task, name));

    ask->req.entry_settle = (struct proto_req_entry_settle){
        .parent = name->parent,
        .text = bytes_of(name),
        .id = intent->id,
        .is_committed =
            change_is_committed(task) && name->parent != MOVES_PARENT,
        .ino = is_exchange ? intent->victim : 0,
        .type = is_exchange ? (uint8_t)intent->victim_type : 0,
        .now_ns = intent->now_ns,
    };
}

static void ask_rename_settle(struct change_task *task, bool wants_sync)
{
    struct change_ask *ask =
        new_ask(task, PROTO_OP_rename_settle, task->intent.source);

    ask->req.rename_settle = (struct proto_req_rename_settle){
        .parent = task->intent.from.parent,
        .text = bytes_of(&task->intent.from),
        .id = task->intent.id,
        .ino = task->intent.ino,
        .now_ns = task->intent.now_ns,
        .wants_sync = wants_sync,
    };
}

static void ask_inode(struct change_task *task, uint64_t ino,
                      enum names_settle what, uint64_t parent)
{
    const struct names_intent *intent = &task->intent;
    bool is_trash = (intent->flags & NAMES_IS_TRASH) && what != NAMES_MOVE;
    struct change_ask *ask =
        new_ask(task, is_trash ? PROTO_OP_trash_settle : PROTO_OP_inode_settle,
                ino_home(ino, task->target->cluster->target_ids));

    ask->req.inode_settle = (struct proto_req_trash_settle){
        .dir = intent->trash.dir,
        .removed_ns = intent->trash.removed_ns,
        .type = (uint8_t)intent->type,
        .ino = ino,
        .what = (uint8_t)what,
        .id = intent->id,
        .floor = task->floor,
        .parent = parent,
        .now_ns = intent->now_ns,
        .holder = what == NAMES_DROP && (intent->flags & NAMES_IS_HELD)
                      ? intent->holder
                      : 0,
        .is_replaced = what == NAMES_DROP && intent->kind == NAMES_RENAME,
    };
}

/* Add asks for FANOUT_MAX of the victim's targets that are left. */
static void ask_unasked(struct change_task *task)
{
    struct fanout fanout =
        cluster_fanout(task->target->cluster, task->intent.victim);
    uint16_t opcode =
        task->state == CHANGE_ABORT ? PROTO_OP_thaw : PROTO_OP_freeze;
    unsigned slot;

    for (unsigned i = 0; i < FANOUT_MAX && part_set_take(&task->unasked, &slot);
         i++)
        new_ask(task, opcode, fanout_target(&fanout, slot))->req.freeze.dir =
            task->intent.victim;
}

/* The parts of a splitting directory are found by asking, from the first one on. */
static void ask_fanout(struct change_task *task)
{
    uint64_t dir = task->intent.victim;
    unsigned count = ino_is_splitting(dir)
                         ? 1
                         : cluster_fanout(task->target->cluster, dir).count;

    task->unasked = (struct part_set){{0}};
    for (unsigned i = 0; i < count; i++)
        part_set_add(&task->unasked, i);
    ask_unasked(task);
}

/* The first failure ends the freezing. All that answer are thawed, so that they take
 * names again. @return false if the state has no more to ask. */
static bool ask_next_round(struct change_task *task)
{
    if (task->target->is_closing || !change_removes_directory(task) ||
        (task->state != CHANGE_ABORT &&
         (task->state != CHANGE_PREPARE || task->step_rc != 0)))
        return false;
    ask_unasked(task);
    if (task->waiting == 0)
        return false;
    asks_end(task);
    return true;
}

bool change_removes_directory(const struct change_task *task)
{
    return task->intent.victim != 0 && task->intent.victim_type == INODE_DIR &&
           !(task->intent.flags & NAMES_IS_EXCHANGE);
}

/*
 * States that ask.
 */

void change_enter_lock(struct change_task *task)
{
    asks_begin(task);
    if (task->intent.flags & NAMES_IS_LOCKING)
        ask_lock(task, &moves_name, 0);
    asks_end(task);
}

void change_enter_source(struct change_task *task)
{
    if (task->intent.kind != NAMES_RENAME) {
        change_leave(task);
        return;
    }
    asks_begin(task);
    ask_lock(task, &task->intent.from, task->intent.ino);
    asks_end(task);
    changes_confirm(task->target, task->intent.source);
}

void change_enter_prepare(struct change_task *task)
{
    const struct names_intent *intent = &task->intent;

    asks_begin(task);
    if (intent->kind == NAMES_LINK)
        ask_inode(task, intent->ino, NAMES_ADD, 0);
    if (change_removes_directory(task))
        ask_fanout(task);
    asks_end(task);
}

void change_enter_settle(struct change_task *task)
{
    const struct names_intent *intent = &task->intent;

    asks_begin(task);
    if (task->is_lazy) {
        ask_rename_settle(task, false);
        if (ino_home(intent->ino, task->target->cluster->target_ids) !=
            task->intent.source)
            ask_inode(task, intent->ino, NAMES_MOVE, intent->name.parent);
    } else if (intent->kind == NAMES_RENAME) {
        ask_settle(task, &intent->from);
        ask_inode(task, intent->ino, NAMES_MOVE, intent->name.parent);
    }
    if (intent->victim != 0)
        ask_inode(task, intent->victim,
                  intent->flags & NAMES_IS_EXCHANGE ? NAMES_MOVE : NAMES_DROP,
                  intent->from.parent);
    asks_end(task);
}

void change_enter_unlock(struct change_task *task)
{
    asks_begin(task);
    if (task->intent.flags & NAMES_IS_LOCKING)
        ask_settle(task, &moves_name);
    asks_end(task);
}

void change_enter_confirm(struct change_task *task)
{
    asks_begin(task);
    ask_rename_settle(task, true);
    asks_end(task);
}

void change_enter_abort(struct change_task *task)
{
    const struct names_intent *intent = &task->intent;

    asks_begin(task);
    if (intent->kind == NAMES_RENAME)
        ask_settle(task, &intent->from);
    if (intent->kind == NAMES_LINK)
        ask_inode(task, intent->ino, NAMES_CANCEL, 0);
    if (change_removes_directory(task))
        ask_fanout(task);
    if (intent->flags & NAMES_IS_LOCKING)
        ask_settle(task, &moves_name);
    asks_end(task);
}

/*
 * The walk up: from the new parent of what moves to the root, without meeting
 * what moves. Asks of one answer each, so `leave' is put off.
 */

static void walk_on(struct change_task *task);

static void walk_answered(struct change_task *task, int rc)
{
    if (task->target->is_closing)
        return;
    task->walk = task->asks[0].inode.parent;
    if (rc == 0 && ++task->walked < WALK_MAX) {
        walk_on(task);
        return;
    }
    task->step_rc = rc == 0 ? -ERR_BUSY : rc == -ESTALE ? -ENOENT : rc;
    change_leave(task);
}

static void walk_ask(struct change_task *task)
{
    uint16_t id = ino_home(task->walk, task->target->cluster->target_ids);

    asks_begin(task);
    new_ask(task, PROTO_OP_getattr, id)->req.getattr.ino = task->walk;
    asks_end(task);
}

/* The other way of an exchange is walked when the first has ended well. */
static void walk_top(struct change_task *task)
{
    const struct names_intent *intent = &task->intent;

    if ((intent->flags & NAMES_IS_EXCHANGE) && !task->is_second_walk) {
        task->is_second_walk = true;
        task->walk = intent->from.parent;
        walk_on(task);
    } else {
        change_leave(task);
    }
}

static void walk_on(struct change_task *task)
{
    const struct names_intent *intent = &task->intent;
    uint64_t moved = task->is_second_walk ? intent->victim : intent->ino;

    if (task->walk == moved) {
        change_make_void(task, -EINVAL);
        change_leave(task);
    } else if (task->walk == INO_ROOT) {
        walk_top(task);
    } else {
        walk_ask(task);
    }
}

void change_enter_walk(struct change_task *task)
{
    if (!(task->intent.flags & NAMES_IS_LOCKING)) {
        change_leave(task);
        return;
    }
    task->walk = task->intent.name.parent;
    task->walked = 0;
    task->is_second_walk = false;
    walk_on(task);
}
