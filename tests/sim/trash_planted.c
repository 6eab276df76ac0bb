/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/trash_planted.h"

#include "meta/names_private.h"
#include "meta/names_trash.h"
#include "server/server.h"

#define WRAP(name) typeof(name) __real_##name, __wrap_##name

WRAP(op_list_columns);
WRAP(op_loss_bound);
WRAP(names_trash_get);
WRAP(names_trash_oldest);
WRAP(names_trash_stamp);

enum trash_fault trash_fault;

void __wrap_op_list_columns(struct srv_target *target,
                            struct rpc_request *request)
{
    if (trash_fault == TRASH_NO_COLUMNS &&
        request->body.list_columns.target != 0)
        request->body.list_columns.target = UINT16_MAX;
    __real_op_list_columns(target, request);
}

void __wrap_op_loss_bound(struct srv_target *target,
                          struct rpc_request *request)
{
    if (trash_fault == TRASH_NO_SETTING)
        rpc_reply(request, -ENOSPC, NULL, NULL);
    else
        __real_op_loss_bound(target, request);
}

int __wrap_names_trash_get(struct names *names, uint64_t ino,
                           const struct names_removal *removal,
                           struct names_trashed *trashed_out)
{
    int rc = __real_names_trash_get(names, ino, removal, trashed_out);

    if (trash_fault == TRASH_EVICTS_LINKS && removal->dir == 0)
        trashed_out->inode.nlink = 0;
    return rc;
}

int __wrap_names_trash_oldest(struct names *names, enum names_queue_kind queue,
                              uint64_t after_ns, struct names_queued *items,
                              unsigned *count_inout)
{
    uint64_t now = clock_wall(names->clock);
    int rc =
        __real_names_trash_oldest(names, queue, after_ns, items, count_inout);

    for (unsigned i = 0;
         trash_fault == TRASH_EXPIRY_BY_TIME && i < *count_inout; i++)
        items[i].age_ns =
            now > items[i].removed_ns ? now - items[i].removed_ns : 0;
    return rc;
}

int __wrap_names_trash_stamp(struct names *names, uint64_t dir,
                             uint64_t *now_ns_inout, bool *is_on_out)
{
    uint64_t now = *now_ns_inout;

    return __real_names_trash_stamp(
        names, dir, trash_fault == TRASH_ORDER_BY_TIME ? &now : now_ns_inout,
        is_on_out);
}
