/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Makes the primary step down, so that a copy in sync takes over as after a
 * crash, in these cases:
 *
 * - Its device fails.
 *
 * - It has lost an object that the other copy has (data/size_check.h).
 *
 * - Another target reaches the other copy, but not this one; or the other copy
 * reaches a target that this one does not (unreached.h).
 *
 * give_way.h has the cases in which it only falls silent.
 *
 * And a primary that has not been allowed to answer for a while sends clients
 * to the other copies, of which one may serve by now.
 *
 * A primary that has lost an object steps down, and does not fetch it: a fill is
 * paced and outlasts crashes, and half of a fetched object would look newer than
 * the whole one. That costs a takeover, and one message to each other copy at the
 * first look at an empty object.
 */
#include "server/copies/copies.h"

#include "base/log.h"
#include "server/server.h"

#include <errno.h>

#define STALL_NS NS_PER_SEC /* from the end of a lease to a takeover */
/* The primary gives way to a better link only after it has answered for so
 * long: a caller needs some seconds to find the primary again. */
#define STEADY_NS (8 * NS_PER_SEC)
/* The same for this one's link to a target that has just come back. */
#define REACHED_NS (6 * NS_PER_SEC)

void copies_note_failure(struct copies *copies, int rc)
{
    copies->has_failed |= rc == -EIO || rc == -EROFS;
}

bool copies_lack_device(const struct copies *copies)
{
    return copies->has_failed || names_log_has_failed(copies->log);
}

/*
 * Record the object as in flight, so that the next primary fills its lane. So
 * does this one if a holder leaves and comes back, and then finds the loss
 * again.
 */
void copies_note_lost(struct copies *copies, uint64_t ino, unsigned holders)
{
    struct copy_record *record = copies->record;

    in_flight_doubt(&record->lanes->in_flight, ino, record->state.view.term);
    for (unsigned i = 0; i < COPIES_MAX; i++) {
        struct peer *peer = &copies->peers[i];

        if (!(holders >> i & 1) || !peer_has_joined(peer)) {
            peer->losses.may_lack = true;
            continue;
        }
        if (copies->lost_ino != ino)
            log_warn("object %016llx is lost or cut short here; the copy on "
                     "server %s has it. `capstan scrub` looks for others",
                     (unsigned long long)ino, peer->self->server->name);
        copies->lost_ino = ino;
        peer->losses.can_restore = true;
    }
}

static bool is_in_sync(const struct peer *peer)
{
    return peer->is_listed && peer->state == PEER_SYNCED;
}

bool copies_must_yield(const struct copies *copies)
{
    bool lacks_device = copies_lack_device(copies);

    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_in_sync(&copies->peers[i]) &&
            (lacks_device || copies->peers[i].losses.can_restore))
            return true;
    return false;
}

/*
 * True if the peer can take over: it is in sync, and the view lists it by now.
 */
static bool is_heir(const struct peer *peer)
{
    return peer->state == PEER_SYNCED &&
           peer->copies->record->state.view.synced[peer->self->copy] != 0;
}

/*
 * Drop third copies that may lack a lost object: they must neither win the
 * election nor stay in sync under the heir. @return true if one is still
 * listed.
 */
static bool unlist_rivals(struct copies *copies, const struct peer *heir)
{
    bool is_listed = false;

    for (unsigned i = 0; i < COPIES_MAX; i++) {
        struct peer *peer = &copies->peers[i];

        if (!is_peer(copies, i) || peer == heir ||
            (!peer->losses.may_lack && !heir->losses.may_lack))
            continue;
        peer_leave(peer, "a third copy is to restore a lost object");
        is_listed |= peer->is_listed;
    }
    return is_listed;
}

static void yield_for_object(struct copies *copies, const struct peer *heir)
{
    struct copy_record *record = copies->record;

    if (unlist_rivals(copies, heir))
        return;
    marks_set_gaps(record->marks, record->marks->own);
    record->marks->is_stale = 1;
    copies_depose(copies, "it has lost an object");
}

/* Return why the heir is better connected than this copy, or NULL. */
static const char *better_link(const struct peer *heir, uint64_t now)
{
    if (heir->links.is_wanted)
        return "another target does not reach it";
    if (now >= heir->links.reached_ns + REACHED_NS &&
        rpc_is_unreached(heir->copies->target->rpc, heir->links.reached, 0))
        return "another copy reaches a target that this one does not";
    return NULL;
}

static void yield_to(struct copies *copies, const struct peer *heir,
                     uint64_t now)
{
    const char *why = better_link(heir, now);

    if (copies_lack_device(copies)) {
        copies_depose(copies, "its device fails");
        record_distrust(copies->record);
    } else if (heir->losses.can_restore) {
        yield_for_object(copies, heir);
    } else if (why != NULL && now >= copies->stalled_ns + STEADY_NS &&
               copies->handover.stage == HANDOVER_NONE && !copies->is_ending) {
        copies->target->gives_way = true;
        copies_depose(copies, why);
    }
}

void copies_poll_yield(struct copies *copies, uint64_t now)
{
    if (copies_may_answer(copies))
        copies->answered_ns = now;
    else
        copies->stalled_ns = now;
    if (copies_are_together(copies))
        copies->target->unanswered.count = 0;
    give_way_poll(copies, now);
    rpc_redirect(copies->target->rpc, now >= copies->answered_ns + STALL_NS ||
                                          copies->give_way.has_dismissed);
    for (unsigned i = 0; i < COPIES_MAX && !copies->is_deposed; i++)
        if (is_heir(&copies->peers[i]))
            yield_to(copies, &copies->peers[i], now);
}
