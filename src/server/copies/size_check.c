/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each copy is asked for the last byte of the object here and the one behind
 * it. How many of the two come tells which is longer.
 */
#include "server/copies/size_check.h"

#include "base/log.h"
#include "server/copies/forward.h"
#include "server/server.h"

static struct size_check *of_io(struct obj_io *io)
{
    return (struct size_check *)((char *)io - offsetof(struct size_check, io));
}

/* Would its size tell? It has every change of the object; or the object is gone
 * here, and nobody has removed it. */
static bool is_witness(const struct size_check *check, const struct peer *peer)
{
    const struct record *record = check->copies->record;
    unsigned lane = lane_of(check->ino);

    return peer_has_joined(peer) &&
           (!lane_has(&record->lanes->of[peer->self->copy].missing, lane) ||
            (check->is_gone && !lane_has(&record->removals->lanes, lane)));
}

static void judge(struct size_check *check, struct peer *peer, int64_t got)
{
    int64_t same = check->size > 0;

    check->ncompared++;
    if (got > same) {
        check->is_lost = true;
        copies_note_lost(peer, check->ino);
    } else if (got < same) {
        log_warn("object %016llx is lost or cut short on server %s, and is "
                 "copied there again",
                 (unsigned long long)check->ino, peer->self->server->name);
        peer_restore(peer, check->ino);
    }
}

static void ask_next(struct size_check *check);

static void answered(struct obj_io *io)
{
    struct size_check *check = of_io(io);
    struct peer *peer = copies_nth_peer(check->copies, check->nth++);

    if (io->result >= 0 && peer != NULL && is_witness(check, peer))
        judge(check, peer, io->result);
    ask_next(check);
}

static void ask_next(struct size_check *check)
{
    struct sums_others others = forward_others(check->copies->target->copied);
    struct peer *peer;

    while ((peer = copies_nth_peer(check->copies, check->nth)) != NULL &&
           !is_witness(check, peer))
        check->nth++;
    if (peer == NULL || check->is_lost) {
        check->done(check);
        return;
    }
    check->io = (struct obj_io){.verb = OBJ_READ,
                                .ino = check->ino,
                                .offset = check->size - (check->size > 0),
                                .length = 1 + (check->size > 0),
                                .memory = check->bytes,
                                .done = answered};
    others.read(others.ctx, check->nth, &check->io);
}

static void awaited(struct obj_io *io)
{
    ask_next(of_io(io));
}

void size_check_start(struct size_check *check)
{
    struct sums_others others = forward_others(check->copies->target->copied);

    check->is_lost = false;
    check->nth = check->ncompared = 0;
    check->io = (struct obj_io){.done = awaited};
    others.await(others.ctx, &check->io);
}
