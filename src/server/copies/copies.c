/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path of a copy: it is asked until it answers; told the term, it
 * joins and is filled; with everything on its device it is told so, and the
 * view lists it. From then on it gets a beacon twice a second.
 *
 * A listed copy is never filled, for it might begin to serve half filled: it is
 * taken off the view first.
 *
 * Possible failure modes are:
 *
 * - A call to a copy fails, or a beacon has no answer in COPY_LEASE_NS: it
 * leaves.
 *
 * - The device here fails, or has lost an object: this one stops, so that a
 * copy in sync takes over (election/step_down.c).
 *
 * - A copy, or the view, knows of a later term: another copy serves the target,
 * and this one stops.
 *
 * - A copy remembers a mark of this one that it does not have: this one is
 * stale, and stops before it has filled that copy.
 *
 * - The registry does not answer: the view stays as it is. If a listed copy is
 * away the target waits.
 */
#include "server/copies/copies.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"
#include "proto/wire.h"
#include "server/copies/data/forward.h"
#include "server/copies/fills/fill.h"
#include "server/server.h"
#include "server/witness.h"

#include <string.h>

#define STOP_NS (1500 * NS_PER_MS)
#define SETTLE_NS (5 * NS_PER_SEC) /* for a copy that lacks little */
#define FULL_NS (60 * NS_PER_SEC)  /* until a full device may have room */

static uint64_t now_of(const struct copies *copies)
{
    return clock_now(copies->target->clock);
}

static void call_copy(struct peer *peer, struct rpc_call *call, uint16_t opcode,
                      uint64_t for_ns)
{
    call->target = peer->self->id;
    call->place = peer->self->copy + 1;
    call->opcode = opcode;
    call->deadline_ns = now_of(peer->copies) + for_ns;
    rpc_call_start(peer->copies->target->rpc, call);
}

void peer_call(struct peer *peer, struct rpc_call *call, uint16_t opcode)
{
    call_copy(peer, call, opcode, COPY_CALL_NS);
}

void peer_stamp(struct peer *peer, uint64_t *mark_out, uint64_t *confirmed_out)
{
    struct copy_marks *marks = peer->copies->record->marks;

    *mark_out = ++marks->own;
    *confirmed_out = marks->confirmed[peer->self->copy];
}

void peer_confirm(struct peer *peer, uint64_t mark)
{
    mark_raise(&peer->copies->record->marks->confirmed[peer->self->copy], mark);
}

static struct copy_state *state_of(const struct copies *copies)
{
    return &copies->record->state;
}

static struct dirty_map *missing_of(const struct peer *peer)
{
    return &peer->copies->record->lanes->of[peer->self->copy].missing;
}

/*
 * Filling.
 */

static void begin_fill(struct peer *peer)
{
    struct copies *copies = peer->copies;

    fill_start(peer, &peer->fill); /* without memory: the next time */
    if (peer->fill != NULL)
        fill_progress_start(&peer->progress,
                            forward_below(copies->target->copied),
                            missing_of(peer), now_of(copies));
}

static void end_fill(struct peer *peer)
{
    fill_stop(&peer->fill);
    fill_progress_stop(&peer->progress);
}

/*
 * Leaving.
 */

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

void peer_drop_log(struct peer *peer)
{
    if (peer->is_logged)
        names_log_leave(peer->copies->log, peer->self->copy);
    peer->is_logged = false;
}

void peer_leave(struct peer *peer, const char *why)
{
    struct copies *copies = peer->copies;

    if (peer->standing == PEER_AWAY)
        return;
    if (peer->is_stale)
        log_info("target %u: the copy on server %s lacks names", peer->self->id,
                 peer->self->server->name);
    else
        log_warn("target %u: the copy on server %s left: %s", peer->self->id,
                 peer->self->server->name, why);
    peer->standing = PEER_AWAY;
    peer->expect_ns = peer->reached = 0;
    peer->lacks_lost |= peer->holds_lost;
    peer->is_wanted = peer->holds_lost = false;
    peer->ask_ns = now_of(copies) + (peer->is_stale ? 0 : COPY_BEACON_NS);
    /* What was under way to it may or may not have arrived. */
    in_flight_lanes(&copies->record->lanes->in_flight, missing_of(peer));
    if (peer->has_part)
        rpc_call_cancel(copies->target->rpc, &peer->names);
    peer->has_part = false;
    end_fill(peer);
    peer_drop_log(peer);
    forward_drop(copies->target->copied, peer);
    copies->look_ns = 0;
}

void peer_miss(struct peer *peer, unsigned lane)
{
    dirty_map_add(missing_of(peer), lane);
    dirty_map_remove(&peer->nearly, lane);
    fill_again(peer->fill, lane);
}

void peer_restore(struct peer *peer, uint64_t ino)
{
    peer_miss(peer, lane_of(ino));
    peer->is_restoring = true;
    peer->copies->nrestored++;
    peer->copies->settled_ns = now_of(peer->copies) + SETTLE_NS;
}

/* A copy whose server stops stays in the view for a moment, unless somebody waits.
 * If the whole cluster stops, any copy can then go on alone. */
bool peer_take(struct peer *peer, int rc, const char *text)
{
    bool was_calm;

    if (rc == 0)
        return true;
    if (rc == -ERR_ELSEWHERE)
        copies_depose(peer->copies, "another copy serves the target");
    was_calm = peer->standing == PEER_SYNCED && peer->copies->look_ns != 0;
    peer_leave(peer, *text != '\0' ? text : err_text(rc));
    if (was_calm && rc == -ESTALE && strcmp(text, COPY_STOPS) == 0) {
        peer->copies->look_ns = now_of(peer->copies) + STOP_NS;
        peer->copies->awaits_stop = true;
    }
    if (rc == -EIO || rc == -EROFS) /* what was written before may be lost */
        peer->copies->record->lanes->of[peer->self->copy].id = 0;
    if (rc == -ENOSPC)
        peer->full_ns = now_of(peer->copies) + FULL_NS;
    return false;
}

/*
 * Asking and telling.
 */

static void call_asking(struct peer *peer, uint16_t opcode, rpc_done_fn *done)
{
    peer->is_asking = true;
    peer->sent_ns = now_of(peer->copies);
    peer->ask =
        (struct rpc_call){.req = &peer->ask_req, .done = done, .ctx = peer};
    call_copy(peer, &peer->ask, opcode, COPY_LEASE_NS);
}

static void end_asking(struct peer *peer, int rc)
{
    peer->is_asking = false;
    peer->ask_ns = peer->sent_ns + COPY_BEACON_NS;
    if (rc != 0)
        return;
    peer->heard_ns = peer->sent_ns;
    if (peer->ask.opcode == PROTO_OP_copy_tell)
        peer_confirm(peer, peer->ask_req.copy_tell.mark);
    if (peer_has_joined(peer))
        peer->copies->record->marks->contact_wall_ns =
            clock_wall(peer->copies->target->clock);
}

static void tell(struct peer *peer, bool is_whole, rpc_done_fn *done)
{
    const struct view *view = &state_of(peer->copies)->view;

    peer->ask_req.copy_tell = (struct proto_req_copy_tell){
        .term = view->term,
        .epoch = view->epoch,
        .leader = (uint8_t)view->leader,
        .is_whole = is_whole,
        .synced = record_synced(view, peer->ask_ids),
    };
    peer_stamp(peer, &peer->ask_req.copy_tell.mark,
               &peer->ask_req.copy_tell.confirmed);
    call_asking(peer, PROTO_OP_copy_tell, done);
}

/* What a copy may lack that joins: as the lanes say, and what only it has. */
static void take_lanes(struct peer *peer, const struct proto_rep_copy_tell *rep)
{
    struct copy_lanes *lanes = peer->copies->record->lanes;
    unsigned copy = peer->self->copy;
    struct wire_in in = {rep->lanes.data, rep->lanes.data + rep->lanes.len};
    uint32_t lane;

    if (lanes->of[copy].id != rep->id || rep->is_crowded ||
        (lanes->of[copy].is_by_view && !peer->was_whole)) {
        dirty_map_fill(missing_of(peer));
        dirty_map_clear(&peer->nearly);
    }
    lanes->of[copy].id = rep->id;
    lanes->of[copy].is_by_view = 0;
    while (wire_get_u32(&in, &lane) && lane < LANES) {
        if (!dirty_map_has(missing_of(peer), lane) && !peer->has_lost_object)
            dirty_map_add(&peer->nearly, lane);
        dirty_map_add(missing_of(peer), lane);
    }
}

/* It takes changes from now on. */
static void joined(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct peer *peer = call->ctx;
    struct copies *copies = peer->copies;
    unsigned copy = peer->self->copy;

    end_asking(peer, rc);
    if (rc == -ERR_ELSEWHERE)
        copies_depose(copies, "another copy serves the target");
    if (rc != 0)
        return;
    peer->id = rep->copy_tell.id;
    take_lanes(peer, &rep->copy_tell);
    forward_doubt_empty(copies->target->copied);
    sums_doubt_empty(copies->target->objects);
    copies->nrestored += peer->has_lost_object;
    peer->standing = PEER_FILLING;
    peer->is_whole = peer->is_restoring = false;
    if (peer->is_stale)
        names_log_refused(copies->log, copy, &peer->names_at);
    else if (!peer->is_logged)
        names_log_join(copies->log, copy, true);
    peer->is_logged = true;
    peer->is_stale = false;
    log_info("target %u: the copy on server %s joins", peer->self->id,
             peer->self->server->name);
}

/* The view is to list it: from now on it may begin to serve. */
static void told(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct peer *peer = call->ctx;

    (void)rep;
    end_asking(peer, rc);
    if (peer->standing == PEER_AWAY || !peer_take(peer, rc, call->text))
        return;
    peer->standing = PEER_SYNCED;
    peer->is_listed = true;
    forward_move_floor(peer->copies->target->copied);
    peer->copies->look_ns = 0;
    log_info("target %u: the copy on server %s is in sync", peer->self->id,
             peer->self->server->name);
}

bool peer_lacks_names(const struct peer *peer)
{
    return peer->is_stale &&
           !names_log_reaches(peer->copies->log, &peer->names_at);
}

/* Take it off the view, at the next look. */
static void unlist(struct peer *peer)
{
    if (peer->expect_ns != 0)
        peer->copies->look_ns = 0;
    peer->expect_ns = 0;
}

bool peer_lacks_objects(const struct peer *peer)
{
    return dirty_map_any(missing_of(peer));
}

/* A listed copy that lacks a change must not get later ones: it might begin to
 * serve with checksums of bytes that it does not have. It joins when the view
 * lists it no more. */
static void greet(struct peer *peer, const struct proto_rep_copy_ask *rep)
{
    if (rep->id == 0 || !rep->has_memory)
        peer->copies->record->lanes->of[peer->self->copy].id = 0;
    peer->was_whole = rep->is_whole != 0;
    peer->has_lost_object = rep->is_whole && rep->is_stale;
    if (now_of(peer->copies) < peer->full_ns || copies_must_yield(peer->copies))
        return;
    if (peer->is_listed && (peer_lacks_names(peer) || peer_lacks_objects(peer)))
        unlist(peer);
    else
        tell(peer, false, joined);
}

/* Does it remember a mark of this copy that this one does not have? */
static bool proves_stale(struct peer *peer,
                         const struct proto_rep_copy_ask *rep)
{
    struct record *record = peer->copies->record;

    if (!record_verify(record, marks_decode(&rep->marks, peer->copies->self),
                       peer->self->copy))
        return true;
    record->marks->unproven[peer->self->copy] = 0;
    return false;
}

/* A copy of another term, or one that has lost power, answers a beacon without
 * taking its mark. */
static void confirm_beacon(struct peer *peer,
                           const struct proto_rep_copy_ask *rep)
{
    const struct proto_req_copy_ask *req = &peer->ask_req.copy_ask;

    if (rep->term == req->term && !rep->leads && rep->has_memory &&
        marks_decode(&rep->marks, peer->self->copy) >= req->mark)
        peer_confirm(peer, req->mark);
}

/* It would take the names as they come, and fail to open them at a takeover. */
static bool is_too_old(const struct peer *peer)
{
    const struct srv_target *target = peer->copies->target;

    return target->level >= LEVEL_1 &&
           !rpc_has_feature(target->rpc, peer->self->id, peer->self->copy + 1u,
                            PROTO_FEATURE_level_1);
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct peer *peer = call->ctx;

    end_asking(peer, rc);
    if (rc != 0) {
        if (peer->standing != PEER_AWAY)
            peer_take(peer, rc, call->text);
        return;
    }
    peer->space_free = rep->copy_ask.space_free;
    peer->is_wanted = rep->copy_ask.is_wanted;
    if (peer->reached != rep->copy_ask.reached)
        peer->reached_ns = now_of(peer->copies);
    peer->reached = rep->copy_ask.reached;
    confirm_beacon(peer, &rep->copy_ask);
    if (rep->copy_ask.term > state_of(peer->copies)->view.term)
        copies_depose(peer->copies, "a copy knows of a later term");
    else if (proves_stale(peer, &rep->copy_ask))
        copies_depose(peer->copies, "another copy has newer data");
    else if (is_too_old(peer)) {
        if (peer->standing != PEER_AWAY)
            peer_leave(peer, "its server runs an older release than the "
                             "cluster's level allows");
    } else if (peer->standing == PEER_AWAY && !rep->copy_ask.leads)
        greet(peer, &rep->copy_ask);
    else if (peer->standing != PEER_AWAY &&
             (rep->copy_ask.id != peer->id || !rep->copy_ask.has_memory))
        peer_leave(peer, "it came back without what it held");
}

/* One that has not joined anew has changes that are not yet dealt with. A listed
 * one must remember them until it is in sync, for it may begin to serve. */
uint64_t peer_floor(const struct peer *peer)
{
    if (peer->standing == PEER_AWAY ||
        (peer->standing == PEER_FILLING && peer->is_listed))
        return 0;
    return peer->copies->record->lanes->in_flight.floor;
}

static void ask(struct peer *peer)
{
    const struct copies *copies = peer->copies;
    struct proto_req_copy_ask *req = &peer->ask_req.copy_ask;

    *req = (struct proto_req_copy_ask){
        .term = state_of(copies)->view.term,
        .is_beacon = 1,
        .floor = peer_floor(peer),
        .unreached = rpc_is_unreached(copies->target->rpc, peer->reached, 0)
                         ? peer->reached
                         : copies->target->unreached.target,
    };
    peer_stamp(peer, &req->mark, &req->confirmed);
    if (!peer_has_joined(peer))
        req->mark = 0;
    req->marks =
        marks_encode(copies->record->marks, copies->self, peer->ask_ids);
    call_asking(peer, PROTO_OP_copy_ask, answered);
}

/*
 * The view.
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
        if (peer->is_listed && (peer->standing != PEER_SYNCED ||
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
        if (copies->peers[i].is_listed &&
            copies->peers[i].standing != PEER_SYNCED)
            return false;
    return !copies->is_deposed && !copies_must_yield(copies) &&
           !copies_list_stranger(copies);
}

bool copies_are_expected(const struct copies *copies)
{
    uint64_t now = now_of(copies);

    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (copies->peers[i].is_listed &&
            copies->peers[i].standing == PEER_AWAY &&
            now < copies->peers[i].expect_ns)
            return true;
    return false;
}

bool copies_are_coming(const struct copies *copies)
{
    uint64_t now = now_of(copies);

    for (unsigned i = 0; now < copies->settled_ns && i < COPIES_MAX; i++)
        if (is_peer(copies, i) && !peer_has_joined(&copies->peers[i]) &&
            copies->peers[i].heard_ns != 0 &&
            now < copies->peers[i].heard_ns + 2 * COPY_BEACON_NS)
            return true;
    return false;
}

/* Does every copy of the map have everything? */
static bool are_complete(const struct copies *copies)
{
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_peer(copies, i) && (copies->peers[i].standing != PEER_SYNCED ||
                                   peer_lacks_objects(&copies->peers[i])))
            return false;
    return true;
}

bool copies_are_settling(const struct copies *copies)
{
    uint64_t now = now_of(copies);

    for (unsigned i = 0; i < COPIES_MAX; i++) {
        const struct peer *peer = &copies->peers[i];

        if (is_peer(copies, i) && peer->is_restoring && !peer_has_joined(peer) &&
            now >= peer->full_ns && now < peer->heard_ns + COPY_LEASE_NS)
            return true;
    }
    return !are_complete(copies) && now < copies->settled_ns;
}

struct view copies_in_sync(const struct copies *copies)
{
    struct view view = state_of(copies)->view;

    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (i != copies->self)
            view.synced[i] = copies->peers[i].standing == PEER_SYNCED
                                 ? copies->peers[i].id
                                 : 0;
    return view;
}

/*
 * Names.
 */

static void send_names(struct peer *peer);

static void names_sent(struct rpc_call *call, int rc,
                       const union proto_rep *rep)
{
    struct peer *peer = call->ctx;

    peer->has_part = false;
    if (rc == 0 && rep->copy_names.is_refused) {
        peer->is_stale = true;
        peer->names_at =
            (struct names_position){.run = rep->copy_names.run,
                                    .number = rep->copy_names.batch,
                                    .is_partial = rep->copy_names.is_partial};
        rc = -ESTALE;
    }
    if (!peer_take(peer, rc, call->text))
        return;
    peer_confirm(peer, peer->names_req.mark);
    peer->part_sent += peer->names_req.data.len;
    if (!peer->names_req.is_end) {
        send_names(peer);
        return;
    }
    names_log_acked(peer->copies->log, peer->self->copy, &peer->part);
    peer->part.len = 0;
}

/* A part goes in pieces that fit a message, one after the other. */
static void send_names(struct peer *peer)
{
    size_t left = peer->part.len - peer->part_sent;

    peer->has_part = true;
    peer->names_req = (struct proto_req_copy_names){
        .term = peer->copies->record->state.view.term,
        .number = peer->part.number,
        .offset = (uint32_t)peer->part_sent,
        .is_end = left <= PROTO_WRITE_INLINE_MAX,
        .data = {peer->part.bytes + peer->part_sent,
                 (uint32_t)(left < PROTO_WRITE_INLINE_MAX
                                ? left
                                : PROTO_WRITE_INLINE_MAX)},
    };
    peer_stamp(peer, &peer->names_req.mark, &peer->names_req.confirmed);
    peer->names =
        (struct rpc_call){.req = (const union proto_req *)&peer->names_req,
                          .done = names_sent,
                          .ctx = peer};
    peer_call(peer, &peer->names, PROTO_OP_copy_names);
}

static int poll_names(struct peer *peer)
{
    struct copies *copies = peer->copies;
    int rc = names_log_failure(copies->log, peer->self->copy);

    if (rc != 0) {
        peer->is_stale = true;
        peer->names_at.is_partial = true; /* it gets everything */
        peer_leave(peer, err_text(rc));
        return 1;
    }
    if (peer->has_part ||
        !names_log_next(copies->log, peer->self->copy, &peer->part))
        return 0;
    peer->part_sent = 0;
    send_names(peer);
    return 1;
}

/*
 * A turn.
 */

/* It would keep a handover waiting. */
static int poll_progress(struct peer *peer)
{
    const struct copies *copies = peer->copies;

    if (copies->handover.stage != HANDOVER_NONE || copies->is_ending)
        return 0;
    return fill_progress_poll(&peer->progress, fill_brought(peer->fill),
                              now_of(copies));
}

static int poll_filling(struct peer *peer)
{
    struct copies *copies = peer->copies;

    if (peer->is_listed && peer_lacks_objects(peer)) {
        unlist(peer);
        return 0;
    }
    if (peer->fill == NULL && peer_lacks_objects(peer) &&
        now_of(copies) >= peer->refill_ns)
        begin_fill(peer);
    if (peer->fill != NULL && !fill_is_over(peer->fill))
        return fill_poll(peer->fill) + poll_progress(peer);
    end_fill(peer);
    if (peer->is_whole || peer_lacks_objects(peer) ||
        !names_log_is_whole(copies->log, peer->self->copy))
        return 0;
    peer->is_whole = true;
    return 1;
}

static int poll_peer(struct peer *peer, uint64_t now)
{
    int n = 0;

    if (peer->standing != PEER_AWAY)
        n += poll_names(peer);
    if (peer->standing == PEER_FILLING)
        n += poll_filling(peer);
    if (peer->standing == PEER_SYNCED && peer_lacks_objects(peer) &&
        !copies_must_yield(peer->copies))
        peer_leave(peer, "an object may differ there");
    if (peer->is_asking)
        return n;
    if (peer->standing == PEER_FILLING && peer->is_whole) {
        tell(peer, true, told);
        return n + 1;
    }
    if (now >= peer->ask_ns) {
        ask(peer);
        n++;
    }
    return n;
}

/* A store that its witnesses doubt must not replace what another copy has. */
static bool is_asked(const struct copies *copies, unsigned copy)
{
    const struct peer *peer = &copies->peers[copy];

    return is_peer(copies, copy) && !peer->is_gone &&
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
            n += poll_peer(&copies->peers[i], now);
    return copies->is_deposed ? n : n + handover_poll(copies, now);
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

uint64_t copies_next_timer(const struct copies *copies)
{
    uint64_t next = view_store_next_timer(&copies->store);

    if (!copies->store.is_busy && !copies->is_ending)
        next = least(next, copies->look_ns);
    if (!copies_have_ended(copies))
        next = least(next, copies->last_view_ns);
    if (copies->handover.stage != HANDOVER_NONE)
        next = least(next, copies->handover.until_ns);
    for (unsigned i = 0; i < COPIES_MAX; i++) {
        next = least(next, fill_next_timer(copies->peers[i].fill));
        if (is_asked(copies, i) && !copies->peers[i].is_asking)
            next = least(next, copies->peers[i].ask_ns);
    }
    return next;
}

/*
 * Create.
 */

/* Those that the view lists have a moment to come. */
void peer_take_up(struct copies *copies, const struct cluster_target *self)
{
    struct peer *peer = &copies->peers[self->copy];
    const struct view *view = &state_of(copies)->view;

    peer->copies = copies;
    peer->self = self;
    peer->id = view->synced[self->copy];
    peer->is_listed = self->copy != copies->self && peer->id != 0;
    peer->expect_ns = now_of(copies) + COPY_LEASE_NS;
    if (peer->is_listed) { /* it gets what the names write when they are opened */
        names_log_join(copies->log, self->copy, true);
        if (copies->record->lanes->of[self->copy].id == peer->id)
            peer->nearly = *missing_of(peer);
    }
    peer->is_logged = peer->is_listed;
}

int copies_create(struct srv_target *target, struct record *record,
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
    copies->settled_ns = now_of(copies) + SETTLE_NS;
    for (; self != NULL; self = self->next)
        peer_take_up(copies, self);
    for (unsigned i = 0; i < COPIES_MAX; i++) /* see map_change.c */
        if (!is_peer(copies, i))
            record->lanes->of[i].id = record->marks->unproven[i] = 0;
    *copies_out = copies;
    return 0;
}

void copies_stop(struct copies *copies)
{
    struct rpc *rpc = copies->target->rpc;

    handover_stop(copies);
    view_store_close(&copies->store);
    forward_abandon(copies->target->copied);
    for (unsigned i = 0; i < COPIES_MAX; i++) {
        struct peer *peer = &copies->peers[i];

        if (peer->is_asking)
            rpc_call_cancel(rpc, &peer->ask);
        if (peer->has_part)
            rpc_call_cancel(rpc, &peer->names);
        fill_stop(&peer->fill);
    }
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
