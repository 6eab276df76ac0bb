/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sends a whole file with the answer to LOOKUP_OPEN, as a GATHER of one extent would.
 *
 * The lookup has checked the right to read, and its lease keeps the bytes as they are.
 * After any failure the open is answered without them, and the program's read tells why.
 */
#include "server/data/data.h"
#include "server/names/task.h"

static slot_step_fn *const steps[] = {slot_start_extents, slot_take_sums,
                                      slot_start_moves, NULL};

/* Bytes that a connection has lost fail the client's check of the sums. */
static void answer(struct job *job)
{
    struct names_task *task = job->ctx;
    struct proto_rep_lookup_open *rep = &task->rep.lookup_open;

    if (job->rc == 0) {
        srv_count(job->target, COUNTER_bytes_sent, job->bytes);
        rep->moved = (uint32_t)job->bytes;
        rep->data =
            (struct proto_bytes){(const uint8_t *)job->sums,
                                 job->nsums * (uint32_t)sizeof(*job->sums)};
    }
    names_task_finish(&task->op);
}

bool names_task_sends_bytes(struct names_task *task)
{
    struct proto_req_lookup_open *req = &task->request->body.lookup_open;
    const struct proto_rep_lookup_open *rep = &task->rep.lookup_open;
    const struct inode *inode = &rep->inode;
    uint64_t size = inode_is_sealed(inode) ? inode->size : rep->object_size;
    uint8_t *at = task->extent;
    struct job *job;

    if (task->request->opcode != PROTO_OP_lookup_open || rep->lease_ms == 0 ||
        req->want == 0 || size <= req->want || size > req->span ||
        size > PROTO_OPEN_BYTES_MAX || req->addr + size < req->addr ||
        inode->layout.is_striped)
        return false;
    req->span = 0; /* so that the task ends the next time */
    proto_extent_encode(
        &(struct proto_extent){.ino = inode->ino, .length = (uint32_t)size},
        at);
    srv_count(task->target, COUNTER_reads, 1);
    job = job_take(task->target, task->request);
    job->verb = OBJ_READ;
    job->steps = steps;
    job->answer = answer;
    job->ctx = task;
    job->has_sums = job->is_compared_later = true;
    job->nsums_most = PROTO_SUMS_MAX;
    job->is_early = net_caps(task->target->net)->send_after_write;
    job->key = req->key;
    job->addr = req->addr;
    pieces_init_extents(&job->pieces,
                        (struct proto_bytes){at, PROTO_EXTENT_SIZE}, size);
    job_want_slot(job);
    return true;
}
