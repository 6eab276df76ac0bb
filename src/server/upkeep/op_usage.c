/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * USAGE: lists one page for a quota scan. Either inodes that have a name, with
 * their owners; or objects, with the bytes that they take on the device. These
 * are listed first and then looked at one after the other; unlike CHECK this
 * reads no header. QUOTA_INODES also lists nameless inodes, and says more of each.
 *
 * Possible failure modes are: a shard that cannot be listed (the answer says
 * so); a damaged inode, or an object that cannot be looked at (it counts
 * nothing, and fsck reports it).
 */
#include "base/container.h"
#include "meta/names_key.h"
#include "meta/names_record.h"
#include "proto/wire.h"
#include "server/names/task.h"

#define PAIR_SIZE 16u
#define PAIRS_MAX (PROTO_INLINE_MAX / PAIR_SIZE)

static void put_pair(struct names_task *task, unsigned index, uint64_t ino,
                     uint64_t value)
{
    struct wire_out out = {task->data + index * PAIR_SIZE,
                           task->data + sizeof(task->data)};

    wire_put_u64(&out, ino);
    wire_put_u64(&out, value);
}

static bool add_inode(void *ctx, const void *key, size_t key_len,
                      const void *value, size_t value_len)
{
    struct names_task *task = ctx;
    struct proto_rep_usage *rep = &task->rep.usage;
    struct wire_out out = {task->data + rep->pairs.len,
                           task->data + sizeof(task->data)};
    bool is_plain = task->request->opcode == PROTO_OP_usage;
    struct inode inode;

    if (key_len != 1 + sizeof(rep->after) ||
        names_record_decode(value, value_len, &inode) != 0 ||
        (is_plain && inode.nlink == 0))
        return true;
    rep->after = names_key_number_at(key, 1);
    wire_put_u64(&out, rep->after);
    wire_put_u32(&out, inode.uid);
    wire_put_u32(&out, is_plain ? 0 : inode.gid);
    if (!is_plain) {
        wire_put_u64(&out, inode.parent);
        wire_put_u8(&out, (inode.type == INODE_DIR) * PROTO_INODE_DIR |
                              inode.layout.is_striped * PROTO_INODE_STRIPED |
                              (inode.nlink == 0) * PROTO_INODE_NAMELESS);
    }
    rep->pairs.len = (uint32_t)(out.at - task->data);
    return out.end - out.at >= PROTO_INODE_SIZE;
}

static void run_usage(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_usage *req = &task->request->body.usage;
    struct names_key after = names_key_number(NAMES_INODE, req->after);
    bool is_end = false;

    task->rep.usage = (struct proto_rep_usage){
        .shard = req->shard, .after = req->after, .pairs = {task->data, 0}};
    op->rc = req->of_objects ? 0
                             : names_walk(names, NAMES_INODE, after.bytes,
                                          after.len, add_inode, task, &is_end);
    task->rep.usage.is_end = is_end;
}

static void look_at(struct names_task *task, unsigned index);

/*
 * Store one object's size, and go on to the next. The index of its pair is in
 * `offset`, which a STAT does not use.
 */
static void looked(struct obj_io *io)
{
    struct names_task *task = CONTAINER_OF(io, struct names_task, stat);

    put_pair(task, (unsigned)io->offset, io->ino,
             io->result < 0 ? 0 : io->allocated_out);
    look_at(task, (unsigned)io->offset + 1);
}

static void look_at(struct names_task *task, unsigned index)
{
    struct wire_in in = {task->data + index * PAIR_SIZE,
                         task->data + task->rep.usage.pairs.len};

    task->stat =
        (struct obj_io){.verb = OBJ_STAT, .offset = index, .done = looked};
    if (task->target->is_closing || !wire_get_u64(&in, &task->stat.ino))
        names_task_finish(&task->op);
    else
        obj_submit(task->target->objects, &task->stat);
}

static void list_objects(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    struct proto_rep_usage *rep = &task->rep.usage;
    unsigned n = 0, count = 0;
    uint64_t inos[PAIRS_MAX];

    while (op->rc == 0 && !task->target->is_closing && n < PAIRS_MAX &&
           rep->shard < OBJ_SHARDS) {
        op->rc = obj_list(task->target->objects, rep->shard, false, rep->after,
                          inos, PAIRS_MAX - n, &count);
        for (unsigned i = 0; op->rc == 0 && i < count; i++)
            put_pair(task, n++, rep->after = inos[i], 0);
        if (n < PAIRS_MAX) {
            rep->shard++;
            rep->after = 0;
        }
    }
    rep->is_end = rep->shard >= OBJ_SHARDS;
    rep->pairs.len = op->rc == 0 ? n * PAIR_SIZE : 0;
    look_at(task, 0);
}

void op_usage(struct srv_target *target, struct rpc_request *request)
{
    const struct names_plan plan = {
        .run = run_usage,
        .done = request->body.usage.of_objects ? list_objects : NULL};

    names_task_submit(target, request, &plan);
}
