/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/data/peer_io.h"

#include "base/err.h"
#include "base/mem.h"
#include "proto/wire.h"
#include "server/copies/copies.h"
#include "server/server.h"
#include "store/sums/format.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include <utlist.h>

struct other_read {
    struct names_op op; /* first; if the inode's home is this target */
    struct rpc_call call;
    struct proto_req_copy_read req;
    struct proto_req_is_linked question;
    bool is_linked;
    struct others *others;
    struct obj_io *io;
    unsigned nth;
    bool was_current; /* others_is_current() when it began */
    struct other_read *prev, *next;
};

void others_init(struct others *others, struct srv_target *target)
{
    *others = (struct others){.target = target};
    obj_line_init(&others->ended);
    obj_line_init(&others->waiting);
}

static struct peer *peer_at(const struct others *others, unsigned nth)
{
    struct copies *copies = others->target->copies;

    if (copies == NULL || others->target->rpc == NULL || others->is_stopped)
        return NULL;
    return copies_nth_peer(copies, nth);
}

bool others_is_current(void *ctx, unsigned nth, uint64_t ino)
{
    const struct peer *peer = peer_at(ctx, nth);
    const struct lane_set *missing;

    if (peer == NULL || !peer_has_joined(peer))
        return false;
    missing = &peer->copies->record->lanes->of[peer->self->copy].missing;
    return !lane_has(missing, lane_of(ino)) ||
           lane_has(&peer->nearly, lane_of(ino));
}

static void end(struct others *others, struct obj_io *io, int64_t result)
{
    io->result = result;
    obj_line_add(&others->ended, io);
}

static void end_read(struct other_read *read, int64_t result)
{
    struct others *others = read->others;

    DL_DELETE(others->reads, read);
    end(others, read->io, result);
    free(read);
}

/* Behind the object's end there are none. */
static int64_t take_sums(struct obj_io *io, const struct proto_bytes *data)
{
    struct wire_in in = {data->data, data->data + data->len};

    for (size_t i = 0; i < (io->length + SUMS_BLOCK - 1) / SUMS_BLOCK; i++)
        if (!wire_get_u32(&in, &io->sums[i]))
            io->sums[i] = SUMS_ZERO_CRC;
    return (int64_t)io->length;
}

static int64_t take_bytes(struct obj_io *io, const struct proto_bytes *data)
{
    if (data->len > io->length)
        return -ERR_PROTOCOL;
    memcpy(io->memory, data->data, data->len);
    return data->len;
}

static uint64_t now_of(const struct others *others)
{
    return clock_now(others->target->clock);
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct other_read *read = call->ctx;
    struct obj_io *io = read->io;

    /* The copy may have lost everything meanwhile, and have come back. */
    if (rc == 0 && read->was_current &&
        !others_is_current(read->others, read->nth, io->ino))
        rc = -ESTALE;
    if (rc == -ETIMEDOUT)
        read->others->silent_until_ns[call->place - 1] =
            now_of(read->others) + OTHERS_REST_NS;
    if (rc != 0) /* -ENOENT would say that there is no such copy */
        end_read(read, rc == -ENOENT ? -EIO : rc);
    else if (io->memory == NULL)
        end_read(read, take_sums(io, &rep->copy_read.data));
    else
        end_read(read, take_bytes(io, &rep->copy_read.data));
}

void others_read(void *ctx, unsigned nth, struct obj_io *io)
{
    struct others *others = ctx;
    struct peer *peer = peer_at(others, nth);
    struct other_read *read;

    assert(io->length <=
           (io->memory == NULL ? COPY_BYTES_MAX : PROTO_INLINE_MAX));
    if (peer == NULL) {
        end(others, io, -ENOENT);
        return;
    }
    if (!peer_has_joined(peer) &&
        now_of(others) < others->silent_until_ns[peer->self->copy]) {
        end(others, io, -ETIMEDOUT);
        return;
    }
    read = mem_calloc(1, sizeof(*read));
    if (read == NULL) {
        end(others, io, -ENOMEM);
        return;
    }
    read->others = others;
    read->io = io;
    read->nth = nth;
    read->was_current = others_is_current(others, nth, io->ino);
    read->req = (struct proto_req_copy_read){
        .term =
            peer_has_joined(peer) ? peer->copies->record->state.view.term : 0,
        .confirmed = peer->copies->record->marks->confirmed[peer->self->copy],
        .part = io->part,
        .what = io->memory == NULL ? PROTO_COPY_SUMS : PROTO_COPY_BYTES,
        .ino = io->ino,
        .offset = io->offset,
        .length = (uint32_t)io->length,
    };
    read->call = (struct rpc_call){
        .target = peer->self->id,
        .place = peer->self->copy + 1,
        .opcode = PROTO_OP_copy_read,
        .req = (const union proto_req *)&read->req,
        .deadline_ns = now_of(others) + OTHERS_WAIT_NS,
        .done = answered,
        .ctx = read,
    };
    DL_APPEND(others->reads, read);
    rpc_call_start(others->target->rpc, &read->call);
}

/* What cannot be told to be removed stays. */
static void end_question(struct other_read *read, int rc)
{
    if (rc == -EIO)
        end_read(read, 1);
    else
        end_read(read, rc != 0 ? rc : read->is_linked);
}

static void home_answered(struct rpc_call *call, int rc,
                          const union proto_rep *rep)
{
    struct other_read *read = call->ctx;

    read->is_linked = rc == 0 && rep->is_linked.is_linked;
    end_question(read, rc);
}

static void run_question(struct names_op *op, struct names *names)
{
    struct other_read *read = (struct other_read *)op;

    op->rc = names_is_linked(names, read->question.ino, &read->is_linked);
}

static void question_done(struct names_op *op)
{
    end_question((struct other_read *)op, op->rc);
}

static void put_question(struct other_read *read, uint16_t home)
{
    struct srv_target *target = read->others->target;

    if (home == target->config.target) {
        read->op = (struct names_op){
            .run = run_question, .done = question_done, .is_short = true};
        names_exec_submit(target->exec, &read->op);
        return;
    }
    read->call = (struct rpc_call){
        .target = home,
        .opcode = PROTO_OP_is_linked,
        .req = (const union proto_req *)&read->question,
        .deadline_ns = now_of(read->others) + OTHERS_WAIT_NS,
        .done = home_answered,
        .ctx = read,
    };
    rpc_call_start(target->rpc, &read->call);
}

void others_ask_home(struct others *others, struct obj_io *io)
{
    const struct srv_target *target = others->target;
    uint16_t home = ino_home(io->ino, target->cluster->target_ids);
    struct other_read *read;

    if (cluster_target(target->cluster, home) == NULL) {
        end(others, io, 0);
        return;
    }
    if (others->is_stopped || rpc_is_unreached(target->rpc, home, 0)) {
        end(others, io, -ETIMEDOUT);
        return;
    }
    read = mem_calloc(1, sizeof(*read));
    if (read == NULL) {
        end(others, io, -ENOMEM);
        return;
    }
    read->others = others;
    read->io = io;
    read->question.ino = io->ino;
    DL_APPEND(others->reads, read);
    put_question(read, home);
}

void others_await(void *ctx, struct obj_io *io)
{
    struct others *others = ctx;

    obj_line_add(&others->waiting, io);
}

void others_note_failure(void *ctx, int rc)
{
    const struct others *others = ctx;

    if (others->target->copies != NULL)
        copies_note_failure(others->target->copies, rc);
}

void others_stop(struct others *others)
{
    struct other_read *read;

    others->is_stopped = true;
    DL_FOREACH(others->reads, read)
    rpc_call_cancel(others->target->rpc, &read->call);
}

static bool may_wait(const struct others *others)
{
    const struct copies *copies = others->target->copies;

    return !others->is_stopped && copies != NULL &&
           (copies_are_expected(copies) || copies_are_coming(copies));
}

int others_poll(struct others *others)
{
    while (others->is_stopped && others->reads != NULL)
        end_read(others->reads, -ENOENT);
    while (others->waiting.n > 0 && !may_wait(others))
        end(others, obj_line_take(&others->waiting), 0);
    return obj_line_call(&others->ended);
}

bool others_are_idle(const struct others *others)
{
    return others->reads == NULL && others->ended.n == 0 &&
           others->waiting.n == 0;
}
