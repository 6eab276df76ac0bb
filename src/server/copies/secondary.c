/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path of a change: it comes with a term that this copy was told of,
 * its bytes ride in the message or are read from the primary's memory, and it
 * goes to the engine. The primary keeps what conflicts apart, so nothing is
 * ordered here.
 *
 * Possible failure modes are:
 *
 * - An older term: refused, which ends the old primary.
 *
 * - A later term, or one from before this machine lost its memory: "busy",
 * until the primary has told of it (COPY_TELL).
 *
 * - This copy is behind a mark that it has confirmed: it is stale, takes no
 * change, and says so at the next beacon.
 *
 * - Bytes that do not fit their CRC32C, or that could not be read: "busy", and
 * the primary sends them again.
 *
 * - The engine fails: its code is the answer.
 */
#include "server/copies/secondary.h"

#include "base/container.h"
#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/rng.h"
#include "proto/wire.h"
#include "server/copies/copies.h"
#include "server/copies/data/secondary_read.h"
#include "server/copies/secondary_private.h"
#include "server/server.h"
#include "store/packs/packs.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#define BUFFERS 32u
#define LEAD_AFTER_NS (20 * NS_PER_MS) /* the answer goes out first */
#define PLEA_NS (2 * COPY_BEACON_NS)
#define LEAVE_NS (COPY_BEACON_NS + 100 * NS_PER_MS)

static uint64_t now_of(const struct secondary *secondary)
{
    return clock_now(secondary->target->clock);
}

static void refuse(struct rpc_request *request, int rc, const char *text)
{
    rpc_reply(request, rc, NULL, text);
}

bool secondary_admits(struct secondary *secondary, struct rpc_request *request,
                      uint64_t term)
{
    uint64_t ours = secondary->record->state.view.term;

    if (term < ours) {
        refuse(request, -ERR_ELSEWHERE, "this copy knows of a later term");
        return false;
    }
    if (term > ours || !record_has_memory(secondary->record)) {
        refuse(request, -ERR_BUSY, "this copy was not told of the term");
        return false;
    }
    return true;
}

bool secondary_take_marks(struct secondary *secondary,
                          struct rpc_request *request, uint64_t mark,
                          uint64_t confirmed)
{
    if (!record_verify(secondary->record, confirmed, COPIES_MAX)) {
        refuse(request, -ESTALE, "it was put back to an earlier state");
        return false;
    }
    record_receive(secondary->record, mark);
    return true;
}

void secondary_note_failure(struct secondary *secondary, int rc)
{
    if (secondary->has_failed || (rc != -EIO && rc != -EROFS))
        return;
    log_error("target %u: the device of this copy fails: %s",
              secondary->target->config.target, err_text(rc));
    secondary->has_failed = true;
    record_distrust(secondary->record);
}

bool secondary_has_failed(const struct secondary *secondary)
{
    return secondary->has_failed;
}

/*
 * Names.
 */

static void names_applied(struct names_apply_op *op)
{
    struct secondary *secondary = CONTAINER_OF(op, struct secondary, names_op);
    struct rpc_request *request = secondary->names_request;
    union proto_rep rep = {.copy_names = {.is_refused = op->rc == -ESTALE,
                                          .is_partial = op->at.is_partial,
                                          .run = op->at.run,
                                          .batch = op->at.number}};
    int rc = op->rc == -ERR_CORRUPT ? -ERR_BUSY : op->rc;

    secondary_note_failure(secondary, op->rc);
    secondary->names_request = NULL;
    secondary->part_len = 0;
    rpc_reply(request, rep.copy_names.is_refused ? 0 : rc, &rep, NULL);
}

/* Add a piece to its part. @return 0, -ENOMEM, -ESTALE (a piece is missing) or
 * -ERR_PROTOCOL (no part is so long). */
static int take_piece(struct secondary *secondary,
                      const struct proto_req_copy_names *req)
{
    size_t end = (size_t)req->offset + req->data.len;
    uint8_t *grown;

    if (end > NAMES_PART_MAX + PROTO_WRITE_INLINE_MAX)
        return -ERR_PROTOCOL;
    if (req->offset == 0)
        secondary->part_number = req->number;
    else if (req->number != secondary->part_number ||
             req->offset > secondary->part_len)
        return -ESTALE;
    if (end > secondary->part_room) {
        grown = mem_grow(secondary->part, 1, 2 * end);
        if (grown == NULL)
            return -ENOMEM;
        secondary->part = grown;
        secondary->part_room = 2 * end;
    }
    memcpy(secondary->part + req->offset, req->data.data, req->data.len);
    secondary->part_len = end;
    return 0;
}

static void op_names(struct secondary *secondary, struct rpc_request *request)
{
    const struct proto_req_copy_names *req = &request->body.copy_names;
    union proto_rep rep = {};
    int rc;

    if (!secondary_admits(secondary, request, req->term) ||
        !secondary_take_marks(secondary, request, req->mark, req->confirmed))
        return;
    rc = secondary->names_request != NULL ? -ERR_BUSY
                                          : take_piece(secondary, req);
    if (rc != 0 || !req->is_end) {
        rpc_reply(request, rc, &rep, NULL);
        return;
    }
    secondary->names_request = request;
    secondary->names_op = (struct names_apply_op){.bytes = secondary->part,
                                                  .len = secondary->part_len,
                                                  .done = names_applied};
    names_apply_submit(secondary->names, &secondary->names_op);
}

/* Beacons and terms. */

/* Process a beacon. @return false if this copy is about to serve. */
static bool take_beacon(struct secondary *secondary,
                        const struct proto_req_copy_ask *req)
{
    struct copy_record *record = secondary->record;

    record_verify(record, req->confirmed, COPIES_MAX);
    if (req->term != record->state.view.term)
        return true;
    if (!election_hear(&secondary->election, now_of(secondary)))
        return false;
    in_flight_end(&record->lanes->in_flight, req->floor);
    if (req->mark == 0 || !record_has_memory(record))
        return true;
    record_receive(record, req->mark);
    record->marks->contact_wall_ns = clock_wall(secondary->target->clock);
    for (unsigned i = 0; i < COPIES_MAX; i++)
        mark_raise(&record->marks->confirmed[i], marks_decode(&req->marks, i));
    return true;
}

/*
 * Return the time since the last beacon, or 0 if unknown. Uses the wall clock,
 * because it must survive restarts.
 */
static uint64_t since_contact(const struct secondary *secondary)
{
    uint64_t then = secondary->record->marks->contact_wall_ns;
    uint64_t now = clock_wall(secondary->target->clock);

    return then != 0 && now >= then ? now - then + 1 : 0;
}

static void exchange_health(struct secondary *secondary,
                            const struct proto_req_copy_beacon *req,
                            struct proto_rep_copy_beacon *rep)
{
    struct srv_target *target = secondary->target;
    const struct view *view = &secondary->record->state.view;

    if (req->term == view->term)
        target->disks[view->leader % COPIES_MAX] =
            (struct disk_report){req->disk, req->low_us, req->high_us};
    else if (req->term >
             view->term) /* the target is served, and does not wait */
        mark_raise(&secondary->election.warn_ns,
                   now_of(secondary) + ELECTION_SILENCE_NS);
    rep->disk = target->disk.report.state;
    rep->low_us = target->disk.report.low_us;
    rep->high_us = target->disk.report.high_us;
    rep->padding = req->padding;
    rep->has_plea = rpc_has_plea(target->rpc);
    if (req->seeks_heir || rep->has_plea)
        rep->has_etcd = election_test_registry(&secondary->election);
}

static void op_ask(struct secondary *secondary, struct rpc_request *request)
{
    const struct proto_req_copy_ask *req = &request->body.copy_ask;
    const struct copy_state *state = &secondary->record->state;
    const char *why = secondary->election.store.error;
    uint8_t ids[PROTO_COPIES_MAX], marks[PROTO_COPIES_MAX];
    union proto_rep rep = {.copy_beacon = {0}};
    unsigned awaited;
    uint64_t total;

    if (req->is_beacon && !take_beacon(secondary, req)) {
        refuse(request, -ERR_BUSY, "this copy is about to serve");
        return;
    }
    record_describe(secondary->record, secondary->target->config.copy,
                    &rep.copy_ask, marks);
    rep.copy_ask.has_memory = record_has_memory(secondary->record);
    rep.copy_ask.is_whole = state->is_whole != 0;
    rep.copy_ask.is_listed = election_is_listed(&secondary->election);
    rep.copy_ask.is_wanted = now_of(secondary) < secondary->wanted_ns;
    if (req->is_beacon)
        rep.copy_ask.reached = unreached_try(secondary->target, req->unreached);
    rep.copy_ask.heard_ns = since_contact(secondary);
    rep.copy_ask.synced = record_synced(&state->view, ids);
    rep.copy_ask.waits = (uint8_t)election_wait(&secondary->election, &awaited);
    rep.copy_ask.awaited = (uint8_t)awaited;
    rep.copy_ask.why =
        (struct proto_bytes){(const uint8_t *)why, (uint32_t)strlen(why)};
    if (obj_space(secondary->objects, &total, &rep.copy_ask.space_free) != 0)
        rep.copy_ask.space_free = 0;
    if (request->opcode == PROTO_OP_copy_beacon)
        exchange_health(secondary, &request->body.copy_beacon,
                        &rep.copy_beacon);
    rpc_reply(request, 0, &rep, NULL);
}

static void take_view(const struct proto_req_copy_tell *req, struct view *view)
{
    struct wire_in in = {req->synced.data, req->synced.data + req->synced.len};

    *view = (struct view){
        .term = req->term, .epoch = req->epoch, .leader = req->leader};
    for (unsigned i = 0; i < COPIES_MAX && wire_get_u64(&in, &view->synced[i]);
         i++)
        ;
}

/*
 * Put the lanes in flight into the reply: this copy may have changes there that
 * the primary lacks.
 */
static void put_in_flight(const struct secondary *secondary,
                          struct proto_rep_copy_tell *rep,
                          uint8_t at[4 * PROTO_COPY_LANES_MAX])
{
    struct wire_out out = {at, at + 4 * PROTO_COPY_LANES_MAX};
    struct dirty_map lanes = {0};

    in_flight_lanes(&secondary->record->lanes->in_flight, &lanes);
    rep->is_crowded = lanes.count > PROTO_COPY_LANES_MAX;
    for (unsigned i = 0, lane = 0; !rep->is_crowded && i < lanes.count; i++) {
        lane = dirty_map_next(&lanes, lane);
        wire_put_u32(&out, lane++);
    }
    rep->lanes = (struct proto_bytes){at, (uint32_t)(out.at - at)};
}

static void op_tell(struct secondary *secondary, struct rpc_request *request)
{
    const struct proto_req_copy_tell *req = &request->body.copy_tell;
    struct copy_record *record = secondary->record;
    struct copy_state *state = &record->state;
    uint8_t lanes[4 * PROTO_COPY_LANES_MAX];
    union proto_rep rep = {};
    int rc;

    if (req->term < state->view.term) {
        refuse(request, -ERR_ELSEWHERE, "this copy knows of a later term");
        return;
    }
    record_verify(record, req->confirmed, COPIES_MAX);
    if (req->is_whole && !record_has_memory(record)) {
        refuse(request, -ESTALE, "this copy lost power, and what was unsynced");
        return;
    }
    /* What was sent before the copy left must not end after it has joined anew.
     */
    if (!req->is_whole &&
        (secondary->njobs > 0 || secondary->names_request != NULL)) {
        refuse(request, -ERR_BUSY, "earlier changes have not ended");
        return;
    }
    if (!election_hear(&secondary->election, now_of(secondary))) {
        refuse(request, -ERR_BUSY, "this copy is about to serve");
        return;
    }
    if (state->id == 0)
        state->id = rng_mix(secondary->target->config.boot) | 1;
    if (!record_has_memory(record)) { /* perhaps only since it was asked */
        state->is_whole = 0;
        in_flight_doubt_all(&record->lanes->in_flight);
    }
    if (req->is_whole) {
        state->is_whole = 1;
        secondary->target->unanswered.count = 0;
        marks_set_whole(record->marks);
    } else {
        marks_set_gaps(record->marks, record->marks->own);
    }
    take_view(req, &state->view);
    record_receive(record, req->mark);
    state->machine = record->machine;
    state->leads = 0;
    rc = record_keep(record);
    secondary_note_failure(secondary, rc);
    rep.copy_tell.id = state->id;
    put_in_flight(secondary, &rep.copy_tell, lanes);
    rpc_reply(request, rc, &rep, NULL);
}

static void op_lead(struct secondary *secondary, struct rpc_request *request)
{
    const struct proto_req_copy_lead *req = &request->body.copy_lead;
    union proto_rep rep = {.copy_lead.term =
                               secondary->record->state.view.term};

    if (req->to != secondary->target->config.copy) {
        refuse(request, -ERR_ELSEWHERE, "this copy does not serve the target");
    } else if (req->is_plea) {
        secondary->wanted_ns = now_of(secondary) + PLEA_NS;
        rpc_reply(request, 0, &rep, NULL);
    } else {
        election_take_order(&secondary->election, request);
    }
}

bool secondary_has_names(const struct secondary *secondary)
{
    return names_apply_is_whole(secondary->names);
}

bool secondary_is_taking_over(const struct secondary *secondary)
{
    return secondary->election.is_claiming || secondary->election.is_won;
}

void secondary_leave(struct secondary *secondary)
{
    uint64_t now = now_of(secondary);

    secondary->left_ns =
        election_is_heard(&secondary->election, now) ? now + LEAVE_NS : now;
}

bool secondary_has_left(const struct secondary *secondary)
{
    return now_of(secondary) >= secondary->left_ns;
}

/*
 * Refuse a request because the server stops. The primary learns of the stop
 * from this, at its next beacon at the latest.
 */
static void refuse_to_stay(struct secondary *secondary,
                           struct rpc_request *request)
{
    refuse(request, -ESTALE, COPY_STOPS);
    if (request->opcode != PROTO_OP_copy_ask ||
        request->body.copy_ask.is_beacon)
        secondary->left_ns = now_of(secondary);
}

void secondary_dispatch(void *ctx, struct rpc_request *request)
{
    struct srv_target *target = ctx;
    struct secondary *secondary = target->secondary;

    if (request->caller != NULL) {
        refuse(request, -EACCES, "only servers and administrators may do that");
        return;
    }
    if (secondary->left_ns != 0) {
        refuse_to_stay(secondary, request);
        return;
    }
    switch (request->opcode) {
    case PROTO_OP_copy_ask:
    case PROTO_OP_copy_beacon:
        if (space_is_removed(&target->space)) /* beacons come while idle too */
            secondary_note_failure(secondary, -EIO);
        op_ask(secondary, request);
        break;
    case PROTO_OP_copy_tell:
        op_tell(secondary, request);
        break;
    case PROTO_OP_copy_object:
        secondary_change_object(secondary, request);
        break;
    case PROTO_OP_copy_names:
        op_names(secondary, request);
        break;
    case PROTO_OP_copy_list:
        secondary_list_objects(secondary, request);
        break;
    case PROTO_OP_copy_lead:
        op_lead(secondary, request);
        break;
    case PROTO_OP_copy_read:
        secondary_read(target, secondary->objects, request);
        break;
    default:
        refuse(request, -ENOTSUP, NULL);
    }
}

/*
 * A turn.
 */

int secondary_poll(struct secondary *secondary, uint64_t now)
{
    int n =
        secondary->left_ns == 0 ? election_poll(&secondary->election, now) : 0;

    election_assert_invariants(&secondary->election);
    if (secondary->election.is_won && secondary->lead_ns == UINT64_MAX)
        secondary->lead_ns = now + LEAD_AFTER_NS;
    n += secondary_poll_objects(secondary);
    n += names_apply_poll(secondary->names);
    return n + obj_poll(secondary->objects);
}

uint64_t secondary_next_timer(const struct secondary *secondary)
{
    uint64_t next = UINT64_MAX;

    if (secondary->left_ns == 0)
        next = election_next_timer(&secondary->election);
    else if (!secondary_has_left(secondary))
        next = secondary->left_ns;
    return secondary->lead_ns < next ? secondary->lead_ns : next;
}

unsigned secondary_pending(const struct secondary *secondary)
{
    return secondary->njobs + names_apply_pending(secondary->names) +
           obj_pending(secondary->objects);
}

bool secondary_is_over(const struct secondary *secondary)
{
    return now_of(secondary) >= secondary->lead_ns;
}

/*
 * Create.
 */

static int open_objects(struct secondary *secondary,
                        const struct cluster_target *self)
{
    const struct srv_target_config *config = &secondary->target->config;
    struct obj_config objects = {.directory = self->directory,
                                 .queue_depth = config->limits.queue_depth,
                                 .open_max = config->limits.open_objects,
                                 .is_direct = !self->is_buffered,
                                 .disk = config->disk};
    int rc = pool_init(&secondary->pool, BUFFERS, COPY_BYTES_MAX);

    if (rc != 0)
        return rc;
    objects.pool = secondary->pool.base;
    objects.pool_size = (size_t)BUFFERS * COPY_BYTES_MAX;
    rc = net_mr_reg(secondary->target->net, objects.pool, objects.pool_size,
                    NET_MEM_HOST, NET_LOCAL, &secondary->mr);
    return rc != 0 ? rc
                   : packs_open(config->objects, &objects, &secondary->objects);
}

static int open_names(struct secondary *secondary,
                      const struct cluster_target *self)
{
    const struct srv_target_config *config = &secondary->target->config;
    char directory[PATH_MAX];
    struct kv_config names = {.disk = config->kv_disk,
                              .cache_bytes = config->limits.names_cache,
                              .machine = config->machine};

    if (!config->is_simulated) {
        if (snprintf(directory, sizeof(directory), "%s/names",
                     self->directory) >= (int)sizeof(directory))
            return -ENAMETOOLONG;
        names.directory = directory;
    }
    return names_apply_open(config->names, &names, config->is_simulated,
                            &secondary->names);
}

static int make_jobs(struct secondary *secondary)
{
    unsigned n = secondary->target->config.limits.requests_max;

    secondary->jobs_all = mem_calloc(n, sizeof(*secondary->jobs_all));
    if (secondary->jobs_all == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < n; i++) {
        secondary->jobs_all[i].secondary = secondary;
        secondary->jobs_all[i].next = secondary->jobs_free;
        secondary->jobs_free = &secondary->jobs_all[i];
    }
    return 0;
}

int secondary_create(struct srv_target *target, struct copy_record *record,
                     struct secondary **secondary_out)
{
    const struct cluster_target *self = cluster_copy(
        target->cluster, target->config.target, target->config.copy);
    struct secondary *secondary = mem_calloc(1, sizeof(*secondary));
    int rc;

    if (secondary == NULL)
        return -ENOMEM;
    secondary->target = target;
    secondary->record = record;
    secondary->lacking_end = &secondary->lacking;
    secondary->lead_ns = UINT64_MAX;
    rc = make_jobs(secondary);
    if (rc == 0)
        rc = open_objects(secondary, self);
    if (rc == 0)
        rc = open_names(secondary, self);
    if (rc == 0)
        rc = election_open(&secondary->election, target, record);
    *secondary_out = secondary;
    return rc;
}

void secondary_follow(struct secondary *secondary)
{
    election_follow(&secondary->election);
}

void secondary_wait_fds(const struct secondary *secondary, int fds[2])
{
    fds[0] = obj_wait_fd(secondary->objects);
    fds[1] = names_apply_wait_fd(secondary->names);
}

void secondary_stop(struct secondary *secondary)
{
    election_close(&secondary->election);
    names_apply_close(&secondary->names);
    if (secondary->objects != NULL)
        obj_close(secondary->objects);
    if (secondary->mr != NULL)
        net_mr_dereg(secondary->target->net, secondary->mr);
}

void secondary_destroy(struct secondary **secondary_p)
{
    struct secondary *secondary = *secondary_p;

    if (secondary == NULL)
        return;
    pool_fini(&secondary->pool);
    free(secondary->jobs_all);
    free(secondary->part);
    free(secondary);
    *secondary_p = NULL;
}
