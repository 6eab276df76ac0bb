/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Operations that make a name with a new inode: create, mkdir, make, import.
 *
 * The happy path: each is one task (task.h). It first looks for the answer of an
 * earlier try, and keeps its own in the transaction of its effect (reply_cache.c).
 *
 * Possible failure modes are those of op_names.c, a lack of space, and a quota.
 */
#include "base/err.h"
#include "base/hash.h"
#include "proto/parts.h"
#include "server/names/acls.h"
#include "server/names/split_causes.h"
#include "server/names/task.h"

#define MODE_MASK 07777u

/*
 * create, mkdir
 */

/* The files of a part that has not split all begin on one target. So their other
 * columns begin at different places of the ring. */
static void turn_columns(const struct names_task *task, const struct name *name,
                         struct layout *layout)
{
    const struct cluster *cluster = task->target->cluster;
    const struct fanout *fanout = &task->own.fanout;
    unsigned own, others, first;

    if (task->own.dir == 0 || part_is_final(&task->own.part) ||
        cluster_is_closed(cluster, layout->targets[0]) ||
        layout->width > fanout->count ||
        ino_generation(task->own.dir) != members_generation(&cluster->members))
        return;
    own = task->own.part.owner;
    others = fanout->count - 1;
    first = (unsigned)(hash_name(name->parent, name->text, name->len) % others);
    for (unsigned i = 1; i < layout->width; i++)
        layout->targets[i] = fanout_target(
            fanout, (own + 1 + (first + i) % others) % fanout->count);
}

/* Column 0 is here, the others follow in the ring of target ids. */
static int choose_layout(const struct names_task *task, const struct name *name,
                         const struct proto_req_create *req,
                         struct layout *layout_out)
{
    const struct srv_target *target = task->target;
    const struct cluster *cluster = target->cluster;
    unsigned width = req->width != 0 ? req->width : cluster->width;

    if (width > LAYOUT_WIDTH_MAX)
        width = LAYOUT_WIDTH_MAX;
    *layout_out = (struct layout){
        .stripe_size =
            req->stripe_size != 0 ? req->stripe_size : cluster->stripe_size,
        .replicas = 1,
    };
    layout_out->width = (uint16_t)cluster_columns(
        cluster, target->config.target, width, layout_out->targets);
    turn_columns(task, name, layout_out);
    return layout_check(layout_out);
}

static void stamp(const struct srv_target *target, struct inode *inode)
{
    inode->atime_ns = inode->mtime_ns = inode->ctime_ns =
        clock_wall(target->clock);
}

/* Little space is left, or a quota is reached: only what is there already may
 * be opened. */
static bool is_refused(struct names_task *task, struct names *names,
                       const struct name *name)
{
    bool is_low = space_is_low(&task->target->space);
    struct inode inode;

    if ((!is_low && task->over_quota == NULL) ||
        names_lookup(names, name, &inode) != -ENOENT)
        return false;
    task->op.rc = is_low ? space_code(&task->target->space) : -EDQUOT;
    task->text = is_low ? NULL : task->over_quota;
    return true;
}

/* Not made, for it was there: may it be opened? */
static int open_existing(const struct names_task *task, struct names *names)
{
    const struct proto_req_create *req = &task->request->body.create;
    const struct inode *inode = &task->rep.create.inode;

    if (inode->type == INODE_DIR)
        return -EISDIR;
    return task->rep.create.is_away || inode->type != INODE_FILE
               ? 0
               : acls_may_bytes(names, &req->cred, inode, req->may);
}

static void run_create(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_create *req = &task->request->body.create;
    struct name name = name_of(req->parent, &req->text);
    struct inode inode = {
        .type = INODE_FILE,
        .mode = req->mode & MODE_MASK,
        .uid = req->uid,
        .gid = req->gid,
    };

    if (names_task_is_decided_for(task, names, &task->rep.create.inode) ||
        is_refused(task, names, &name))
        return;
    op->rc = choose_layout(task, &name, req, &inode.layout);
    if (op->rc != 0)
        return;
    stamp(task->target, &inode);
    op->rc =
        acls_insert(task, names, &name, (struct names_numbering){0}, &inode);
    task->rep.create.inode = inode;
    task->rep.create.is_away =
        op->rc == -EEXIST && !names_is_home(names, inode.ino);
    if (op->rc == -EEXIST && !req->is_exclusive)
        op->rc = open_existing(task, names); /* as it was */
    else if (op->rc == 0) {
        task->is_fresh = true;
        task->rep.create.is_new = 1;
        names_task_keep(task, names);
    }
}

/* Not for an answer that was recalled: the file may have been written since. The
 * replies of all these requests begin alike. */
static void made(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    const struct inode *inode = &task->rep.create.inode;

    if (op->rc == 0 && task->is_fresh && !task->target->is_closing)
        obj_fresh(task->target->objects, inode->ino);
    if (op->rc == 0 && !task->target->is_closing &&
        (task->is_fresh || task->request->opcode != PROTO_OP_create))
        split_causes_note_name(task->target, &task->own, task->request->holder,
                               inode->type == INODE_FILE ? inode : NULL);
    names_task_finish(op);
}

void op_create(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_create, .done = made, .is_write = true, .is_short = true};

    space_take(&target->space, NAMES_RECORD_BYTES, clock_now(target->clock));
    names_task_submit_owned(target, request, request->body.create.parent,
                            &request->body.create.text, &plan);
}

/* A directory leads away from a closed target: it may use half of the reserve. */
static bool has_room_for_dir(const struct srv_target *target)
{
    return cluster_is_closed(target->cluster, target->config.target) &&
           !space_is_spent(&target->space);
}

/* MKDIR_WIDE begins as MKDIR does, and has the same reply. */
static struct names_numbering numbering_of(const struct names_task *task)
{
    const struct rpc_request *request = task->request;
    const struct cluster *cluster = task->target->cluster;

    if (request->opcode == PROTO_OP_mkdir_wide)
        return (struct names_numbering){.width =
                                            request->body.mkdir_wide.width};
    return (struct names_numbering){
        .is_splitting =
            !(request->body.mkdir.mode & PROTO_MKDIR_NARROW) &&
            cluster->generations[members_generation(&cluster->members)].count >
                1};
}

static void run_mkdir(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_mkdir *req = &task->request->body.mkdir;
    struct name name = name_of(req->parent, &req->text);
    struct inode inode = {
        .type = INODE_DIR,
        .mode = req->mode & MODE_MASK,
        .uid = req->uid,
        .gid = req->gid,
    };

    if (names_task_is_decided_for(task, names, &task->rep.mkdir.inode) ||
        ((task->over_quota != NULL || !has_room_for_dir(task->target)) &&
         is_refused(task, names, &name)))
        return;
    stamp(task->target, &inode);
    op->rc = acls_insert(task, names, &name, numbering_of(task), &inode);
    task->rep.mkdir.inode = inode;
    if (op->rc == 0)
        names_task_keep(task, names);
}

void op_mkdir(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_mkdir, .done = made, .is_write = true, .is_short = true};

    space_take(&target->space, NAMES_RECORD_BYTES, clock_now(target->clock));
    names_task_submit_owned(target, request, request->body.mkdir.parent,
                            &request->body.mkdir.text, &plan);
}

/*
 * make: what has no bytes, or none yet
 */

static int make_inode(struct names_task *task, const struct name *name,
                      struct inode *inode)
{
    const struct proto_req_make *req = &task->request->body.make;
    struct proto_req_create as_created = {0};

    if (req->type == INODE_FILE)
        return choose_layout(task, name, &as_created, &inode->layout);
    if (req->type == INODE_SYMLINK && req->link.len == 0)
        return -EINVAL;
    return req->type == INODE_DIR || req->type > INODE_TYPE_MAX ? -EINVAL : 0;
}

static void run_make(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_make *req = &task->request->body.make;
    struct name name = name_of(req->parent, &req->text);
    bool is_link = req->type == INODE_SYMLINK;
    struct inode inode = {
        .type = req->type,
        .mode = req->mode & MODE_MASK,
        .uid = req->uid,
        .gid = req->gid,
        .special = is_link ? req->link.len : req->special,
    };

    if (inode_takes_acls(&inode))
        inode.special = 0; /* only a device has a number */
    if (names_task_is_decided_for(task, names, &task->rep.make.inode) ||
        is_refused(task, names, &name))
        return;
    op->rc = make_inode(task, &name, &inode);
    if (op->rc != 0)
        return;
    stamp(task->target, &inode);
    op->rc =
        acls_insert(task, names, &name, (struct names_numbering){0}, &inode);
    task->rep.make.inode = inode;
    if (op->rc != 0)
        return;
    if (is_link)
        op->rc =
            names_symlink_put(names, inode.ino, req->link.data, req->link.len);
    op->is_broken = op->rc != 0;
    if (op->rc == 0)
        names_task_keep(task, names);
}

void op_make(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_make, .done = made, .is_write = true, .is_short = true};

    space_take(&target->space, NAMES_RECORD_BYTES, clock_now(target->clock));
    names_task_submit_owned(target, request, request->body.make.parent,
                            &request->body.make.text, &plan);
}

/*
 * import: name, absent file and origin
 */

static void run_import(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_import *req = &task->request->body.import;
    struct name name = name_of(req->parent, &req->text);
    struct inode inode = {
        .type = INODE_FILE,
        .mode = req->mode & MODE_MASK,
        .uid = req->uid,
        .gid = req->gid,
        .parent = req->mode & PROTO_IMPORT_SOFT ? INODE_SOFT : 0,
        .state = req->size > 0 ? INODE_ABSENT : INODE_SEALED,
        .size = req->size,
    };
    struct origin origin;

    if (names_task_is_decided_for(task, names, &task->rep.import.inode) ||
        is_refused(task, names, &name))
        return;
    op->rc = origin_decode(req->origin.data, req->origin.len, &origin);
    if (op->rc == 0)
        op->rc = choose_layout(task, &name, &(struct proto_req_create){0},
                               &inode.layout);
    if (op->rc != 0)
        return;
    inode.layout.is_striped =
        inode.layout.width > 1 && inode.size > inode.layout.stripe_size;
    stamp(task->target, &inode);
    inode.mtime_ns = (int64_t)req->mtime_ns;
    op->rc =
        acls_insert(task, names, &name, (struct names_numbering){0}, &inode);
    task->rep.import.inode = inode;
    if (op->rc != 0)
        return;
    origin.used_ns = inode.ctime_ns;
    op->rc = names_origin_put(names, inode.ino, &origin);
    op->is_broken = op->rc != 0;
    if (op->rc == 0)
        names_task_keep(task, names);
}

void op_import(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_import, .done = made, .is_write = true, .is_short = true};

    space_take(&target->space, NAMES_RECORD_BYTES, clock_now(target->clock));
    names_task_submit_owned(target, request, request->body.import.parent,
                            &request->body.import.text, &plan);
}
