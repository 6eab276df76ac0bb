/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Syncs the name store within SYNC_EVERY_NS of a change, even unasked.
 */
#include "server/server.h"

static void synced(struct names_op *op)
{
    struct srv_target *target =
        (struct srv_target *)((char *)op -
                              offsetof(struct srv_target, sync_op));

    target->is_syncing = false;
}

void target_sync(struct srv_target *target)
{
    if (target->is_syncing)
        return;
    target->sync_due_ns = UINT64_MAX;
    target->is_syncing = true;
    target->sync_op = (struct names_op){.run = names_run_nothing,
                                        .done = synced,
                                        .wants_sync = true,
                                        .is_short = true};
    names_exec_submit(target->exec, &target->sync_op);
}

int names_sync_poll(struct srv_target *target, uint64_t now)
{
    if (target->is_syncing || target->exec->unsynced == 0) {
        target->sync_due_ns = UINT64_MAX;
        return 0;
    }
    if (target->sync_due_ns == UINT64_MAX)
        target->sync_due_ns = now + SYNC_EVERY_NS;
    if (now < target->sync_due_ns)
        return 0;
    target_sync(target);
    return 1;
}
