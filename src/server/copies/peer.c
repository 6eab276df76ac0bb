/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a peer gets beacons until it answers. Told the term, it joins
 * and is filled. With everything on its device it is told so, and the view
 * lists it. From then on it gets a beacon twice a second.
 *
 * Possible failure modes are:
 *
 * - A call fails, or a beacon has no answer in COPY_LEASE_NS: the peer leaves.
 * - Its disk hangs: it leaves, and joins again once the disk has been well.
 * - It knows of a later term: another copy serves, and the primary stops.
 * - It remembers a mark that the primary does not have: the primary is stale,
 * and stops before it has filled the peer.
 */
#include "server/copies/peer.h"

#include "base/err.h"
#include "base/hash.h"
#include "base/log.h"
#include "proto/wire.h"
#include "server/copies/copies.h"
#include "server/copies/data/forward.h"
#include "server/copies/fills/fill.h"
#include "server/server.h"

#include <assert.h>
#include <string.h>

#define STOP_NS                                                                \
    (1500 * NS_PER_MS) /* for the other servers of a cluster that stops */
#define FULL_NS (60 * NS_PER_SEC) /* until a full device may have room */
#define QUIET_NS (60 * NS_PER_SEC)

/* COPY_BEACON is also read and written as COPY_ASK, through their unions. */
static_assert(offsetof(struct proto_req_copy_beacon, disk) ==
                      sizeof(struct proto_req_copy_ask) &&
                  offsetof(struct proto_rep_copy_beacon, disk) ==
                      sizeof(struct proto_rep_copy_ask),
              "the further fields begin behind all of COPY_ASK");

static void enter(struct peer *peer, enum peer_state next);

static uint64_t now_of(const struct copies *copies)
{
    return clock_now(copies->target->clock);
}

static struct copy_state *state_of(const struct copies *copies)
{
    return &copies->record->state;
}

struct dirty_map *peer_missing(const struct peer *peer)
{
    return &peer->copies->record->lanes->of[peer->self->copy].missing;
}

/*
 * Calls.
 */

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

/*
 * Make the peer leave if rc is an error. A copy whose server stops stays in the
 * view for a moment, unless a request waits. If the whole cluster stops, any
 * copy can then go on alone.
 */
bool peer_take(struct peer *peer, int rc, const char *text)
{
    bool was_calm;

    if (rc == 0)
        return true;
    if (rc == -ERR_ELSEWHERE)
        copies_depose(peer->copies, "another copy serves the target");
    was_calm = peer->state == PEER_SYNCED && peer->copies->look_ns != 0;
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
 * Objects.
 */

/*
 * Return the floor, or 0 while the peer must remember its changes in flight:
 * until it has joined, when they enter its dirty map; if listed, until it is in
 * sync, since it may begin to serve.
 */
uint64_t peer_floor(const struct peer *peer)
{
    if (!peer_has_joined(peer) ||
        (peer_is_catching_up(peer) && peer->is_listed))
        return 0;
    return peer->copies->record->lanes->in_flight.floor;
}

void peer_miss(struct peer *peer, unsigned lane)
{
    dirty_map_add(peer_missing(peer), lane);
    dirty_map_remove(&peer->nearly, lane);
    fill_again(peer->fill, lane);
}

void peer_restore(struct peer *peer, uint64_t ino)
{
    peer_miss(peer, lane_of(ino));
    peer->losses.has_lost_own = true;
    peer->copies->nrestored++;
    peer->copies->settled_ns = now_of(peer->copies) + COPY_SETTLE_NS;
}

bool peer_lacks_objects(const struct peer *peer)
{
    return dirty_map_any(peer_missing(peer));
}

static void begin_fill(struct peer *peer)
{
    struct copies *copies = peer->copies;

    fill_start(peer, &peer->fill); /* without memory: the next time */
    if (peer->fill != NULL)
        fill_progress_start(&peer->progress,
                            forward_below(copies->target->copied),
                            peer_missing(peer), now_of(copies));
}

static void end_fill(struct peer *peer)
{
    fill_stop(&peer->fill);
    fill_progress_stop(&peer->progress);
}

/*
 * Leaving.
 */

/* A fill that keeps failing for one cause is logged once a minute. */
static bool is_news(struct peer *peer, const char *why)
{
    uint64_t hash = hash_name(0, why, strcspn(why, ":")),
             now = now_of(peer->copies);

    if (peer->state != PEER_SYNCED && hash == peer->cause_hash &&
        now < peer->quiet_ns)
        return false;
    peer->cause_hash = hash;
    peer->quiet_ns = now + QUIET_NS;
    return true;
}

static void cancel_echo(struct peer *peer)
{
    if (peer->echo_ns == UINT64_MAX)
        rpc_call_cancel(peer->copies->target->rpc, &peer->echo);
    peer->echo_ns = 0;
}

void peer_leave(struct peer *peer, const char *why)
{
    struct copies *copies = peer->copies;
    bool lacks_names = peer->names.state == PEER_NAMES_REFUSED;

    if (!peer_has_joined(peer))
        return;
    if (lacks_names)
        log_info("target %u: the copy on server %s lacks names", peer->self->id,
                 peer->self->server->name);
    else if (is_news(peer, why))
        log_warn("target %u: the copy on server %s left: %s", peer->self->id,
                 peer->self->server->name, why);
    enter(peer, PEER_AWAY);
    copies->nfaults++;
    peer->expect_ns = 0;
    peer->links = (struct peer_links){0};
    peer->losses.may_lack |= peer->losses.can_restore;
    peer->losses.can_restore = false;
    peer->control.due_ns = now_of(copies) + (lacks_names ? 0 : COPY_BEACON_NS);
    /* What was under way to it may or may not have arrived. */
    in_flight_lanes(&copies->record->lanes->in_flight, peer_missing(peer));
    cancel_echo(peer);
    peer_names_stop(peer);
    end_fill(peer);
    forward_drop(copies->target->copied, peer);
    copies->look_ns = 0;
}

static void cancel_control(struct peer *peer)
{
    if (peer->control.is_busy)
        rpc_call_cancel(peer->copies->target->rpc, &peer->control.call);
    peer->control.is_busy = false;
}

void peer_retire(struct peer *peer)
{
    cancel_control(peer); /* its answer would have it join */
    peer_leave(peer, "the cluster map has it no more");
    enter(peer, PEER_GONE);
    peer->copies->look_ns = 0;
}

/* Drop the peer from the view at the next update, without waiting for it. */
static void unlist(struct peer *peer)
{
    if (peer->expect_ns != 0)
        peer->copies->look_ns = 0;
    peer->expect_ns = 0;
}

/*
 * Joining, and getting in sync.
 */

static void start_control(struct peer *peer, uint16_t opcode, rpc_done_fn *done)
{
    peer->control.is_busy = true;
    peer->control.sent_ns = now_of(peer->copies);
    peer->control.call =
        (struct rpc_call){.req = &peer->control.req, .done = done, .ctx = peer};
    call_copy(peer, &peer->control.call, opcode, COPY_LEASE_NS);
}

static void end_control(struct peer *peer, int rc)
{
    peer->control.is_busy = false;
    peer->control.due_ns = peer->control.sent_ns + COPY_BEACON_NS;
    if (rc != 0)
        return;
    peer->heard_ns = peer->control.sent_ns;
    if (peer->control.call.opcode == PROTO_OP_copy_tell)
        peer_confirm(peer, peer->control.req.copy_tell.mark);
    if (peer_has_joined(peer))
        peer->copies->record->marks->contact_wall_ns =
            clock_wall(peer->copies->target->clock);
}

static void tell(struct peer *peer, bool is_whole, rpc_done_fn *done)
{
    const struct view *view = &state_of(peer->copies)->view;

    peer->control.req.copy_tell = (struct proto_req_copy_tell){
        .term = view->term,
        .epoch = view->epoch,
        .leader = (uint8_t)view->leader,
        .is_whole = is_whole,
        .synced = record_synced(view, peer->control.bytes),
    };
    peer_stamp(peer, &peer->control.req.copy_tell.mark,
               &peer->control.req.copy_tell.confirmed);
    start_control(peer, PROTO_OP_copy_tell, done);
}

/* Add the peer's changes in flight to its dirty map; or all lanes, if the map
 * does not describe the data that the peer has now. */
static void take_lanes(struct peer *peer, const struct proto_rep_copy_tell *rep)
{
    struct copy_lanes *lanes = peer->copies->record->lanes;
    unsigned copy = peer->self->copy;
    struct wire_in in = {rep->lanes.data, rep->lanes.data + rep->lanes.len};
    uint32_t lane;

    if (lanes->of[copy].id != rep->id || rep->is_crowded ||
        (lanes->of[copy].is_by_view && peer->past == PEER_HAD_GAPS)) {
        dirty_map_fill(peer_missing(peer));
        dirty_map_clear(&peer->nearly);
    }
    lanes->of[copy].id = rep->id;
    lanes->of[copy].is_by_view = 0;
    while (wire_get_u32(&in, &lane) && lane < LANES) {
        if (!dirty_map_has(peer_missing(peer), lane) &&
            peer->past != PEER_LOST_OBJECT)
            dirty_map_add(&peer->nearly, lane);
        dirty_map_add(peer_missing(peer), lane);
    }
}

/* Handle the answer to COPY_TELL: a peer that accepts the term gets changes. */
static void joined(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct peer *peer = call->ctx;
    struct copies *copies = peer->copies;

    end_control(peer, rc);
    if (rc == -ERR_ELSEWHERE)
        copies_depose(copies, "another copy serves the target");
    if (rc != 0) {
        enter(peer, PEER_AWAY);
        return;
    }
    peer->id = rep->copy_tell.id;
    take_lanes(peer, &rep->copy_tell);
    forward_doubt_empty(copies->target->copied);
    sums_doubt_empty(copies->target->objects);
    copies->nrestored += peer->past == PEER_LOST_OBJECT;
    enter(peer, PEER_FILLING);
    peer->losses.has_lost_own = false;
    peer_names_start(peer);
    log_info("target %u: the copy on server %s joins", peer->self->id,
             peer->self->server->name);
}

/*
 * Mark the peer in sync, now that it knows that it is whole. Once the view
 * lists it, it may begin to serve.
 */
static void told(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct peer *peer = call->ctx;

    end_control(peer, rc);
    if (!peer_has_joined(peer) || !peer_take(peer, rc, call->text))
        return;
    enter(peer, PEER_SYNCED);
    peer->is_listed = true;
    forward_move_floor(peer->copies->target->copied);
    peer->copies->look_ns = 0;
    log_info("target %u: the copy on server %s is in sync", peer->self->id,
             peer->self->server->name);
}

/*
 * Let a peer that has answered a beacon join. A listed one that lacks a change
 * must first leave the view: with later changes it might begin to serve with
 * checksums of bytes that it does not have.
 */
static void greet(struct peer *peer, const struct proto_rep_copy_ask *rep)
{
    if (rep->id == 0 || !rep->has_memory)
        peer->copies->record->lanes->of[peer->self->copy].id = 0;
    peer->past = !rep->is_whole  ? PEER_HAD_GAPS
                 : rep->is_stale ? PEER_LOST_OBJECT
                                 : PEER_WAS_WHOLE;
    if (now_of(peer->copies) < peer->full_ns || copies_must_yield(peer->copies))
        return;
    if (peer->is_listed &&
        (peer_lacks_names(peer) || peer_lacks_objects(peer))) {
        unlist(peer);
        return;
    }
    enter(peer, PEER_JOINING);
    tell(peer, false, joined);
}

/*
 * Beacons.
 */

/* True if this copy is stale: the peer remembers a later mark of it. */
static bool proves_stale(struct peer *peer,
                         const struct proto_rep_copy_ask *rep)
{
    struct copy_record *record = peer->copies->record;

    if (!record_verify(record, marks_decode(&rep->marks, peer->copies->self),
                       peer->self->copy))
        return true;
    record->marks->unproven[peer->self->copy] = 0;
    return false;
}

/*
 * Confirm a beacon's mark if the peer has taken it. A copy of another term, or
 * one that has lost power, answers without doing so.
 */
static void confirm_beacon(struct peer *peer,
                           const struct proto_rep_copy_ask *rep)
{
    const struct proto_req_copy_ask *req = &peer->control.req.copy_ask;

    if (rep->term == req->term && !rep->leads && rep->has_memory &&
        marks_decode(&rep->marks, peer->self->copy) >= req->mark)
        peer_confirm(peer, req->mark);
}

static void take_health(struct peer *peer, const union proto_rep *rep)
{
    const struct proto_rep_copy_beacon *said = &rep->copy_beacon;

    if (!rep->copy_ask.leads)
        peer->copies->target->disks[peer->self->copy] =
            (struct disk_report){said->disk, said->low_us, said->high_us};
    peer->links.has_etcd = said->has_etcd && said->is_whole && said->has_memory;
    peer->links.has_plea = said->has_plea;
}

/*
 * True if the peer must leave, or stay away, for its disk. That helps only if
 * ours is well: the two may be one.
 */
static bool has_hung_disk(const struct peer *peer)
{
    const struct srv_target *target = peer->copies->target;
    unsigned state = target->disks[peer->self->copy].state;

    return target->disk.report.state == DISK_WELL &&
           (state == DISK_HUNG || (state == DISK_STALLED &&
                                   !peer_has_joined(peer) && !peer->is_listed));
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct peer *peer = call->ctx;

    end_control(peer, rc);
    if (rc != 0) {
        if (rc == -ETIMEDOUT && peer->state == PEER_SYNCED)
            give_way_if_isolated(peer);
        if (peer_has_joined(peer))
            peer_take(peer, rc, call->text);
        return;
    }
    take_health(peer, rep);
    peer->space_free = rep->copy_ask.space_free;
    peer->links.is_wanted = rep->copy_ask.is_wanted;
    if (peer->links.reached != rep->copy_ask.reached)
        peer->links.reached_ns = now_of(peer->copies);
    peer->links.reached = rep->copy_ask.reached;
    confirm_beacon(peer, &rep->copy_ask);
    if (rep->copy_ask.term > state_of(peer->copies)->view.term)
        copies_depose(peer->copies, "a copy knows of a later term");
    else if (proves_stale(peer, &rep->copy_ask))
        copies_depose(peer->copies, "another copy has newer data");
    else if (has_hung_disk(peer))
        peer_leave(peer, "its disk hangs");
    else if (!peer_has_joined(peer) && !rep->copy_ask.leads)
        greet(peer, &rep->copy_ask);
    else if (peer_has_joined(peer) &&
             (rep->copy_ask.id != peer->id || !rep->copy_ask.has_memory))
        peer_leave(peer, "it came back without what it held");
}

static void send_beacon(struct peer *peer)
{
    const struct copies *copies = peer->copies;
    const struct disk_report *disk = &copies->target->disk.report;
    struct proto_req_copy_beacon *req = &peer->control.req.copy_beacon;

    *req = (struct proto_req_copy_beacon){
        .disk = disk->state,
        .low_us = disk->low_us,
        .high_us = disk->high_us,
        .seeks_heir = copies->give_way.seeks_heir,
        .term = state_of(copies)->view.term,
        .is_beacon = 1,
        .floor = peer_floor(peer),
        .unreached =
            rpc_is_unreached(copies->target->rpc, peer->links.reached, 0)
                ? peer->links.reached
                : copies->target->unreached.target,
    };
    peer_stamp(peer, &req->mark, &req->confirmed);
    if (!peer_has_joined(peer))
        req->mark = 0;
    req->marks =
        marks_encode(copies->record->marks, copies->self, peer->control.bytes);
    /* Over a path that loses large frames it would join only to stall writes. */
    if (!peer_has_joined(peer) && !peer->is_listed)
        req->padding = rpc_padding();
    start_control(peer, PROTO_OP_copy_beacon, answered);
}

/*
 * The states.
 */

static int no_work(struct peer *peer)
{
    return 0;
}

/*
 * Update the fill's estimate, except during a handover or a stop, which would
 * wait for its STATs.
 */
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
    if (peer->state == PEER_FILLED || peer_lacks_objects(peer) ||
        !names_log_is_whole(copies->log, peer->self->copy))
        return 0;
    enter(peer, PEER_FILLED);
    return 1;
}

static int poll_synced(struct peer *peer)
{
    if (peer_lacks_objects(peer) && !copies_must_yield(peer->copies))
        peer_leave(peer, "an object may differ there");
    return 0;
}

static int no_call(struct peer *peer, uint64_t now)
{
    return 0;
}

static int beacon_if_due(struct peer *peer, uint64_t now)
{
    if (now < peer->control.due_ns)
        return 0;
    send_beacon(peer);
    return 1;
}

static int tell_whole(struct peer *peer, uint64_t now)
{
    tell(peer, true, told);
    return 1;
}

#define TO(name) (1u << PEER_##name)

/* In each turn a peer does the work of its state. Then, unless a control call
 * is under way, it makes the call of the state in which it is by now. */
static const struct {
    bool gets_changes;
    int (*work)(struct peer *peer);
    int (*call)(struct peer *peer, uint64_t now);
    unsigned next; /* states that may follow */
} states[] = {
    [PEER_AWAY] = {false, no_work, beacon_if_due, TO(JOINING) | TO(GONE)},
    [PEER_JOINING] = {false, no_work, no_call,
                      TO(FILLING) | TO(AWAY) | TO(GONE)},
    [PEER_FILLING] = {true, poll_filling, beacon_if_due, TO(FILLED) | TO(AWAY)},
    [PEER_FILLED] = {true, poll_filling, tell_whole, TO(SYNCED) | TO(AWAY)},
    [PEER_SYNCED] = {true, poll_synced, beacon_if_due, TO(AWAY)},
    [PEER_GONE] = {false, no_work, no_call, 0},
};

static void enter(struct peer *peer, enum peer_state next)
{
    assert(states[peer->state].next & (1u << next));
    peer->state = next;
}

bool peer_has_joined(const struct peer *peer)
{
    return states[peer->state].gets_changes;
}

int peer_poll(struct peer *peer, uint64_t now)
{
    int n = peer_has_joined(peer) ? peer_names_poll(peer) : 0;

    n += states[peer->state].work(peer);
    if (!peer->control.is_busy && peer->copies->give_way.until_ns == 0)
        n += states[peer->state].call(peer, now);
    return n;
}

/*
 * Beginning and end.
 */

/* Set up a peer. One that the view lists stays listed for a moment, to join. */
void peer_init(struct copies *copies, const struct cluster_target *self)
{
    struct peer *peer = &copies->peers[self->copy];
    const struct view *view = &state_of(copies)->view;

    peer->copies = copies;
    peer->self = self;
    peer->id = view->synced[self->copy];
    peer->is_listed = self->copy != copies->self && peer->id != 0;
    peer->expect_ns = now_of(copies) + COPY_LEASE_NS;
    if (peer->is_listed) { /* it gets what the names write when they are opened
                            */
        peer_names_start(peer);
        if (copies->record->lanes->of[self->copy].id == peer->id)
            peer->nearly = *peer_missing(peer);
    }
}

void peer_stop(struct peer *peer)
{
    cancel_control(peer);
    cancel_echo(peer);
    if (peer->names.state == PEER_NAMES_SENDING)
        rpc_call_cancel(peer->copies->target->rpc, &peer->names.call);
    fill_stop(&peer->fill);
}
