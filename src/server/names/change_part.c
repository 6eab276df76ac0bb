/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a target does as a part of a change that another one leads: FREEZE,
 * THAW, ENTRY_LOCK, ENTRY_SETTLE, RENAME_SETTLE, INODE_SETTLE. All may come twice.
 *
 * The happy path: the handler checks that the name or inode is this target's;
 * the part is one operation of the executor, durable before it is answered, for
 * the leader forgets what was acknowledged. RENAME_SETTLE syncs only if asked to.
 *
 * Possible failure modes are those of names.h, told to the leader.
 */
#include "base/err.h"
#include "server/mounts/mounts.h"
#include "server/names/change.h"
#include "server/names/entry_leases.h"
#include "server/names/reaper.h"
#include "server/names/task.h"

/* Lock a name. The old name of a rename first waits for others' leases. */
static int lock_entry(struct srv_target *target, struct names *names,
                      const struct proto_req_entry_lock *req, uint64_t holder)
{
    struct name name = name_of(req->parent, &req->text);
    struct entry_binding binding = {&name, req->ino, holder};
    struct inode inode;
    int rc;

    if (req->ino == 0)
        return names_lock(names, &name, req->id);
    rc = own_part_check_name(target, names, &name);
    if (rc != 0) /* the leader's client looks the name up again */
        return rc == -ERR_SPLIT || rc == -ERR_NO_PART ? -ERR_FROZEN : rc;
    rc = names_entry_get(names, &name, &inode);
    if (rc == 0 && inode.ino == req->ino && entry_is_leased(inode.type)) {
        names_announce(names, name.parent);
        rc = entry_leases_recall(target->entry_leases, &binding);
    }
    if (rc != 0 && rc != -ENOENT)
        return rc;
    return names_rename_lock(names, &name, req->ino, req->id);
}

static int settle_entry(struct srv_target *target, struct names *names,
                        const struct proto_req_entry_settle *req)
{
    struct name name = name_of(req->parent, &req->text);

    if (!req->is_committed)
        return names_unlock(names, &name, req->id);
    if (req->ino != 0) /* an exchange, perhaps by a mount */
        entry_leases_carry(target->entry_leases,
                           &(struct entry_binding){&name, req->ino, 0},
                           req->type);
    return names_rename_from(names, &name, req->id, req->ino, req->type,
                             req->now_ns);
}

/* INODE_SETTLE, or TRASH_SETTLE, which begins alike. */
static int settle_inode(struct names *names, uint16_t opcode,
                        const union proto_req *body)
{
    const struct proto_req_inode_settle *req = &body->inode_settle;
    struct names_settle_step step = {
        .what = (enum names_settle)req->what,
        .ino = req->ino,
        .id = req->id,
        .floor = req->floor,
        .parent = req->parent,
        .now_ns = req->now_ns,
        .is_held = req->holder != 0,
        .is_replaced = req->is_replaced != 0,
    };

    if (req->what < NAMES_ADD || req->what > NAMES_MOVE)
        return -EINVAL;
    if (opcode == PROTO_OP_trash_settle) {
        step.trash = (struct names_removal){body->trash_settle.dir,
                                            body->trash_settle.removed_ns};
        step.type = body->trash_settle.type;
    }
    return names_settle(names, &step);
}

/* The children of a split inherit the mark, so it does not change meanwhile. A part
 * that is lost keeps its directory from being removed. */
static int mark_directory(const struct srv_target *target, struct names *names,
                          uint64_t dir, bool is_freeze, uint8_t *depth_out)
{
    struct own_part own = {.state.depth = 0};
    int rc = ino_is_splitting(dir)
                 ? own_part_get_whole(target, names, dir, &own)
                 : 0;

    *depth_out = own.state.depth;
    if (rc == -ERR_NO_PART)
        return is_freeze ? -EIO : 0;
    if (rc != 0)
        return rc;
    return is_freeze ? names_freeze(names, dir) : names_thaw(names, dir);
}

int change_part(struct srv_target *target, struct names *names, uint16_t opcode,
                const union proto_req *req, uint8_t *depth_out)
{
    switch (opcode) {
    case PROTO_OP_freeze:
    case PROTO_OP_thaw: /* which is alike */
        return mark_directory(target, names, req->freeze.dir,
                              opcode == PROTO_OP_freeze, depth_out);
    case PROTO_OP_entry_lock:
        return lock_entry(target, names, &req->entry_lock, 0);
    case PROTO_OP_entry_lock_for: /* which begins alike */
        return lock_entry(target, names, &req->entry_lock,
                          req->entry_lock_for.holder);
    case PROTO_OP_entry_settle:
        return settle_entry(target, names, &req->entry_settle);
    case PROTO_OP_inode_settle:
    case PROTO_OP_trash_settle:
        return settle_inode(names, opcode, req);
    default:
        return -ENOTSUP;
    }
}

static bool settles_inode(uint16_t opcode)
{
    return opcode == PROTO_OP_inode_settle || opcode == PROTO_OP_trash_settle;
}

void change_part_done(struct srv_target *target, uint16_t opcode,
                      const union proto_req *req)
{
    if (settles_inode(opcode) && req->inode_settle.what == NAMES_DROP)
        reaper_remove(target->reaper, req->inode_settle.ino,
                      req->inode_settle.holder, req->inode_settle.is_replaced);
}

/*
 * Handlers.
 */

static void run_part(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;

    op->rc = change_part(task->target, names, task->request->opcode,
                         &task->request->body, &task->rep.freeze.depth);
}

/* A repeat writes nothing, so it recalls no grant and can share an earlier sync. */
static void run_rename_settle(struct names_op *op, struct names *names)
{
    const struct proto_req_rename_settle *req =
        &((struct names_task *)op)->request->body.rename_settle;
    struct names_settle_step move = {.what = NAMES_MOVE, .ino = req->ino, .now_ns = req->now_ns};
    struct name name = name_of(req->parent, &req->text);
    uint64_t id;

    op->rc = names_lock_get(names, &name, &id);
    op->is_write = op->rc == 0 && id != 0 && id == req->id;
    if (!op->is_write)
        return;
    if (names_is_home(names, req->ino))
        op->rc = names_settle(names, &move);
    if (op->rc == 0)
        op->rc = names_rename_from(names, &name, id, 0, 0, req->now_ns);
}

static void part_done(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;

    if (op->rc == 0 && !task->target->is_closing)
        change_part_done(task->target, task->request->opcode,
                         &task->request->body);
    names_task_finish(op);
}

static bool is_ours(const struct srv_target *target,
                    const struct rpc_request *request)
{
    const union proto_req *body = &request->body;

    switch (request->opcode) {
    case PROTO_OP_freeze:
        return owns_directory(target, body->freeze.dir);
    case PROTO_OP_thaw:
        return owns_directory(target, body->thaw.dir);
    case PROTO_OP_inode_settle:
    case PROTO_OP_trash_settle:
        return is_home(target, body->inode_settle.ino);
    default:
        return body->entry_lock.parent == 0 ||
               owns_name(target, body->entry_lock.parent,
                         &body->entry_lock.text);
    }
}

/* A step of a replaced primary may arrive after its successor has undone the
 * change: nobody would undo it again. Memory suffices for the terms, for no
 * session outlives this process. */
static bool take_term(struct srv_target *target, uint16_t leader, uint64_t term)
{
    if (term == 0 || cluster_target(target->cluster, leader) == NULL)
        return true;
    if (term < target->leader_terms[leader])
        return false;
    target->leader_terms[leader] = term;
    return true;
}

/* All steps begin alike; those on entries go on with parent and text. */
void op_part(struct srv_target *target, struct rpc_request *request)
{
    bool is_rename = request->opcode == PROTO_OP_rename_settle;
    /* What locks must not be parked: the end of its change could overtake it. */
    const struct names_plan plan = {
        .run = is_rename ? run_rename_settle : run_part,
        .done = part_done,
        .is_write = true,
        .wants_sync = !is_rename || request->body.rename_settle.wants_sync,
        .is_short = is_rename || request->opcode == PROTO_OP_freeze,
        .is_repeatable = request->opcode == PROTO_OP_entry_settle ||
                         request->opcode == PROTO_OP_thaw ||
                         settles_inode(request->opcode)};
    const union proto_req *body = &request->body;

    if (settles_inode(request->opcode) && mounts_are_present(&target->mounts))
        request->body.inode_settle.is_replaced = true; /* for a grace period */
    if (is_ours(target, request) &&
        take_term(target, body->thaw.leader, body->thaw.term))
        names_task_submit(target, request, &plan);
    else
        rpc_reply(request, -ESTALE, NULL, NULL);
}
