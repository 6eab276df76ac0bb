/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * OBJ_NEXT_DATA tells a reader how much of an object it may skip.
 *
 * Lost bytes look like a hole too. So a range counts only if it is a hole in the
 * bytes and in their checksums, on every copy in sync, and if an ordinary read
 * of the object succeeds afterwards. The first unit's checksums have no fixed
 * place, so no hole is looked for there.
 */
#include "server/check/holes.h"
#include "server/names/task.h"
#include "store/sums/format.h"

#include <assert.h>

/* Lies in the `data` of its task. */
struct search {
    struct holes holes; /* first */
    struct names_task *task;
    char byte;
};

static_assert(sizeof(struct search) <= PROTO_INLINE_MAX, "it fits a task");

static void finish(struct obj_io *io)
{
    struct names_task *task = ((struct search *)io)->task;

    task->op.rc = io->result < 0 ? (int)io->result : 0;
    names_task_finish(&task->op);
}

static void sums_searched(struct holes *holes)
{
    struct search *search = (struct search *)holes;
    uint64_t *next = &search->task->rep.obj_next_data.offset;
    uint64_t units = (holes->to - SUMS_FIRST) / SUMS_UNIT_SIZE;

    if (holes->target->is_closing) {
        names_task_finish(&search->task->op);
        return;
    }
    if (units <= *next / SUMS_UNIT_DATA)
        *next = units * SUMS_UNIT_DATA;
    holes->io = (struct obj_io){.verb = OBJ_READ,
                                .ino = holes->ino,
                                .length = 1,
                                .memory = &search->byte,
                                .done = finish};
    obj_submit(holes->target->objects, &holes->io);
}

static void bytes_searched(struct holes *holes)
{
    struct names_task *task = ((struct search *)holes)->task;

    task->rep.obj_next_data.offset = holes->to;
    if (holes->to == holes->from) {
        names_task_finish(&task->op);
        return;
    }
    holes->part = 1;
    holes->from = sums_place(false, holes->from / SUMS_UNIT_DATA);
    holes->done = sums_searched;
    holes_find(holes);
}

void op_obj_next_data(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_obj_next_data *req = &request->body.obj_next_data;
    struct names_task *task =
        names_task_take(target, request, &(struct names_plan){.run = NULL});
    struct search *search = (struct search *)task->data;

    *search = (struct search){.holes = {.target = target,
                                        .ino = req->ino,
                                        .from = req->offset,
                                        .done = bytes_searched},
                              .task = task};
    task->rep.obj_next_data.offset = req->offset;
    task->op.rc = req->ino == 0 || req->offset > INT64_MAX ? -EINVAL : 0;
    if (task->op.rc != 0 || req->offset < SUMS_UNIT_DATA)
        names_task_finish(&task->op);
    else
        holes_find(&search->holes);
}
