/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Maintains the count of columns that a file uses. Sizes, syncs and removals
 * ask only those, so a change is durable before it is answered: afterwards the
 * client writes there.
 *
 * The happy path: a client that is about to write beyond the used columns sends
 * USE_COLUMNS. The count only grows.
 *
 * Possible failure modes are:
 *
 * - A client of release 0.3 writes to any column of a striped file. So its
 * SET_STRIPED takes all columns, and so does each reply from which it could
 * open the file.
 *
 * - A server of that release refuses a record with a count. Below level 1 a
 * striped file has all columns.
 */
#include "base/err.h"
#include "server/names/task.h"
#include "server/server.h"

static unsigned count_of(const struct names_task *task)
{
    return task->request->opcode == PROTO_OP_use_columns &&
                   task->target->level >= LEVEL_1
               ? task->request->body.use_columns.count
               : LAYOUT_WIDTH_MAX;
}

static bool has_columns(const struct layout *layout, unsigned count)
{
    return layout->is_striped && (layout->used == 0 || count <= layout->used);
}

static int use(struct names *names, struct inode *inode, unsigned count)
{
    if (has_columns(&inode->layout, count))
        return 0;
    layout_use(&inode->layout, count);
    return names_inode_put(names, inode);
}

/* Run USE_COLUMNS or SET_STRIPED, which share their first fields and reply. */
static void run_use(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    struct inode *inode = &task->rep.set_striped.inode;

    op->rc = names_inode_get(names, task->request->body.set_striped.ino, inode);
    if (op->rc == 0 && inode->type != INODE_FILE)
        op->rc = inode->type == INODE_DIR ? -EISDIR : -EINVAL;
    if (op->rc == 0 && inode->state != INODE_WRITABLE)
        op->rc = -ERR_SEALED;
    if (op->rc == 0 && !inode->layout.is_striped && task->over_quota != NULL) {
        op->rc = -EDQUOT;
        task->text = task->over_quota;
    }
    /* Each handle of a new file asks. An empty commit would cost each a flush. */
    op->is_write = op->rc == 0 && !has_columns(&inode->layout, count_of(task));
    if (op->is_write)
        op->rc = use(names, inode, count_of(task));
}

void op_use_columns(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_use,
                                           .is_write = true,
                                           .wants_sync = true,
                                           .is_repeatable = true};

    names_task_submit_home(target, request, request->body.set_striped.ino,
                           &plan);
}

/*
 * Return the inode in a reply from which a client may open the file, or NULL.
 */
static struct inode *opened_inode(struct names_task *task)
{
    switch (task->request->opcode) {
    case PROTO_OP_lookup:
    case PROTO_OP_lookup_leased:
    case PROTO_OP_lookup_open:
        return &task->rep.lookup.inode;
    case PROTO_OP_getattr:
    case PROTO_OP_getattr_open:
        return &task->rep.getattr.inode;
    case PROTO_OP_setattr:
        return &task->rep.setattr.inode;
    case PROTO_OP_create:
        return &task->rep.create.inode;
    case PROTO_OP_want:
        return &task->rep.want.inode;
    default:
        return NULL;
    }
}

static void run_free(struct names_op *op, struct names *names)
{
    struct inode *told = opened_inode((struct names_task *)op), stored;

    op->rc = names_inode_get(names, told->ino, &stored);
    if (op->rc == 0)
        op->rc = use(names, &stored, LAYOUT_WIDTH_MAX);
    else if (op->rc == -ESTALE) /* removed meanwhile */
        op->rc = 0;
    told->layout.used = 0;
}

bool names_task_frees_columns(struct names_task *task)
{
    const struct inode *told = opened_inode(task);

    if ((task->request->features >> PROTO_FEATURE_columns & 1) != 0 ||
        told == NULL || told->layout.used == 0)
        return false;
    task->op.run = run_free;
    task->op.done = names_task_finish;
    task->op.is_write = task->op.wants_sync = true;
    task->op.is_short = false;
    names_exec_submit(task->target->exec, &task->op);
    return true;
}
