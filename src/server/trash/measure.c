/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Measures the files that have come into the trash. No home knows the size of
 * a file, and a removal must not wait for its columns.
 *
 * The happy path: the oldest unmeasured files are read from their queue. Each
 * asks its used columns in turn: the first one here, the others by OBJ_USAGE. A
 * coded file asks its slices.
 *
 * Possible failure modes are: a column that fails or is silent (it counts
 * nothing, so the trash seems smaller than it is).
 */
#include "server/trash/private.h"

#include "base/container.h"

int trash_measure_find(struct trash_look *look, struct names *names)
{
    struct names_queued records[TRASH_GAUGES];
    int rc;

    look->ngauges = TRASH_GAUGES;
    rc =
        names_trash_oldest(names, NAMES_UNMEASURED, 0, records, &look->ngauges);
    for (unsigned i = 0; i < look->ngauges; i++) {
        struct trash_gauge *gauge = &look->gauges[i];
        struct ec_record coded;

        gauge->record = records[i];
        if (names_inode_get(names, records[i].number, &gauge->inode) != 0)
            gauge->inode = (struct inode){.layout.width = 0};
        gauge->slices.data_count = 0;
        if (inode_is_coded(&gauge->inode) &&
            names_ec_get(names, records[i].number, &coded) == 0)
            gauge->slices = coded.layout;
    }
    return rc;
}

static void ask_column(struct trash_gauge *gauge);

static void add_column(struct trash_gauge *gauge, uint64_t object_size,
                       uint64_t bytes)
{
    const struct layout *layout = &gauge->inode.layout;
    uint64_t end = layout_file_end(layout->stripe_size, layout_columns(layout),
                                   gauge->column, object_size);

    if (gauge->trash->target->is_closing)
        return;
    if (end > gauge->size)
        gauge->size = end;
    gauge->bytes += bytes;
    gauge->column++;
    ask_column(gauge);
}

static void here_done(struct obj_io *io)
{
    if (io->result < 0)
        add_column((struct trash_gauge *)io, 0, 0);
    else
        add_column((struct trash_gauge *)io, io->size_out, io->allocated_out);
}

static void there_done(struct rpc_call *call, int rc,
                       const union proto_rep *rep)
{
    if (rc != 0)
        add_column(call->ctx, 0, 0);
    else
        add_column(call->ctx, rep->obj_usage.size, rep->obj_usage.bytes);
}

/* The trash's bytes are those of one copy, and slices have no others. */
static void slice_done(struct rpc_call *call, int rc,
                       const union proto_rep *rep)
{
    struct trash_gauge *gauge = call->ctx;
    const struct srv_target *target = gauge->trash->target;

    if (target->is_closing)
        return;
    if (rc == 0)
        gauge->bytes +=
            rep->obj_usage.bytes / cluster_lasting_copies(cluster_target(
                                       target->cluster, target->config.target));
    gauge->column++;
    ask_column(gauge);
}

static void ask_target(struct trash_gauge *gauge, uint16_t id)
{
    struct srv_target *target = gauge->trash->target;

    gauge->call = (struct rpc_call){
        .target = id,
        .opcode = PROTO_OP_obj_usage,
        .req = (const union proto_req *)&gauge->req,
        .deadline_ns = clock_now(target->clock) + CALL_TIMEOUT_NS,
        .done = gauge->slices.data_count != 0 ? slice_done : there_done,
        .ctx = gauge};
    rpc_call_start(target->rpc, &gauge->call);
}

static void ask_column(struct trash_gauge *gauge)
{
    struct srv_target *target = gauge->trash->target;
    const struct layout *layout = &gauge->inode.layout;
    bool is_coded = gauge->slices.data_count != 0;
    uint16_t id;

    if (is_coded && gauge->column < ec_slice_count(&gauge->slices)) {
        gauge->req.ino = gauge->slices.slices[gauge->column].object;
        ask_target(gauge, gauge->slices.slices[gauge->column].target);
        return;
    }
    if (is_coded || layout->width == 0 ||
        gauge->column >= layout_used(layout)) {
        if (--gauge->trash->look.nwaiting == 0)
            trash_look_store(gauge->trash);
        return;
    }
    id = layout->targets[gauge->column];
    if (id == target->config.target) {
        gauge->io = (struct obj_io){
            .verb = OBJ_STAT, .ino = gauge->req.ino, .done = here_done};
        obj_submit(target->objects, &gauge->io);
    } else if (cluster_target(target->cluster, id) == NULL) {
        add_column(gauge, 0, 0);
    } else {
        ask_target(gauge, id);
    }
}

void trash_measure_start(struct trash *trash)
{
    struct trash_look *look = &trash->look;

    look->nwaiting = look->ngauges + 1;
    for (unsigned i = 0; i < look->ngauges; i++) {
        struct trash_gauge *gauge = &look->gauges[i];

        gauge->trash = trash;
        gauge->req.ino = gauge->record.number;
        gauge->column = 0;
        gauge->size = inode_is_sealed(&gauge->inode) ? gauge->inode.size : 0;
        gauge->bytes = 0;
        ask_column(gauge);
    }
    if (--look->nwaiting == 0)
        trash_look_store(trash);
}

static void usage_done(struct obj_io *io)
{
    struct names_task *task = CONTAINER_OF(io, struct names_task, stat);

    task->rep.obj_usage =
        (struct proto_rep_obj_usage){io->size_out, io->allocated_out};
    task->op.rc = io->result < 0 ? (int)io->result : 0;
    names_task_finish(&task->op);
}

void op_obj_usage(struct srv_target *target, struct rpc_request *request)
{
    struct names_task *task =
        names_task_take(target, request, &(struct names_plan){.run = NULL});

    task->stat.ino = request->body.obj_usage.ino;
    task->stat.done = usage_done;
    obj_submit(target->objects, &task->stat);
}
