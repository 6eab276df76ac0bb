/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path of a turn: keep the view up to date (election/view_update.c),
 * follow the map (map_change.c), and let each peer do what its state asks for
 * (peer.c).
 *
 * Possible failure modes are:
 *
 * - The device here fails, or has lost an object: the primary stops, so that a
 *   copy in sync takes over (election/step_down.c).
 * - A peer, or the view, knows of a later term: the primary stops.
 * - The registry does not answer: the view stays as it is. If a listed copy is
 *   away, the target waits.
 */
#include "server/copies/copies.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/number.h"
#include "server/copies/data/forward.h"
#include "server/copies/fills/fill.h"
#include "server/server.h"
#include "server/witness.h"

static uint64_t now_of(const struct copies *copies)
{
    return clock_now(copies->target->clock);
}

static struct copy_state *state_of(const struct copies *copies)
{
    return &copies->record->state;
}

void copies_depose(struct copies *copies, const char *why)
{
    if (copies->is_deposed)
        return;
    log_warn("target %u: this copy stops serving: %s",
             copies->target->config.target, why);
    copies->is_deposed = true;
    state_of(copies)->leads = 0;
    record_keep(copies->record);
}

/*
 * What the peers allow.
 */

bool copies_list_stranger(const struct copies *copies)
{
    const struct view *view = &state_of(copies)->view;

    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (i != copies->self && !is_peer(copies, i) && view->synced[i] != 0)
            return true;
    return false;
}

bool copies_hold_leases(const struct copies *copies)
{
    uint64_t now = now_of(copies);
    const struct peer *peer;

    for (unsigned i = 0; i < COPIES_MAX; i++) {
        peer = &copies->peers[i];
        if (peer->is_listed && (peer->state != PEER_SYNCED ||
                                now >= peer->heard_ns + COPY_LEASE_NS))
            return false;
    }
    return !copies->is_deposed && !copies_list_stranger(copies);
}

bool copies_may_answer(const struct copies *copies)
{
    return copies_hold_leases(copies) && !copies_must_yield(copies);
}

bool copies_are_together(const struct copies *copies)
{
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (copies->peers[i].is_listed && copies->peers[i].state != PEER_SYNCED)
            return false;
    return !copies->is_deposed && !copies_must_yield(copies) &&
           !copies_list_stranger(copies);
}

bool copies_are_expected(const struct copies *copies)
{
    uint64_t now = now_of(copies);

    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (copies->peers[i].is_listed && !peer_has_joined(&copies->peers[i]) &&
            now < copies->peers[i].expect_ns)
            return true;
    return false;
}

bool copies_are_coming(const struct copies *copies)
{
    uint64_t now = now_of(copies);

    for (unsigned i = 0; now < copies->settled_ns && i < COPIES_MAX; i++)
        if (is_peer(copies, i) && !peer_has_joined(&copies->peers[i]) &&
            copies->target->disks[i].state == DISK_WELL &&
            copies->peers[i].heard_ns != 0 &&
            now < copies->peers[i].heard_ns + 2 * COPY_BEACON_NS)
            return true;
    return false;
}

/* True if every copy in the map is in sync and lacks no object. */
static bool are_complete(const struct copies *copies)
{
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_peer(copies, i) && (copies->peers[i].state != PEER_SYNCED ||
                                   peer_lacks_objects(&copies->peers[i])))
            return false;
    return true;
}

bool copies_are_settling(const struct copies *copies)
{
    uint64_t now = now_of(copies);

    for (unsigned i = 0; i < COPIES_MAX; i++) {
        const struct peer *peer = &copies->peers[i];

        if (is_peer(copies, i) && peer->losses.has_lost_own &&
            !peer_has_joined(peer) && now >= peer->full_ns &&
            now < peer->heard_ns + COPY_LEASE_NS)
            return true;
    }
    return !are_complete(copies) && now < copies->settled_ns;
}

struct view copies_in_sync(const struct copies *copies)
{
    struct view view = state_of(copies)->view;

    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (i != copies->self)
            view.synced[i] =
                copies->peers[i].state == PEER_SYNCED ? copies->peers[i].id : 0;
    return view;
}

/*
 * A turn.
 */

/*
 * True if this peer is to be polled. An unlisted one waits until the witnesses
 * accept our store, since a doubtful store must not overwrite another copy.
 */
static bool is_asked(const struct copies *copies, unsigned copy)
{
    const struct peer *peer = &copies->peers[copy];

    return is_peer(copies, copy) && peer->state != PEER_GONE &&
           (peer->is_listed || witness_admits(copies->target->witness));
}

int copies_poll(struct copies *copies, uint64_t now)
{
    int n;

    if (copies->awaits_stop && rpc_active(copies->target->rpc) > 0)
        copies->look_ns = 0;
    copies->awaits_stop &= now < copies->look_ns;
    n = copies_poll_view(copies, now) + copies_poll_map(copies);
    copies_poll_yield(copies, now);
    if (rpc_take_doubt(copies->target->rpc))
        copies->look_ns = 0;
    for (unsigned i = 0; i < COPIES_MAX && !copies->is_deposed; i++)
        if (is_asked(copies, i))
            n += peer_poll(&copies->peers[i], now);
    copies_assert_invariants(copies);
    return copies->is_deposed ? n : n + handover_poll(copies, now);
}

uint64_t copies_next_timer(const struct copies *copies)
{
    uint64_t next = least(view_store_next_timer(&copies->store),
                          give_way_next_timer(copies));

    if (!copies->store.is_busy && !copies->is_ending)
        next = least(next, copies->look_ns);
    if (!copies_have_ended(copies))
        next = least(next, copies->last_view_ns);
    if (copies->handover.stage != HANDOVER_NONE)
        next = least(next, copies->handover.until_ns);
    for (unsigned i = 0; i < COPIES_MAX; i++) {
        next = least(next, fill_next_timer(copies->peers[i].fill));
        if (is_asked(copies, i) && !copies->peers[i].control.is_busy &&
            copies->give_way.until_ns == 0)
            next = least(next, copies->peers[i].control.due_ns);
    }
    return next;
}

/*
 * Beginning and end.
 */

int copies_create(struct srv_target *target, struct copy_record *record,
                  struct copies **copies_out)
{
    const struct cluster_target *self =
        cluster_target(target->cluster, target->config.target);
    struct copies *copies = mem_calloc(1, sizeof(*copies));
    int rc = -ENOMEM;

    if (copies != NULL)
        rc = names_log_create(target->config.boot, &copies->log);
    if (rc == 0)
        rc = target_open_view(target, &copies->store, copies);
    if (rc != 0) {
        copies_destroy(&copies);
        return rc;
    }
    copies->target = target;
    copies->record = record;
    copies->self = target->config.copy;
    copies->answered_ns = copies->stalled_ns = now_of(copies);
    copies->settled_ns = now_of(copies) + COPY_SETTLE_NS;
    for (; self != NULL; self = self->next)
        peer_init(copies, self);
    for (unsigned i = 0; i < COPIES_MAX; i++) /* see map_change.c */
        if (!is_peer(copies, i))
            record->lanes->of[i].id = record->marks->unproven[i] = 0;
    *copies_out = copies;
    return 0;
}

void copies_stop(struct copies *copies)
{
    handover_stop(copies);
    view_store_close(&copies->store);
    forward_abandon(copies->target->copied);
    for (unsigned i = 0; i < COPIES_MAX; i++)
        peer_stop(&copies->peers[i]);
}

void copies_destroy(struct copies **copies_p)
{
    struct copies *copies = *copies_p;

    if (copies == NULL)
        return;
    names_log_destroy(&copies->log);
    free(copies);
    *copies_p = NULL;
}
