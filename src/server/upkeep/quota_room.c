/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: the store tells how far the object has storage from the request's
 * first byte on. All further pieces lie in that range, and the request is served.
 *
 * A mount's mapped pages and buffered writes pass every limit: the kernel does
 * not ask a FUSE daemon before a page becomes dirty, and no program hears of a
 * later error.
 *
 * Possible failure modes are: a piece in a hole or beyond the end, or runs that are
 * malformed or endless (all are refused, before a byte is written).
 */
#include "server/upkeep/quota_room.h"

#include "base/mem.h"
#include "server/data/pieces.h"

#include <errno.h>
#include <stdio.h>

#define CUT_NS (60 * NS_PER_SEC)
#define PIECES_MAX (1u << 22)

struct room_check {
    struct obj_io io; /* first */
    struct srv_target *target;
    struct rpc_request *request;
    op_fn *serve;
    struct pieces pieces; /* a write's further ones */
    unsigned npieces;
    struct obj_range wanted; /* the rest of the current piece */
    char text[PROTO_TEXT_MAX];
};

static void finish(struct room_check *check, int rc)
{
    if (!check->target->is_closing && rc == 0)
        check->serve(check->target, check->request);
    else if (!check->target->is_closing)
        rpc_reply(check->request, rc, NULL, rc == -EDQUOT ? check->text : NULL);
    free(check);
}

/* All these requests begin with the number of their file. */
static void find_hole(struct room_check *check, uint64_t from,
                      obj_done_fn *done)
{
    check->io = (struct obj_io){.verb = OBJ_STAT,
                                .ino = check->request->body.write.ino,
                                .offset = from,
                                .data_out = from,
                                .finds_hole = true,
                                .done = done};
    obj_submit(check->target->unchecked, &check->io);
}

static void note_cut(struct obj_io *io)
{
    struct room_check *check = (struct room_check *)io;
    struct quota *quota = &check->target->quota;

    if (io->data_out > io->offset)
        quota->cuts[quota->ncuts++ % QUOTA_CUTS] = (struct quota_cut){
            io->ino, clock_now(check->target->clock) + CUT_NS, io->offset,
            io->data_out};
    finish(check, 0);
}

/* Extend the range that the store has found by what truncations have freed. */
static uint64_t end_of_room(const struct room_check *check)
{
    const struct quota_cut *cuts = check->target->quota.cuts;
    uint64_t now = clock_now(check->target->clock), end = check->io.data_out;

    for (const struct quota_cut *cut = cuts; cut < cuts + QUOTA_CUTS; cut++)
        if (cut->ino == check->io.ino && now < cut->until_ns &&
            cut->from <= end && end < cut->to)
            end = cut->to;
    return end;
}

/* @return 0, -ENOENT (there is none) or -EDQUOT. */
static int next_piece(struct room_check *check)
{
    struct piece piece;
    int rc = check->request->opcode == PROTO_OP_write
                 ? pieces_next(&check->pieces, &piece)
                 : -ENOENT;

    if (rc != 0 || ++check->npieces > PIECES_MAX)
        return rc == -ENOENT ? rc : -EDQUOT;
    check->wanted =
        (struct obj_range){piece.object, piece.object + piece.length};
    return 0;
}

static void pass_pieces(struct obj_io *io)
{
    struct room_check *check = (struct room_check *)io;
    struct obj_range *wanted = &check->wanted;
    uint64_t end = end_of_room(check);
    int rc = 0;

    if (io->result < 0 || end <= io->offset || check->target->is_closing) {
        finish(check, io->result < 0 ? (int)io->result : -EDQUOT);
        return;
    }
    while (rc == 0 && wanted->from >= io->offset && wanted->from < end) {
        wanted->from = end;
        if (wanted->to <= end)
            rc = next_piece(check);
    }
    if (rc == 0)
        find_hole(check, wanted->from, pass_pieces);
    else
        finish(check, rc == -ENOENT ? 0 : rc);
}

static bool begin_write(struct room_check *check,
                        const struct proto_req_write *req)
{
    const struct pieces_config config = {.runs = req->runs,
                                         .stripe_size = req->stripe_size,
                                         .columns = req->columns,
                                         .column = req->column,
                                         .span = PIECES_NO_SPAN};

    return pieces_init(&check->pieces, &config, UINT64_MAX) == 0 &&
           next_piece(check) == 0;
}

/* An allocation of no bytes at 0 is the question of capstan_quota_check(). Other
 * empty ones go to the columns that have no part of a range, and may make them
 * longer. */
static void begin_allocate(struct room_check *check,
                           const struct proto_req_obj_allocate *req)
{
    check->wanted = (struct obj_range){req->offset, req->offset + req->length};
    if (req->length == 0 && req->offset > 0)
        check->wanted.from--;
    if (req->length > 0 || req->offset > 0)
        find_hole(check, check->wanted.from, pass_pieces);
    else
        finish(check, req->keeps_size ? -EDQUOT : 0);
}

void quota_room_check(struct srv_target *target, struct rpc_request *request,
                      const char *text, op_fn *serve)
{
    struct room_check *check = mem_calloc(1, sizeof(*check));
    const union proto_req *req = &request->body;

    if (check == NULL) {
        rpc_reply(request, -ENOMEM, NULL, NULL);
        return;
    }
    *check = (struct room_check){
        .target = target, .request = request, .serve = serve};
    snprintf(check->text, sizeof(check->text), "%s", text);
    if (request->opcode == PROTO_OP_write && begin_write(check, &req->write))
        find_hole(check, check->wanted.from, pass_pieces);
    else if (request->opcode == PROTO_OP_obj_allocate)
        begin_allocate(check, &req->obj_allocate);
    else if (request->opcode == PROTO_OP_obj_truncate &&
             req->obj_truncate.how == PROTO_RESIZE)
        find_hole(check, req->obj_truncate.size, note_cut);
    else
        finish(check, -EDQUOT);
}
