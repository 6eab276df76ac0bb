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

struct peer_read {
    struct names_op op; /* first; if the inode's home is this target */
    struct rpc_call call;
    struct proto_req_copy_read req;
    struct proto_req_is_linked question;
    bool is_linked;
    struct peer_io *peer_io;
    struct obj_io *io;
    unsigned nth;
    bool was_current; /* peer_io_is_current() when it began */
    struct peer_read *prev, *next;
};

void peer_io_init(struct peer_io *peer_io, struct srv_target *target)
{
    *peer_io = (struct peer_io){.target = target};
    obj_line_init(&peer_io->ended);
    obj_line_init(&peer_io->waiting);
}

static struct peer *peer_at(const struct peer_io *peer_io, unsigned nth)
{
    struct copies *copies = peer_io->target->copies;

    if (copies == NULL || peer_io->target->rpc == NULL || peer_io->is_stopped)
        return NULL;
    return copies_nth_peer(copies, nth);
}

bool peer_io_is_current(void *ctx, unsigned nth, uint64_t ino)
{
    const struct peer *peer = peer_at(ctx, nth);

    if (peer == NULL || !peer_has_joined(peer))
        return false;
    return !dirty_map_has(peer_missing(peer), lane_of(ino)) ||
           dirty_map_has(&peer->nearly, lane_of(ino));
}

static void end(struct peer_io *peer_io, struct obj_io *io, int64_t result)
{
    io->result = result;
    obj_line_add(&peer_io->ended, io);
}

/* Allocate and list a read. Without memory, fail `io` and return NULL. */
static struct peer_read *add_read(struct peer_io *peer_io, struct obj_io *io)
{
    struct peer_read *read = mem_calloc(1, sizeof(*read));

    if (read == NULL) {
        end(peer_io, io, -ENOMEM);
        return NULL;
    }
    read->peer_io = peer_io;
    read->io = io;
    DL_APPEND(peer_io->reads, read);
    return read;
}

static void end_read(struct peer_read *read, int64_t result)
{
    struct peer_io *peer_io = read->peer_io;

    DL_DELETE(peer_io->reads, read);
    end(peer_io, read->io, result);
    free(read);
}

/* Decode a copy's checksums. Blocks beyond the object's end count as zeros. */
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

static int64_t take_next_data(struct obj_io *io, const struct proto_bytes *data)
{
    struct wire_in in = {data->data, data->data + data->len};

    return wire_get_u64(&in, &io->data_out) ? (int64_t)io->length
                                            : -ERR_PROTOCOL;
}

static uint64_t now_of(const struct peer_io *peer_io)
{
    return clock_now(peer_io->target->clock);
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct peer_read *read = call->ctx;
    struct obj_io *io = read->io;

    /* The copy may have lost everything meanwhile, and have come back. */
    if (rc == 0 && read->was_current &&
        !peer_io_is_current(read->peer_io, read->nth, io->ino))
        rc = -ESTALE;
    if (rc != 0 && rc != -EIO && read->req.term != 0)
        read->peer_io->target->copies->nfaults++;
    if (rc == -ETIMEDOUT)
        read->peer_io->silent_until_ns[call->place - 1] =
            now_of(read->peer_io) + PEER_IO_REST_NS;
    if (rc != 0) /* -ENOENT would say that there is no such copy */
        end_read(read, rc == -ENOENT ? -EIO : rc);
    else if (io->finds_data)
        end_read(read, take_next_data(io, &rep->copy_read.data));
    else if (io->memory == NULL)
        end_read(read, take_sums(io, &rep->copy_read.data));
    else
        end_read(read, take_bytes(io, &rep->copy_read.data));
}

void peer_io_read(void *ctx, unsigned nth, struct obj_io *io)
{
    struct peer_io *peer_io = ctx;
    struct peer *peer = peer_at(peer_io, nth);
    struct peer_read *read;

    assert(io->length <=
           (io->memory == NULL ? COPY_BYTES_MAX : PROTO_INLINE_MAX));
    if (peer == NULL) {
        end(peer_io, io, -ENOENT);
        return;
    }
    if (!peer_has_joined(peer) &&
        now_of(peer_io) < peer_io->silent_until_ns[peer->self->copy]) {
        end(peer_io, io, -ETIMEDOUT);
        return;
    }
    read = add_read(peer_io, io);
    if (read == NULL)
        return;
    read->nth = nth;
    read->was_current = peer_io_is_current(peer_io, nth, io->ino);
    read->req = (struct proto_req_copy_read){
        .term =
            peer_has_joined(peer) ? peer->copies->record->state.view.term : 0,
        .confirmed = peer->copies->record->marks->confirmed[peer->self->copy],
        .part = io->part,
        .what = io->finds_data       ? PROTO_COPY_NEXT_DATA
                : io->memory == NULL ? PROTO_COPY_SUMS
                                     : PROTO_COPY_BYTES,
        .ino = io->ino,
        .offset = io->offset,
        .length = (uint32_t)io->length,
    };
    read->call = (struct rpc_call){
        .target = peer->self->id,
        .place = peer->self->copy + 1,
        .opcode = PROTO_OP_copy_read,
        .req = (const union proto_req *)&read->req,
        .deadline_ns = now_of(peer_io) + PEER_IO_WAIT_NS,
        .done = answered,
        .ctx = read,
    };
    rpc_call_start(peer_io->target->rpc, &read->call);
}

/*
 * Complete peer_io_ask_home(). A damaged inode counts as linked: an object
 * stays unless its home confirms that the file has no name.
 */
static void end_question(struct peer_read *read, int rc)
{
    if (rc == -EIO)
        end_read(read, 1);
    else
        end_read(read, rc != 0 ? rc : read->is_linked);
}

static void home_answered(struct rpc_call *call, int rc,
                          const union proto_rep *rep)
{
    struct peer_read *read = call->ctx;

    read->is_linked = rc == 0 && rep->is_linked.is_linked;
    end_question(read, rc);
}

static void run_question(struct names_op *op, struct names *names)
{
    struct peer_read *read = (struct peer_read *)op;

    op->rc = names_is_linked(names, read->question.ino, &read->is_linked);
}

static void question_done(struct names_op *op)
{
    end_question((struct peer_read *)op, op->rc);
}

static void put_question(struct peer_read *read, uint16_t home)
{
    struct srv_target *target = read->peer_io->target;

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
        .deadline_ns = now_of(read->peer_io) + PEER_IO_WAIT_NS,
        .done = home_answered,
        .ctx = read,
    };
    rpc_call_start(target->rpc, &read->call);
}

void peer_io_ask_home(struct peer_io *peer_io, struct obj_io *io)
{
    const struct srv_target *target = peer_io->target;
    uint16_t home = ino_home(io->ino, target->cluster->target_ids);
    struct peer_read *read;

    if (cluster_target(target->cluster, home) == NULL) {
        end(peer_io, io, 0);
        return;
    }
    if (peer_io->is_stopped || rpc_is_unreached(target->rpc, home, 0)) {
        end(peer_io, io, -ETIMEDOUT);
        return;
    }
    read = add_read(peer_io, io);
    if (read == NULL)
        return;
    read->question.ino = io->ino;
    put_question(read, home);
}

void peer_io_await(void *ctx, struct obj_io *io)
{
    struct peer_io *peer_io = ctx;

    obj_line_add(&peer_io->waiting, io);
}

void peer_io_note_failure(void *ctx, int rc)
{
    const struct peer_io *peer_io = ctx;

    if (peer_io->target->copies != NULL)
        copies_note_failure(peer_io->target->copies, rc);
}

void peer_io_stop(struct peer_io *peer_io)
{
    struct peer_read *read;

    peer_io->is_stopped = true;
    DL_FOREACH (peer_io->reads, read)
        rpc_call_cancel(peer_io->target->rpc, &read->call);
}

static bool may_wait(const struct peer_io *peer_io)
{
    const struct copies *copies = peer_io->target->copies;

    return !peer_io->is_stopped && copies != NULL &&
           (copies_are_expected(copies) || copies_are_coming(copies));
}

int peer_io_poll(struct peer_io *peer_io)
{
    while (peer_io->is_stopped && peer_io->reads != NULL)
        end_read(peer_io->reads, -ENOENT);
    while (peer_io->waiting.n > 0 && !may_wait(peer_io))
        end(peer_io, obj_line_take(&peer_io->waiting), 0);
    return obj_line_call(&peer_io->ended);
}

bool peer_io_is_idle(const struct peer_io *peer_io)
{
    return peer_io->reads == NULL && peer_io->ended.n == 0 &&
           peer_io->waiting.n == 0;
}
