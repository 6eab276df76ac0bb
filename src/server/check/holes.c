/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each store reads the byte before the range, and tells where its next data is.
 * The other copies are asked only while the hole is not empty.
 */
#include "server/check/holes.h"

#include "server/copies/copies.h"
#include "server/copies/data/forward.h"
#include "server/server.h"

static void answered(struct obj_io *io);

static void prepare_read(struct holes *holes)
{
    holes->io = (struct obj_io){.verb = OBJ_READ,
                                .part = holes->part,
                                .ino = holes->ino,
                                .offset = holes->from - 1,
                                .length = 1,
                                .memory = &holes->byte,
                                .finds_data = true,
                                .done = answered};
}

/* The next copy to ask, or NULL. */
static const struct peer *next_peer(struct holes *holes)
{
    struct copies *copies = holes->target->copies;
    const struct peer *peer;

    while (copies != NULL &&
           (peer = copies_nth_peer(copies, holes->nth++)) != NULL)
        if (peer_has_joined(peer) && !(holes->skips >> peer->self->copy & 1))
            return peer;
    return NULL;
}

static void answered(struct obj_io *io)
{
    struct holes *holes = (struct holes *)io;
    const struct srv_target *target = holes->target;
    uint64_t data = target->is_closing ? 0 : obj_next_data(io);
    const struct peer *peer;
    struct sums_others others;

    if (data < holes->to)
        holes->to = data > holes->from ? data : holes->from;
    peer = holes->to > holes->from ? next_peer(holes) : NULL;
    if (peer == NULL) {
        holes->done(holes);
        return;
    }
    others = forward_others(target->copied);
    prepare_read(holes);
    others.read(others.ctx, holes->nth - 1, &holes->io);
}

void holes_find(struct holes *holes)
{
    holes->to = UINT64_MAX;
    holes->nth = 0;
    prepare_read(holes);
    obj_submit(holes->target->unchecked, &holes->io);
}
