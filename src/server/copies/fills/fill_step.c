/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path of a step: it enters the object's lane, looks at the engine
 * here (the file's size, or some of its bytes), tells the copy, and leaves the
 * lane when that has answered. Between steps, changes go on.
 *
 * A copy that was away has most of an object. It is asked for digests of each
 * piece, and gets what differs; its file is never without what it had. Holes
 * that both have are skipped. An empty file is
 * not asked, and gets no zeros; holes are not even read for it. If the file has
 * storage for all its bytes here, so it gets there. So do reserved ranges.
 *
 * What differs may be damaged here and good there. So the bytes are read
 * through the checksums first, without the lane: these mend what is damaged,
 * bytes and sums.
 *
 * An object that has no file here is removed there only if its file has no name
 * (data/size_check.h). Else it is lost here: the copy keeps its bytes and its sums.
 * So it does if the object here is shorter than its header says.
 *
 * A large file is synced as it comes. So the copy's device works beside the
 * network, its time counts for the pace, and no sync outlasts COPY_CALL_NS.
 */
#include "server/copies/fills/fill_private.h"

#include "base/array.h"
#include "base/container.h"
#include "base/crc32c.h"
#include "base/digest.h"
#include "base/err.h"
#include "base/log.h"
#include "proto/wire.h"
#include "server/server.h"
#include "store/packs/slot.h"

#include <stdio.h>
#include <string.h>

#define CHECK_MAX (64u << 20)  /* bytes, for one piece */
#define SYNC_EVERY (32u << 20) /* bytes */
#define REFILL_NS NS_PER_SEC   /* after an object that could not be judged */

typedef void take_fn(struct fill_step *step);

static take_fn take_presence, take_beginning, take_bytes, send_end,
    send_reserved;

/*
 * For each stage: how it shares the lane, its local operation, and its handler.
 */
static const struct stage {
    enum lane_use use;
    enum obj_verb verb;
    take_fn *take;
} stages[] = {
    [FILL_VERIFY] = {LANE_ALONE, OBJ_STAT, take_presence},
    [FILL_BEGIN] = {LANE_ALONE, OBJ_STAT, take_beginning},
    [FILL_BYTES] = {LANE_LOOK, OBJ_READ, take_bytes},
    [FILL_END] = {LANE_ALONE, OBJ_STAT, send_end},
    [FILL_RESERVE] = {LANE_ALONE, OBJ_STAT, send_reserved},
};

static struct obj_store *engine(const struct fill *fill)
{
    return forward_below(fill->target->copied);
}

static void look(struct fill_step *step)
{
    step->is_waiting = true;
    lane_enter(step->fill->target->copied, &step->hold);
}

static void leave(struct fill_step *step)
{
    if (step->has_lane)
        lane_leave(step->fill->target->copied, &step->hold);
    step->has_lane = false;
}

static void end_step(struct fill_step *step)
{
    struct fill *fill = step->fill;

    leave(step);
    step->item->nsteps--;
    step->item = NULL;
    fill->nsteps--;
    fair_end(&step->ticket, clock_now(fill->target->clock));
    fill_pace_end(fill, step);
}

/* End the step, and make its item idle: the file needs no further stage. */
static void end_item(struct fill_step *step)
{
    step->item->ino = 0;
    end_step(step);
}

static void end_stage(struct fill_step *step)
{
    step->item->stage++;
    end_step(step);
}

/* End the step that set the copy's size; reserved ranges or the sync follow. */
static void end_bytes(struct fill_step *step)
{
    step->item->offset = 0;
    step->item->stage =
        step->io.reserved_out.to != 0 ? FILL_RESERVE : FILL_SYNC;
    end_step(step);
}

/* Requests to the copy. */

static void end_sending(struct fill_step *step)
{
    if (step->mr != nullptr)
        net_mr_dereg(step->fill->target->net, step->mr);
    step->mr = nullptr;
    step->is_sending = false;
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct fill_step *step = call->ctx;

    end_sending(step);
    if (rc == -ENOTSUP && step->req.verb == PROTO_COPY_ALLOCATE)
        rc = 0; /* its file system reserves nothing */
    if (rc == -ENOSPC && step->item->stage == FILL_RESERVE) {
        log_warn(
            "object %016llx: the copy has no room for its reserved storage",
            (unsigned long long)step->item->ino);
        rc = 0; /* its bytes matter more */
    }
    if (!peer_take(step->fill->peer, rc, call->text))
        return; /* the fill is no more */
    peer_confirm(step->fill->peer, step->req.mark);
    if (step->req.verb == PROTO_COPY_DESTROY && step->item->part == 1 &&
        !step->item->is_removal) {
        /* Old sums must not come back with the power, beside new bytes. */
        step->item->stage = FILL_SYNC;
        end_step(step);
    } else if (step->req.verb == PROTO_COPY_DESTROY ||
               step->item->stage == FILL_SYNC || step->item->is_removal)
        end_item(step);
    else if (step->req.verb == PROTO_COPY_TRUNCATE)
        end_bytes(step);
    else
        end_step(step);
}

/* Send step->req to the copy. The caller has set the verb's own fields. */
static void send(struct fill_step *step, enum proto_copy_verb verb)
{
    struct fill *fill = step->fill;

    step->is_sending = true;
    step->req.term = fill->peer->copies->record->state.view.term;
    step->req.verb = (uint8_t)verb;
    step->req.part = step->item->part;
    step->req.ino = step->item->ino;
    peer_stamp(fill->peer, &step->req.mark, &step->req.confirmed);
    step->call.req = (const union proto_req *)&step->req;
    step->call.done = answered;
    step->call.ctx = step;
    peer_call(fill->peer, &step->call, PROTO_OP_copy_object);
}

static bool is_gone(const struct obj_io *io)
{
    return io->size_out == 0 && io->mtime_ns_out == 0;
}

/* Send the file's size and time, or its removal. */
static void send_end(struct fill_step *step)
{
    if (is_gone(&step->io) && step->item->stage == FILL_END &&
        step->item->part == 0) { /* a removal since has reached the copy too */
        end_item(step);
        return;
    }
    if (is_gone(&step->io)) {
        send(step, PROTO_COPY_DESTROY);
        return;
    }
    if (step->item->part == 0 && step->item->has_skipped &&
        step->io.allocated_out >= step->io.size_out && step->io.size_out > 0) {
        step->item->has_skipped = false;
        step->req.length = step->io.size_out;
        send(step, PROTO_COPY_ALLOCATE); /* and then the end once more */
        return;
    }
    step->req.offset = step->io.size_out;
    step->req.mtime_ns = step->io.mtime_ns_out;
    step->req.makes_file = true; /* also an empty file is made */
    send(step, PROTO_COPY_TRUNCATE);
}

static void send_reserved(struct fill_step *step)
{
    const struct obj_range *range = &step->io.reserved_out;

    if (range->to == 0) {
        end_stage(step);
        return;
    }
    step->item->offset = range->to;
    step->req.offset = range->from;
    step->req.length = range->to - range->from;
    step->req.mtime_ns = step->io.mtime_ns_out;
    send(step, PROTO_COPY_ALLOCATE);
}

/*
 * Begin an item, or cut the copy's file to the local size. The cut comes first,
 * because a file that was truncated while the copy was away may grow again
 * during the fill, with a hole that no write covers.
 */
static void take_beginning(struct fill_step *step)
{
    struct fill_item *item = step->item;

    if (item->is_removal || is_gone(&step->io)) {
        send_end(step);
    } else {
        item->size = step->io.size_out;
        end_stage(step);
    }
}

/* Send bytes [from, to) of the piece. */
static void send_bytes(struct fill_step *step, size_t from, size_t to)
{
    struct fill *fill = step->fill;
    char *at = step->buffer + from;
    size_t len = to - from;
    struct net_remote remote;

    step->call = (struct rpc_call){0};
    step->req.offset = step->io.offset + from;
    step->req.length = len;
    step->req.makes_file = step->item->may_pack;
    step->item->unsynced += len;
    srv_count(fill->target, COUNTER_copied_bytes, len);
    if (len <= PROTO_WRITE_INLINE_MAX) {
        step->req.data = (struct proto_bytes){(uint8_t *)at, (uint32_t)len};
    } else if (net_mr_reg(fill->target->net, at, len, NET_MEM_HOST,
                          NET_REMOTE_READ, &step->mr) != 0) {
        peer_leave(fill->peer, "memory cannot be registered here");
        return;
    } else {
        net_mr_remote(fill->target->net, step->mr, &remote);
        step->req.key = remote.key;
        step->req.addr = remote.addr;
        step->req.check = crc32c(0, at, len);
        step->call.offer.key = step->req.key;
        step->call.offer.addr = step->req.addr;
        step->call.offer.len = len;
    }
    send(step, PROTO_COPY_WRITE);
}

/* The range of a piece that differs, in bytes; empty if `to` is 0. */
struct difference {
    size_t from, to;
};

/*
 * Find the range in which a piece differs from the copy's digests. Blocks
 * beyond the end of the copy's object count as zeros.
 */
static struct difference compare(const struct fill_step *step,
                                 const struct proto_bytes *digests)
{
    static const char zeros[SUMS_BLOCK];
    struct wire_in in = {digests->data, digests->data + digests->len};
    struct difference found = {0, 0};
    size_t len = (size_t)step->io.result, at;
    struct digest here, there;

    memset(step->buffer + len, 0, (SUMS_BLOCK - len % SUMS_BLOCK) % SUMS_BLOCK);
    for (at = 0; at < len; at += SUMS_BLOCK) {
        if (!wire_get_u64(&in, &there.low) || !wire_get_u64(&in, &there.high))
            there = digest_of(zeros, SUMS_BLOCK);
        here = digest_of(step->buffer + at, SUMS_BLOCK);
        if (digest_is_same(&here, &there))
            continue;
        if (found.to == 0)
            found.from = at;
        found.to = len - at < SUMS_BLOCK ? len : at + SUMS_BLOCK;
    }
    return found;
}

/* Ask the copy about a range of the item's file. */
static void ask(struct fill_step *step, enum proto_copy_part what,
                uint64_t offset, uint32_t length, rpc_done_fn *done)
{
    struct fill *fill = step->fill;

    step->is_sending = true;
    step->question = (struct proto_req_copy_read){
        .term = fill->peer->copies->record->state.view.term,
        .confirmed =
            fill->target->record.marks->confirmed[fill->peer->self->copy],
        .part = step->item->part,
        .what = (uint8_t)what,
        .ino = step->item->ino,
        .offset = offset,
        .length = length};
    step->call =
        (struct rpc_call){.req = (const union proto_req *)&step->question,
                          .done = done,
                          .ctx = step};
    peer_call(fill->peer, &step->call, PROTO_OP_copy_read);
}

/* Move the item's next piece forward to `data`, unless it is there already. */
static void skip_holes(struct fill_item *item, uint64_t data)
{
    if (data <= item->offset)
        return;
    item->offset = data < item->size ? data - data % SUMS_BLOCK : item->size;
    item->has_skipped = true;
}

/* Skip to the next data of the copy or of the local file, whichever is first. */
static void next_data_told(struct rpc_call *call, int rc,
                           const union proto_rep *rep)
{
    struct fill_step *step = call->ctx;
    struct wire_in in;
    uint64_t there;

    step->is_sending = false;
    if (!peer_take(step->fill->peer, rc, call->text))
        return; /* the fill is no more */
    in = (struct wire_in){rep->copy_read.data.data,
                          rep->copy_read.data.data + rep->copy_read.data.len};
    if (wire_get_u64(&in, &there))
        skip_holes(step->item,
                   there < step->io.data_out ? there : step->io.data_out);
    end_step(step);
}

/* End the step of a piece that the copy has too. If a hole follows it here, first
 * ask how far that is a hole there. The lane is held, so neither file changes. */
static void end_same_piece(struct fill_step *step)
{
    const struct fill_item *item = step->item;

    if (!item->is_new && item->offset < item->size &&
        item->offset < step->io.data_out)
        ask(step, PROTO_COPY_NEXT_DATA, step->io.offset + step->io.length - 1,
            1, next_data_told);
    else
        end_step(step);
}

static void check(struct fill_step *step, const struct difference *found);

static void compared(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct fill_step *step = call->ctx;
    struct difference found;

    step->is_sending = false;
    if (!peer_take(step->fill->peer, rc, call->text))
        return; /* the fill is no more */
    found = compare(step, &rep->copy_read.data);
    if (step->io.offset == 0 && rep->copy_read.data.len == 0)
        step->item->is_new = true;
    step->item->has_skipped |= found.to - found.from < (size_t)step->io.result;
    if (found.to == 0)
        end_same_piece(step);
    else if (!step->item->is_new && !step->is_checked)
        check(step, &found);
    else
        send_bytes(step, found.from, found.to);
}

static void take_bytes(struct fill_step *step)
{
    size_t len = (size_t)step->io.result;
    struct fill_item *item = step->item;

    if (item->is_new)
        skip_holes(item, step->io.data_out);
    if (len == 0 || (item->is_new && array_is_zero(step->buffer, len))) {
        item->has_skipped = true;
        end_step(step);
    } else if (item->is_new) {
        send_bytes(step, 0, len);
    } else {
        ask(step, PROTO_COPY_DIGESTS, step->io.offset, (uint32_t)len, compared);
    }
}

/* Local reads. */

static bool is_reading(const struct fill *fill)
{
    for (unsigned i = 0; i < STEPS; i++)
        if (fill->steps[i].is_reading)
            return true;
    return false;
}

/*
 * End a local read. @return false if the fill was stopped; it may be freed now.
 */
static bool end_reading(struct fill_step *step)
{
    struct fill *fill = step->fill;

    step->is_reading = false;
    if (fill->peer != NULL)
        return true;
    leave(step);
    if (!is_reading(fill))
        fill_free(fill);
    return false;
}

/* Go on to FILL_BEGIN, still in the lane, once the object proves not lost. */
static void begin_part(struct fill_step *step)
{
    step->item->stage = FILL_BEGIN;
    if (step->item->part == 0) {
        take_beginning(step);
        return;
    }
    step->io.part = step->item->part;
    step->is_reading = true;
    obj_submit(engine(step->fill), &step->io);
}

static void sizes_checked(struct size_check *check)
{
    struct fill_step *step = CONTAINER_OF(check, struct fill_step, sizes);
    struct peer *peer = step->fill->peer;

    if (!end_reading(step))
        return;
    if (check->is_undecided || !(check->compared >> peer->self->copy & 1)) {
        peer_miss(peer, step->hold.lane);
        peer->refill_ns = clock_now(step->fill->target->clock) + REFILL_NS;
        end_item(step);
    } else if (check->longer != 0) {
        end_item(step);
    } else {
        begin_part(step);
    }
}

static void check_sizes(struct fill_step *step)
{
    step->sizes = (struct size_check){.copies = step->fill->peer->copies,
                                      .ino = step->item->ino,
                                      .size = step->io.size_out,
                                      .is_gone = true,
                                      .done = sizes_checked};
    step->is_reading = true;
    size_check_start(&step->sizes);
}

static void header_read(struct obj_io *io)
{
    struct fill_step *step = CONTAINER_OF(io, struct fill_step, piece);
    struct sums_header header;

    if (!end_reading(step))
        return;
    if (io->result >= 0 &&
        sums_header_decode(io->memory, (size_t)io->result, io->ino, &header) ==
            0 &&
        sums_is_short(&header.seal, &header.dirty, step->io.size_out))
        check_sizes(step);
    else
        begin_part(step);
}

static void take_presence(struct fill_step *step)
{
    if (is_gone(&step->io)) {
        check_sizes(step);
        return;
    }
    step->item->may_pack =
        step->item->part == 1 && step->io.size_out <= SLOT_DATA_MAX;
    step->piece = (struct obj_io){.verb = OBJ_READ,
                                  .part = 1,
                                  .ino = step->item->ino,
                                  .length = SUMS_HEADER_SIZE,
                                  .memory = step->buffer,
                                  .done = header_read};
    step->is_reading = true;
    obj_submit(engine(step->fill), &step->piece);
}

/*
 * Read the next range through the checksum layer, which mends it. Damage that
 * cannot be mended is copied as it is: its checksum still shows it.
 */
static void check_next(struct fill_step *step)
{
    struct obj_io *io = &step->io;
    uint64_t left;

    io->offset += io->length;
    left = step->check_end > io->offset ? step->check_end - io->offset : 0;
    step->is_checking = left > 0;
    if (left == 0) {
        step->is_checked = true;
        *io = step->piece;
        look(step);
        return;
    }
    io->length = left < COPY_BYTES_MAX ? left : COPY_BYTES_MAX;
    step->is_reading = true;
    obj_submit(step->fill->target->objects, io);
}

/*
 * Map an offset in the file of checksums to the offset of the data it covers.
 */
static uint64_t data_of(uint64_t offset)
{
    return offset < SUMS_FIRST
               ? 0
               : (offset - SUMS_FIRST) / sizeof(uint32_t) * SUMS_BLOCK;
}

static void check(struct fill_step *step, const struct difference *found)
{
    uint64_t from = step->io.offset + found->from;
    uint64_t to = step->io.offset + found->to;

    leave(step);
    step->piece = step->io;
    if (step->item->part == 1) {
        from = data_of(from);
        to = data_of(to) + SUMS_UNIT_DATA;
    }
    step->check_end = to - from < CHECK_MAX ? to : from + CHECK_MAX;
    step->io.finds_data = false;
    step->io.may_be_removed = true;
    step->io.part = 0;
    step->io.offset = from;
    step->io.length = 0;
    check_next(step);
}

static void looked(struct obj_io *io)
{
    struct fill_step *step = CONTAINER_OF(io, struct fill_step, io);
    struct fill *fill = step->fill;

    if (!end_reading(step))
        return;
    if (step->is_checking) {
        check_next(step);
        return;
    }
    if (io->result < 0) {
        char why[PROTO_TEXT_MAX];

        snprintf(why, sizeof(why), "an object cannot be read here: %016llx: %s",
                 (unsigned long long)io->ino, err_text((int)io->result));
        peer_leave(fill->peer, why);
        return;
    }
    stages[step->item->stage].take(step);
}

static void begin(struct lane_hold *hold)
{
    struct fill_step *step = (struct fill_step *)hold;

    step->is_waiting = false;
    step->has_lane = true;
    step->is_reading = true;
    obj_submit(engine(step->fill), &step->io);
}

static void take_piece(struct fill_item *item, size_t most, struct obj_io *io)
{
    uint64_t left = item->size - item->offset;

    io->finds_data = true;
    io->offset = item->offset;
    io->length = left < most ? left : most;
    item->offset += io->length;
    item->npieces++;
}

void fill_step_start(struct fill_step *step, struct fill_item *item)
{
    const struct stage *stage = &stages[item->stage];
    struct fill *fill = step->fill;
    uint8_t part = item->stage == FILL_VERIFY ? 0 : item->part;

    step->item = item;
    item->nsteps++;
    fill->nsteps++;
    step->call = (struct rpc_call){0};
    step->req = (struct proto_req_copy_object){0};
    if (item->stage == FILL_SYNC || item->unsynced >= SYNC_EVERY) {
        item->unsynced = 0;
        fill_pace_begin(fill, step, 0);
        send(step, PROTO_COPY_SYNC);
        return;
    }
    step->io = (struct obj_io){.verb = stage->verb,
                               .ino = item->ino,
                               .part = part,
                               .memory = step->buffer,
                               .done = looked};
    if (item->stage == FILL_BYTES)
        take_piece(item, fill_pace_piece(fill), &step->io);
    if (item->stage == FILL_RESERVE)
        step->io.offset = item->offset;
    step->io.finds_reserved = item->stage >= FILL_END && part == 0;
    fill->brought += step->io.length;
    fill_pace_begin(fill, step, step->io.length);
    step->hold.lane = lane_of(item->ino);
    step->hold.use = stage->use;
    step->hold.begin = begin;
    step->is_checked = false;
    look(step);
}

void fill_step_cancel(struct fill_step *step)
{
    struct fill *fill = step->fill;

    if (step->is_sending)
        rpc_call_cancel(fill->target->rpc, &step->call);
    end_sending(step);
    if (step->is_waiting)
        lane_cancel(fill->target->copied, &step->hold);
    step->is_waiting = false;
    if (!step->is_reading)
        leave(step);
}
