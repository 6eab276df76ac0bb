/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a home tells fsck and a target that was promoted by force (loss.h):
 * LIST_COLUMNS pages through the columns of its files, and LOSS_BOUND gives the
 * inode number at which the files from after the promotion begin.
 */
#include "meta/names_key.h"
#include "meta/names_record.h"
#include "meta/names_trash.h"
#include "meta/names_upkeep.h"
#include "proto/records.h"
#include "proto/wire.h"
#include "server/names/task.h"

#define INODES_MAX 16384u /* that a home looks at for one page */

struct listing {
    struct names_task *task;
    unsigned ninodes;
};

static bool add_columns(void *ctx, const void *key, size_t key_len,
                        const void *value, size_t value_len)
{
    struct listing *listing = ctx;
    struct names_task *task = listing->task;
    const struct proto_req_list_columns *req =
        &task->request->body.list_columns;
    struct proto_rep_list_columns *rep = &task->rep.list_columns;
    struct wire_out out = {task->data + rep->columns.len,
                           task->data + sizeof(task->data)};
    struct inode inode;

    if (key_len != 1 + sizeof(rep->after))
        return true;
    rep->after = names_key_number_at(key, 1);
    if (names_record_decode(value, value_len, &inode) == 0 &&
        inode.type == INODE_FILE && !inode_is_sealed(&inode))
        for (unsigned i = 0; i < layout_used(&inode.layout); i++)
            if (req->target == 0 || req->target == inode.layout.targets[i]) {
                wire_put_u64(&out, rep->after);
                wire_put_u32(&out, inode.layout.targets[i]);
            }
    rep->columns.len = (uint32_t)(out.at - task->data);
    return ++listing->ninodes < INODES_MAX &&
           out.end - out.at >= LAYOUT_WIDTH_MAX * PROTO_COLUMN_SIZE;
}

static void run_list(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    uint64_t after = task->request->body.list_columns.after;
    struct names_key key = names_key_number(NAMES_INODE, after);
    struct listing listing = {.task = task};
    bool is_end = false;

    task->rep.list_columns = (struct proto_rep_list_columns){
        .after = after, .columns = {task->data, 0}};
    op->rc = names_walk(names, NAMES_INODE, key.bytes, key.len, add_columns,
                        &listing, &is_end);
    task->rep.list_columns.is_end = is_end;
}

void op_list_columns(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_list};

    names_task_submit(target, request, &plan);
}

static void run_bound(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_loss_bound *req = &task->request->body.loss_bound;
    struct names_trash_state trash = {.serial = 0};
    uint64_t next_ino = 0;
    unsigned level = 0;

    op->rc = names_level_get(names, &level);
    if (op->rc == 0)
        op->rc = names_trash_state(names, &trash);
    if (op->rc == 0)
        op->rc = names_keep_next_ino(names, PROTO_RECORD_BOUND | req->target,
                                     req->promotion, &next_ino);
    task->rep.loss_bound = (struct proto_rep_loss_bound){
        next_ino, (uint8_t)level, trash.serial, trash.keep_s, trash.is_on};
}

void op_loss_bound(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_bound, .is_write = true, .wants_sync = true};

    names_task_submit(target, request, &plan);
}
