/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: the store tells how far the object has storage from the first
 * extent on, and all extents lie in that range.
 *
 * Possible failure modes are: an extent in a hole or beyond the end; a reserve
 * that is nearly gone. An overwrite can take room for its sums, and for its
 * bytes on a file system that copies on write, so it must stop before the name
 * store has none.
 */
#include "server/data/overwrite.h"

#include "base/mem.h"
#include "server/server.h"

#include <stdlib.h>

#define KEPT_PART 8u /* of the reserve, which overwrites leave too */

struct probe {
    struct obj_io io; /* first */
    struct slot *slot;
    unsigned extent; /* the first that may lack storage */
};

static void refuse(struct slot *slot, int rc)
{
    job_fail(slot->job, rc, NULL);
    slot_go_on(slot);
}

static void finish(struct probe *probe, int rc)
{
    struct slot *slot = probe->slot;

    free(probe);
    slot->has_storage = rc == 0;
    if (rc == 0)
        (*slot->step)(slot);
    else
        refuse(slot, rc);
}

static obj_done_fn pass_extents;

static void find_hole(struct probe *probe, uint64_t from)
{
    const struct job *job = probe->slot->job;

    probe->io = (struct obj_io){.verb = OBJ_STAT,
                                .ino = job->ino,
                                .offset = from,
                                .data_out = from,
                                .finds_hole = true,
                                .done = pass_extents};
    obj_submit(job->target->unchecked, &probe->io);
}

static void pass_extents(struct obj_io *io)
{
    struct probe *probe = (struct probe *)io;
    const struct slot *slot = probe->slot;
    const struct obj_io *extent = &slot->extents[probe->extent].io;

    if (io->result < 0 || io->data_out <= io->offset || slot->job->rc != 0 ||
        slot->job->target->is_closing) {
        finish(probe, io->result < 0 ? (int)io->result : -ENOSPC);
        return;
    }
    while (extent->offset + extent->length <= io->data_out) {
        if (++probe->extent == slot->nextents) {
            finish(probe, 0);
            return;
        }
        extent = &slot->extents[probe->extent].io;
        if (extent->offset < io->offset || extent->offset > io->data_out) {
            find_hole(probe, extent->offset);
            return;
        }
    }
    find_hole(probe, io->data_out);
}

static bool has_reserve(struct srv_target *target)
{
    uint64_t total, left;

    return space_code(&target->space) == -ENOSPC &&
           obj_space(target->objects, &total, &left) == 0 &&
           left >= space_reserve(&target->space) / KEPT_PART;
}

void overwrite_check(struct slot *slot)
{
    struct srv_target *target = slot->job->target;
    struct probe *probe;

    if (!has_reserve(target)) {
        refuse(slot, space_code(&target->space));
        return;
    }
    probe = mem_calloc(1, sizeof(*probe));
    if (probe == NULL) {
        refuse(slot, -ENOMEM);
        return;
    }
    probe->slot = slot;
    find_hole(probe, slot->extents[0].io.offset);
}
