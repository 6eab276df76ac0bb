/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/data/secondary_read.h"

#include "base/digest.h"
#include "base/err.h"
#include "base/mem.h"
#include "proto/wire.h"
#include "server/copies/copies.h"
#include "server/server.h"
#include "store/sums/format.h"

#include <errno.h>
#include <string.h>

#define BLOCKS_MAX (COPY_BYTES_MAX / SUMS_BLOCK)

struct reading {
    struct obj_io io; /* first */
    struct srv_target *target;
    struct rpc_request *request;
};

static size_t blocks_of(size_t length)
{
    return (length + SUMS_BLOCK - 1) / SUMS_BLOCK;
}

/* Append the checksum of each block that was read. */
static void put_sums(const struct obj_io *io, size_t nblocks,
                     struct wire_out *out)
{
    for (size_t i = 0; i < nblocks; i++)
        wire_put_u32(out, sums_of_block((char *)io->memory + i * SUMS_BLOCK,
                                        SUMS_BLOCK) ^
                              SUMS_ZERO_CRC);
}

static void put_digests(const struct obj_io *io, size_t nblocks,
                        struct wire_out *out)
{
    struct digest digest;

    for (size_t i = 0; i < nblocks; i++) {
        digest = digest_of((char *)io->memory + i * SUMS_BLOCK, SUMS_BLOCK);
        wire_put_u64(out, digest.low);
        wire_put_u64(out, digest.high);
    }
}

/*
 * Append digests that match no data, so that unreadable blocks are rewritten.
 */
static void put_no_digests(size_t nblocks, struct wire_out *out)
{
    for (size_t i = 0; i < 2 * nblocks; i++)
        wire_put_u64(out, UINT64_MAX);
}

static void answer(struct obj_io *io)
{
    struct reading *reading = (struct reading *)io;
    unsigned what = reading->request->body.copy_read.what;
    size_t got = io->result < 0 ? 0 : (size_t)io->result;
    uint8_t bytes[BLOCKS_MAX * sizeof(struct digest)];
    struct wire_out out = {bytes, bytes + sizeof(bytes)};
    union proto_rep rep = {
        .copy_read.data = {(const uint8_t *)io->memory, (uint32_t)got}};

    if (what == PROTO_COPY_DIGESTS && io->result == -EIO) {
        put_no_digests(blocks_of(io->length), &out);
        io->result = 0;
    } else if (what == PROTO_COPY_NEXT_DATA) {
        wire_put_u64(&out, obj_next_data(io));
    } else if (what != PROTO_COPY_BYTES) {
        memset((char *)io->memory + got, 0, blocks_of(got) * SUMS_BLOCK - got);
        (what == PROTO_COPY_SUMS ? put_sums : put_digests)(io, blocks_of(got),
                                                           &out);
    }
    if (what != PROTO_COPY_BYTES)
        rep.copy_read.data =
            (struct proto_bytes){bytes, (uint32_t)(out.at - bytes)};
    if (!reading->target->is_closing)
        rpc_reply(reading->request, io->result < 0 ? (int)io->result : 0, &rep,
                  NULL);
    free(io->memory);
    free(reading);
}

static bool is_sound(const struct proto_req_copy_read *req)
{
    return req->part <= 1 && req->length > 0 &&
           req->what <= PROTO_COPY_NEXT_DATA &&
           req->length <= (req->what == PROTO_COPY_BYTES ? PROTO_INLINE_MAX
                                                         : COPY_BYTES_MAX);
}

void secondary_read(struct srv_target *target, struct obj_store *objects,
                    struct rpc_request *request)
{
    const struct proto_req_copy_read *req = &request->body.copy_read;
    struct reading *reading;
    void *memory;

    record_verify(&target->record, req->confirmed, COPIES_MAX);
    if (req->term != 0 && (req->term != target->record.state.view.term ||
                           !record_has_memory(&target->record))) {
        rpc_reply(request, -ESTALE, NULL, "this copy was not told of the term");
        return;
    }
    if (!is_sound(req)) {
        rpc_reply(request, -ERR_PROTOCOL, NULL, NULL);
        return;
    }
    if (req->part == 0 && req->what == PROTO_COPY_BYTES &&
        unanswered_has(&target->unanswered, req->ino)) {
        rpc_reply(request, 0, &(union proto_rep){.copy_read.data.len = 0},
                  NULL);
        return;
    }
    reading = mem_calloc(1, sizeof(*reading));
    memory = mem_pages(blocks_of(req->length) * SUMS_BLOCK);
    if (reading == NULL || memory == NULL) {
        free(reading);
        free(memory);
        rpc_reply(request, -ERR_BUSY, NULL, NULL);
        return;
    }
    reading->target = target;
    reading->request = request;
    reading->io = (struct obj_io){.verb = OBJ_READ,
                                  .part = req->part,
                                  .ino = req->ino,
                                  .offset = req->offset,
                                  .length = req->length,
                                  .memory = memory,
                                  .done = answer};
    reading->io.finds_data = req->what == PROTO_COPY_NEXT_DATA;
    obj_submit(objects, &reading->io);
}
