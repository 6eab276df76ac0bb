/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One slot at a time has an object's end, from the question for the size until
 * its bytes are written. It has those bytes already, so no client can stall it.
 */
#include "server/data/append.h"

#include "server/server.h"

static bool is_end_taken(const struct data *data, uint64_t ino)
{
    for (size_t i = 0; i < data->pool.nbuffers; i++) {
        const struct slot *slot = &data->slots_all[i];

        if (slot->share != nullptr && slot->has_end && slot->job->ino == ino)
            return true;
    }
    return false;
}

/* If a file ends with a stripe, the next column may end before, in a hole. */
static bool is_at_end(const struct slot *slot, uint64_t size)
{
    const struct pieces_config *layout = &slot->job->pieces.config;
    uint64_t offset = slot->extents[0].io.offset;

    return size == offset || (size < offset && layout->columns > 1 &&
                              offset % layout->stripe_size == 0);
}

static void size_known(struct obj_io *io)
{
    struct job *job = (struct job *)((char *)io - offsetof(struct job, stat));
    struct slot *slot = job->ctx;

    /* A sealed or absent object refuses the write itself. */
    if (io->result < 0)
        job_fail(job, (int)io->result, nullptr);
    else if (io->state_out == OBJ_OPEN && !is_at_end(slot, io->size_out))
        job_fail(job, slot->begin == 0 ? -EEXIST : -ESTALE,
                 "another client has changed the file's end");
    slot_go_on(slot);
}

void slot_claim_end(struct slot *slot)
{
    struct job *job = slot->job;

    if (job->rc != 0) {
        slot_go_on(slot);
        return;
    }
    if (job->ended < slot->begin || is_end_taken(job->target->data, job->ino)) {
        slot_put_off(slot);
        return;
    }
    slot->has_end = true;
    job->ctx = slot;
    job->stat =
        (struct obj_io){.verb = OBJ_STAT, .ino = job->ino, .done = size_known};
    obj_submit(job->target->objects, &job->stat);
}
