/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Maintains the count of columns that a file uses. Sizes, syncs and removals
 * ask only those, so a change is durable before it is answered: afterwards the
 * client writes there.
 *
 * The happy path: a client that is about to write beyond the used columns sends
 * USE_COLUMNS. The count only grows.
 */
#include "base/err.h"
#include "server/names/task.h"
#include "server/server.h"

static unsigned count_of(const struct names_task *task)
{
    return task->request->opcode == PROTO_OP_use_columns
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
