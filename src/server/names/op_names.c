/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Operations on names and inodes that are one step in the executor: lookup,
 * getattr, setattr, dir_state. Those that make a name are in op_create.c.
 *
 * The happy path: the handler checks that the name is this target's, takes a
 * task and submits it; run_*() does the work on the names thread, with the
 * request's body as its input; finish() answers on the reactor.
 *
 * A lookup of a file goes on to the object store, so that size and time of a
 * small file come with its record, and its bytes if they are wanted.
 *
 * Operations that take effect once first look for the answer of an earlier
 * try, and keep theirs in the transaction of their effect (reply_cache.c).
 *
 * Possible failure modes are: a request for another target's name (-ESTALE: the
 * client has another map), the codes of names.h, a commit that fails (all of
 * the batch get its code).
 */
#include "base/err.h"
#include "base/mem.h"
#include "rpc/stages.h"
#include "server/access.h"
#include "server/data/data.h"
#include "server/mounts/grants.h"
#include "server/names/acls.h"
#include "server/names/dir_leases.h"
#include "server/names/entry_leases.h"
#include "server/names/task.h"
#include "server/server.h"
#include "server/trash/trash.h"

#include <assert.h>
#include <stddef.h>

int names_tasks_init(struct srv_target *target)
{
    unsigned i, n = target->config.limits.requests_max;

    target->names_all = mem_calloc(n, sizeof(*target->names_all));
    if (target->names_all == NULL)
        return -ENOMEM;
    for (i = 0; i < n; i++) {
        target->names_all[i].target = target;
        target->names_all[i].next = target->names_free;
        target->names_free = &target->names_all[i];
    }
    return 0;
}

/* In a splitting directory, the transaction decides. */
bool owns_name(const struct srv_target *target, uint64_t parent,
               const struct proto_bytes *text)
{
    return ino_is_splitting(parent)
               ? owns_directory(target, parent)
               : cluster_owner(target->cluster, parent,
                               (const char *)text->data,
                               text->len) == target->config.target;
}

bool owns_directory(const struct srv_target *target, uint64_t dir)
{
    struct fanout fanout = cluster_fanout(target->cluster, dir);

    return fanout_slot(&fanout, target->config.target) < fanout.count;
}

void names_task_put(struct names_task *task)
{
    task->next = task->target->names_free;
    task->target->names_free = task;
}

static void answer(struct names_task *task, int rc)
{
    struct srv_target *target = task->target;

    if (rc == 0 && !target->is_closing) {
        if (task->leased_ns != 0 && task->request->caller != NULL)
            access_learn(target->access, task->request,
                         &task->rep.getattr.inode, task->leased_ns);
        if (dir_leases_hold(task) || names_task_sends_bytes(task))
            return;
    }
    if (rc == -ENOSPC && !target->is_closing && space_is_low(&target->space))
        rc = trash_ask_room(target, task->request, NAMES_RECORD_BYTES);
    if (!target->is_closing)
        srv_reply(task->request, rc, &task->rep, task->text);
    names_task_put(task);
}

void names_task_finish(struct names_op *op)
{
    answer((struct names_task *)op, op->rc);
}

/* Drop all that an earlier run has found out: the names may differ by now. */
static void start_afresh(struct names_task *task)
{
    if (task->has_run)
        task->rep = task->first_rep;
    else
        task->first_rep = task->rep;
    task->has_run = true;
    task->text = NULL;
    task->is_fresh = false;
    task->leased_ns = task->held_ns = 0;
    task->request->judged_ino = 0;
}

/* True if the reply has an inode. That is always its first field. */
static bool tells_inode(unsigned opcode)
{
#define NO(...)
#define YES(name) +1
    static const bool tells[] = {
#define X(value, name, flags)                                                  \
    [value] = 0 PROTO_REP_##name(NO, NO, NO, NO, YES, NO),
        PROTO_MSGS(X)
#undef X
    };
#undef YES
#undef NO

    return opcode < sizeof(tells) && tells[opcode];
}

/* A change that was made before a split is answered here all the same. */
static int check_part(struct names_task *task, struct names *names)
{
    const struct rpc_request *request = task->request;
    struct proto_spot spot;
    int rc;

    task->own.dir = 0;
    if (!proto_spot_of(request->opcode, &request->body, &spot))
        return 0;
    rc = own_part_check(task->target, names, &spot, &task->own);
    if (rc == 0 || !task->op.is_write || !names_task_is_decided(task, names))
        return rc;
    task->own.dir = 0;
    return 0;
}

static void run_plan(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;

    start_afresh(task);
    op->rc = check_part(task, names);
    if (op->rc == 0)
        task->run(op, names);
    if (op->rc != 0 || !tells_inode(task->request->opcode))
        return;
    acls_note_rights(task, names);
    dir_leases_note(task);
}

struct names_task *names_task_take(struct srv_target *target,
                                   struct rpc_request *request,
                                   const struct names_plan *plan)
{
    struct names_task *task = target->names_free;

    assert(task != NULL);
    target->names_free = task->next;
    srv_count(target, COUNTER_names_ops, 1);
    task->request = request;
    task->stat = (struct obj_io){.verb = OBJ_STAT};
    task->rep = (union proto_rep){0};
    task->text = NULL;
    task->has_run = false;
    task->leased_ns = task->held_ns = 0;
    task->over_quota =
        quota_refuses_name(&target->quota, request, user_of(request));
    task->run = plan->run;
    task->op.run = run_plan;
    task->op.done = plan->done != NULL ? plan->done : names_task_finish;
    task->op.is_write = plan->is_write;
    task->op.wants_sync = plan->wants_sync;
    task->op.is_short = plan->is_short;
    task->op.is_repeatable = plan->is_repeatable;
    task->op.request = request;
    stages_enter(request, CAPSTAN_STAGE_NAMES);
    return task;
}

void names_task_submit(struct srv_target *target, struct rpc_request *request,
                       const struct names_plan *plan)
{
    names_exec_submit(target->exec,
                      &names_task_take(target, request, plan)->op);
}

void names_task_submit_owned(struct srv_target *target, struct rpc_request *request,
                             uint64_t parent, const struct proto_bytes *text,
                             const struct names_plan *plan)
{
    struct name name = name_of(parent, text);
    int rc = names_check(&name);

    if (rc == 0 && !owns_name(target, parent, text))
        rc = -ESTALE;
    if (rc != 0)
        rpc_reply(request, rc, NULL, NULL);
    else
        names_task_submit(target, request, plan);
}

static struct reply_key key_of(const struct names_task *task)
{
    const struct rpc_request *request = task->request;

    return (struct reply_key){request->client, request->number, request->floor,
                             request->opcode};
}

bool names_task_is_decided(struct names_task *task, struct names *names)
{
    struct reply_key key = key_of(task);

    task->op.rc = reply_recall(names, &key, &task->rep);
    return task->op.rc != -ENOENT;
}

bool names_task_is_decided_for(struct names_task *task, struct names *names,
                               struct inode *inode_inout)
{
    struct inode current;

    if (!names_task_is_decided(task, names))
        return false;
    if (task->op.rc == 0 && task->request->caller != NULL &&
        names_inode_get(names, inode_inout->ino, &current) == 0)
        *inode_inout = current;
    return true;
}

void names_task_keep(struct names_task *task, struct names *names)
{
    struct reply_key key = key_of(task);

    task->op.rc = reply_keep(task->target->replies, names, &key, &task->rep);
    task->op.is_broken = task->op.rc != 0;
}

/*
 * lookup, getattr: an inode, and what its size needs
 */

static bool is_open(const struct rpc_request *request)
{
    return request->opcode == PROTO_OP_lookup_open ||
           request->opcode == PROTO_OP_getattr_open;
}

/* Lease a file to its opener, if this target alone knows its size. */
static void lease_file(struct names_task *task)
{
    const struct inode *inode = &task->rep.getattr.inode;

    if ((inode->state == INODE_SEALED ||
         (inode->state == INODE_WRITABLE && !inode->layout.is_striped &&
          inode->layout.targets[0] == task->target->config.target)) &&
        grants_lease(task->target->grants, inode->ino, LEASE_INODE,
                     task->request->client))
        task->rep.lookup_open.lease_ms = PROTO_LEASE_NS / NS_PER_MS;
}

/* A symbolic link's text comes along, and ACLs unless a file's bytes do. */
static int add_data(struct names_task *task, struct names *names, uint32_t want)
{
    struct proto_rep_getattr *rep = &task->rep.getattr;
    size_t len = 0;
    int rc;

    if (rep->inode.type == INODE_FILE && is_open(task->request))
        lease_file(task);
    if (rep->inode.type == INODE_FILE && want != 0)
        return 0;
    if (rep->inode.type != INODE_SYMLINK)
        return acls_attach(task, names, &rep->inode, &rep->data);
    rc = names_symlink_get(names, rep->inode.ino, (char *)task->data,
                           sizeof(task->data), &len);
    rep->data = (struct proto_bytes){task->data, (uint32_t)len};
    return rc;
}

/* LOOKUP and GETATTR have the same reply. */
static_assert(offsetof(struct proto_rep_lookup, data) ==
                  offsetof(struct proto_rep_getattr, data),
              "replies are alike");

/* No such name: because the directory itself was removed, or is about to be? */
static int why_missing(struct names *names, uint64_t dir)
{
    struct names_dir_state state;
    int rc = names_dir_get(names, dir, &state);

    if (rc != 0)
        return rc;
    return state.frozen != NAMES_ALIVE ? -ERR_GONE : -ENOENT;
}

/* Give the caller its lease on an entry, unless that is about to change. */
static int lease_entry(struct names_task *task, struct names *names,
                       const struct name *name)
{
    const struct rpc_request *request = task->request;
    const struct inode *inode = &task->rep.lookup.inode;
    unsigned ms = request->opcode == PROTO_OP_lookup_leased
                      ? request->body.lookup_leased.lease_ms
                      : 0;
    struct entry_binding binding = {name, inode->ino, request->holder};
    int rc;

    if (ms > PROTO_ENTRY_LEASE_MS)
        ms = PROTO_ENTRY_LEASE_MS;
    if (ms == 0 || !entry_is_leased(inode->type))
        return 0;
    rc = names_lock_check(names, name);
    if (rc == 0 &&
        !entry_leases_grant(task->target->entry_leases, &binding, ms))
        rc = -ERR_BUSY;
    task->rep.lookup_leased.lease_ms = rc == 0 ? (uint16_t)ms : 0;
    return rc == -ERR_BUSY ? 0 : rc;
}

/* Grant a mount the reply's inode, and say so by `flag`. */
static void grant_inode(struct names_task *task, uint8_t flag)
{
    struct rpc_request *request = task->request;

    request->grant.flags &= (uint8_t)~flag; /* this may run twice */
    if (request->is_granted && grants_add_found(task->target->grants, request,
                                                &task->rep.getattr.inode))
        request->grant.flags |= flag;
}

static void run_lookup(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_lookup *req = &task->request->body.lookup;
    struct proto_rep_lookup *rep = &task->rep.lookup;
    struct name name = name_of(req->parent, &req->text);

    op->rc = names_lookup(names, &name, &rep->inode);
    if (op->rc == -ENOENT)
        op->rc = why_missing(names, req->parent);
    if (op->rc == 0)
        op->rc = lease_entry(task, names, &name);
    if (op->rc != 0)
        return;
    rep->is_away = !names_is_home(names, rep->inode.ino);
    if (rep->is_away)
        return;
    grant_inode(task, GRANT_HAS_FOUND);
    op->rc = acls_may_bytes(names, &req->cred, &rep->inode,
                            access_asked(req->may, req->want));
    if (op->rc == 0)
        op->rc = add_data(task, names, req->want);
}

static void run_getattr(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_getattr *req = &task->request->body.getattr;
    struct proto_rep_getattr *rep = &task->rep.getattr;

    op->rc = names_inode_get(names, req->ino, &rep->inode);
    if (op->rc != 0)
        return;
    grant_inode(task, GRANT_HAS_SUBJECT);
    op->rc = acls_may_bytes(names, &req->cred, &rep->inode,
                            access_asked(req->may, req->want));
    if (op->rc == 0)
        op->rc = add_data(task, names, req->want);
}

static void stat_done(struct obj_io *io)
{
    struct names_task *task =
        (struct names_task *)((char *)io - offsetof(struct names_task, stat));

    task->rep.getattr.object_size = io->size_out;
    task->rep.getattr.object_mtime_ns = io->mtime_ns_out;
    if (io->state_out == OBJ_ABSENT) /* since its record was read */
        answer(task, -ERR_BUSY);
    else
        answer(task, io->result < 0 ? (int)io->result : 0);
}

static void ask_stat(struct names_task *task, uint64_t ino, obj_done_fn *done)
{
    task->stat = (struct obj_io){.verb = OBJ_STAT, .ino = ino, .done = done};
    obj_submit(task->target->objects, &task->stat);
}

/* The bytes of a small file are here; its size and time follow. */
static void data_read(struct obj_io *io)
{
    struct names_task *task =
        (struct names_task *)((char *)io - offsetof(struct names_task, stat));

    if (io->result == -ERR_ABSENT) { /* since its record was read */
        answer(task, inode_is_sealed(&task->rep.getattr.inode) ? 0 : -ERR_BUSY);
        return;
    }
    if (io->result < 0 && is_open(task->request))
        io->result = 0; /* the program's read will tell, or mend it */
    if (io->result < 0 || task->target->is_closing) {
        answer(task, io->result < 0 ? (int)io->result : 0);
        return;
    }
    task->rep.getattr.data.data = task->data;
    task->rep.getattr.data.len = (uint32_t)io->result;
    if (io->result < PROTO_INLINE_MAX) /* else it is no whole file */
        srv_count(task->target, COUNTER_bytes_sent, (uint64_t)io->result);
    if (!inode_is_sealed(&task->rep.getattr.inode)) {
        ask_stat(task, io->ino, stat_done);
        return;
    }
    uses_note(&task->target->data->uses, io->ino, (uint64_t)io->result,
              clock_now(task->target->clock));
    answer(task, 0);
}

static uint32_t want_of(const struct names_task *task)
{
    uint32_t want = task->request->opcode == PROTO_OP_getattr ||
                            task->request->opcode == PROTO_OP_getattr_open
                        ? task->request->body.getattr.want
                        : task->request->body.lookup.want;

    if (is_open(task->request) && task->rep.lookup_open.lease_ms == 0 &&
        !inode_is_sealed(&task->rep.lookup_open.inode))
        return 0;
    return want < PROTO_INLINE_MAX ? want : PROTO_INLINE_MAX;
}

static void inode_done(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    const struct inode *inode = &task->rep.getattr.inode;
    uint32_t want = want_of(task);

    if (op->rc != 0 || inode->type != INODE_FILE || task->rep.getattr.is_away ||
        inode->layout.targets[0] != task->target->config.target) {
        names_task_finish(op);
        return;
    }
    if (inode_is_sealed(inode) &&
        (inode->state == INODE_ABSENT || inode->size >= want ||
         inode->layout.is_striped)) {
        names_task_finish(op);
        return;
    }
    if (want == 0 || inode->layout.is_striped) {
        ask_stat(task, inode->ino, stat_done);
        return;
    }
    task->stat = (struct obj_io){.verb = OBJ_READ,
                                 .ino = inode->ino,
                                 .length = want,
                                 .memory = task->data,
                                 .done = data_read};
    obj_submit(task->target->objects, &task->stat);
}

void op_lookup(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_lookup, .done = inode_done, .is_short = true};

    if (is_open(request))
        grants_expect_opens(target->grants);
    names_task_submit_owned(target, request, request->body.lookup.parent,
                            &request->body.lookup.text, &plan);
}

bool is_home(const struct srv_target *target, uint64_t ino)
{
    return ino_home(ino, target->cluster->target_ids) == target->config.target;
}

void names_task_submit_home(struct srv_target *target,
                            struct rpc_request *request, uint64_t ino,
                            const struct names_plan *plan)
{
    if (is_home(target, ino))
        names_task_submit(target, request, plan);
    else
        rpc_reply(request, -ESTALE, NULL, NULL);
}

void op_getattr(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_getattr, .done = inode_done, .is_short = true};

    if (is_open(request))
        grants_expect_opens(target->grants);
    names_task_submit_home(target, request, request->body.getattr.ino, &plan);
}

static void run_is_linked(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    bool is_linked = false;

    op->rc =
        names_is_linked(names, task->request->body.is_linked.ino, &is_linked);
    task->rep.is_linked.is_linked = is_linked;
}

/* Unlike GETATTR it does not look at the object, which may be lost here too. */
void op_is_linked(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_is_linked, .is_short = true};

    names_task_submit_home(target, request, request->body.is_linked.ino, &plan);
}

/*
 * setattr: the object is asked first, for its time is what a new mtime must
 * outlive.
 */

static void run_setattr(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_setattr *req = &task->request->body.setattr;
    struct proto_rep_setattr *rep = &task->rep.setattr;
    struct change change = {req->valid, req->mode,     req->uid,
                            req->gid,   req->atime_ns, req->mtime_ns};
    uint64_t object_ns = task->stat.mtime_ns_out;
    struct inode before;
    struct cred cred;

    if (names_task_is_decided_for(task, names, &rep->inode)) {
        dir_leases_await(task, NULL);
        return;
    }
    op->rc = proto_cred_decode(&req->cred, &cred);
    if (op->rc == 0)
        op->rc = names_inode_get(names, req->ino, &rep->inode);
    if (op->rc == 0)
        op->rc = acls_may_change(names, &cred, &rep->inode, &change);
    if (op->rc == 0 && rep->inode.state != INODE_WRITABLE &&
        ((req->valid & (CHANGE_SIZE | CHANGE_WRITTEN)) ||
         /* No mover of the new owner would know the origin. */
         (inode_is_soft(&rep->inode) && (req->valid & CHANGE_UID) &&
          req->uid != rep->inode.uid)))
        op->rc = -ERR_SEALED;
    before = rep->inode;
    if (op->rc == 0)
        op->rc = acls_apply(task, names, &cred, &change, &rep->inode);
    if (op->rc != 0)
        return;
    dir_leases_await(task, &before);
    if (req->valid & (CHANGE_MTIME | CHANGE_MTIME_NOW))
        rep->inode.object_ns =
            object_ns > req->object_ns ? object_ns : req->object_ns;
    rep->object_size = task->stat.size_out;
    rep->object_mtime_ns = object_ns;
    op->rc = names_inode_put(names, &rep->inode);
    op->is_broken = op->rc != 0 && inode_has_acls(&rep->inode);
    if (op->rc == 0)
        names_task_keep(task, names);
}

static void setattr_stated(struct obj_io *io)
{
    struct names_task *task =
        (struct names_task *)((char *)io - offsetof(struct names_task, stat));

    if (io->result < 0 || task->target->is_closing)
        answer(task, io->result < 0 ? (int)io->result : 0);
    else
        names_exec_submit(task->target->exec, &task->op);
}

void op_setattr(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_setattr, .is_write = true, .is_short = true};
    uint64_t ino = request->body.setattr.ino;

    if (is_home(target, ino))
        ask_stat(names_task_take(target, request, &plan), ino, setattr_stated);
    else
        rpc_reply(request, -ESTALE, NULL, NULL);
}

/*
 * dir_state
 */

static void run_dir_state(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_dir_state *req = &task->request->body.dir_state;
    struct proto_rep_dir_state *rep = &task->rep.dir_state;
    struct names_dir_state state;

    op->rc = req->is_reset ? names_dir_reset(names, req->dir) : 0;
    if (op->rc == 0)
        op->rc = names_dir_get(names, req->dir, &state);
    if (op->rc == 0 && state.pending != 0)
        op->rc = -ERR_BUSY;
    if (op->rc != 0)
        return;
    rep->changed_ns = state.changed_ns;
    rep->entries = state.entries;
    rep->subdirs = state.subdirs;
}

void op_dir_state(struct srv_target *target, struct rpc_request *request)
{
    bool is_reset = request->body.dir_state.is_reset;
    const struct names_plan plan = {
        .run = run_dir_state, .is_write = is_reset, .is_short = true};

    if (owns_directory(target, request->body.dir_state.dir))
        names_task_submit(target, request, &plan);
    else
        rpc_reply(request, -ESTALE, NULL, NULL);
}
