/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * RAISE_LEVEL stores the cluster's level at one target (base/level.h).
 *
 * The happy path: the names get the format version of the level, durably and on
 * all copies. The caller has asked every server whether it knows that level.
 *
 * The level is no field of the cluster file: a cluster may have no etcd, and the
 * names already reach all copies. Targets are raised one by one, so levels may
 * differ for a while.
 *
 * Possible failure modes are: a level that this server does not know (-ENOTSUP).
 */
#include "base/log.h"
#include "server/names/task.h"

static void run_raise(struct names_op *op, struct names *names)
{
    const struct names_task *task = (struct names_task *)op;

    op->rc = names_level_put(names, task->request->body.raise_level.level);
}

static void raised(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    struct srv_target *target = task->target;

    if (op->rc == 0 && !target->is_closing &&
        task->request->body.raise_level.level > target->level) {
        target->level = task->request->body.raise_level.level;
        log_info("target %u is at level %u now", target->config.target,
                 target->level);
    }
    names_task_finish(op);
}

void op_raise_level(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_raise, .done = raised, .is_write = true, .wants_sync = true};

    if (request->body.raise_level.level > LEVEL_MAX)
        rpc_reply(request, -ENOTSUP, NULL,
                  "the server runs a release that does not know this level");
    else
        names_task_submit(target, request, &plan);
}
