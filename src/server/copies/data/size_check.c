/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each copy is asked for two bytes: the last one of the local object, and the
 * next. The number of bytes returned shows which object is longer.
 */
#include "server/copies/data/size_check.h"

#include "base/container.h"
#include "base/log.h"
#include "server/copies/data/forward.h"
#include "server/copies/data/peer_io.h"
#include "server/server.h"

static bool is_current(const struct size_check *check, const struct peer *peer)
{
    return !dirty_map_has(peer_missing(peer), lane_of(check->ino));
}

/* True if the object's size on this peer is evidence of a loss. */
static bool may_compare(const struct size_check *check, const struct peer *peer)
{
    return peer_has_joined(peer) && (check->is_gone || is_current(check, peer));
}

static void compare_size(struct size_check *check, const struct peer *peer,
                         int64_t got)
{
    unsigned bit = 1u << peer->self->copy;
    int64_t same = check->size > 0;

    check->compared |= bit;
    check->shorter |= got < same && is_current(check, peer) ? bit : 0;
    check->longer |= got > same ? bit : 0;
    check->is_proven |= got > same && is_current(check, peer);
}

static void restore(struct size_check *check)
{
    if (check->longer != 0) {
        copies_note_lost(check->copies, check->ino, check->longer);
        return;
    }
    for (unsigned i = 0; i < COPIES_MAX; i++) {
        struct peer *peer = &check->copies->peers[i];

        if (!(check->shorter >> i & 1) || !is_peer(check->copies, i))
            continue;
        log_warn("object %016llx is lost or cut short on server %s, and is "
                 "copied there again",
                 (unsigned long long)check->ino, peer->self->server->name);
        peer_restore(peer, check->ino);
    }
}

static void end(struct size_check *check)
{
    if (!check->only_compares)
        restore(check);
    check->done(check);
}

static void home_answered(struct obj_io *io)
{
    struct size_check *check = CONTAINER_OF(io, struct size_check, io);

    check->is_undecided = io->result < 0;
    if (io->result <= 0)
        check->longer = 0;
    end(check);
}

static void all_answered(struct size_check *check)
{
    if (check->longer == 0 || check->is_proven) {
        end(check);
        return;
    }
    check->io = (struct obj_io){.ino = check->ino, .done = home_answered};
    peer_io_ask_home(forward_others(check->copies->target->copied).ctx,
                     &check->io);
}

static void ask_next(struct size_check *check);

static void answered(struct obj_io *io)
{
    struct size_check *check = CONTAINER_OF(io, struct size_check, io);
    struct peer *peer = copies_nth_peer(check->copies, check->nth++);

    if (io->result >= 0 && peer != NULL && may_compare(check, peer))
        compare_size(check, peer, io->result);
    ask_next(check);
}

static void ask_next(struct size_check *check)
{
    struct sums_others others = forward_others(check->copies->target->copied);
    struct peer *peer;

    while ((peer = copies_nth_peer(check->copies, check->nth)) != NULL &&
           !may_compare(check, peer))
        check->nth++;
    if (peer == NULL) {
        all_answered(check);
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
    ask_next(CONTAINER_OF(io, struct size_check, io));
}

void size_check_start(struct size_check *check)
{
    struct sums_others others = forward_others(check->copies->target->copied);

    check->io = (struct obj_io){.done = awaited};
    others.await(others.ctx, &check->io);
}
