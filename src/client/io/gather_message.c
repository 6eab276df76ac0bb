/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sends one GATHER, and handles its reply.
 *
 * The happy path: the server writes the chunks into the caller's memory, or
 * small ones packed into a bounce buffer (pack.h); they are compared with the
 * checksums in the reply, if it has any, and copied to their places if they were
 * packed.
 *
 * Possible failure modes are: no memory, a refused registration, a failed call,
 * a checksum that does not fit. The message's rc tells gather.c.
 */
#include "client/io/gather.h"
#include "client/io/open_file.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "client/io/coded_gather.h"
#include "client/io/reread.h"
#include "client/io/silent.h"
#include "client/session/passes.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>

/* True if a chunk at `bytes` matches the next checksums, which it consumes. */
static bool fits_sums(const struct gather_chunk *chunk, const char *bytes,
                      struct proto_bytes *sums)
{
    uint32_t length, crc;

    for (uint32_t at = 0; at < chunk->length; at += length) {
        length = PROTO_FRAGMENT - (chunk->offset + at) % PROTO_FRAGMENT;
        if (length > chunk->length - at)
            length = chunk->length - at;
        crc = htole32(crc32c(0, bytes + at, length));
        if (sums->len < sizeof(crc) ||
            memcmp(sums->data, &crc, sizeof(crc)) != 0)
            return false;
        sums->data += sizeof(crc);
        sums->len -= sizeof(crc);
    }
    return true;
}

static int take_reply(const struct gather_message *message,
                      const struct proto_rep_gather *rep)
{
    const char *packed =
        message->bounce != NULL ? message->bounce->memory : NULL;
    struct proto_bytes sums = rep->sums;

    if (rep->bytes != message->bytes)
        return -ERR_PROTOCOL;
    for (unsigned i = 0; i < message->nchunks; i++) {
        const struct gather_chunk *chunk = &message->chunks[i];

        if (packed != NULL) {
            memcpy(chunk->memory, packed, chunk->length);
            packed += chunk->length;
        }
        if (message->req.wants_sums && !fits_sums(chunk, chunk->memory, &sums))
            return -ERR_CORRUPT;
    }
    return 0;
}

unsigned gather_message_compare(const struct gather_message *message)
{
    struct capstan_gather *gather = message->gather;
    unsigned nwrong = 0;

    for (unsigned i = 0;
         i < message->nchunks && message->chunks->kind == GATHER_SUMMED; i++) {
        size_t number = message->chunks[i].piece;
        const struct capstan_piece *piece = &gather->pieces[number];
        struct capstan_piece_sum *sum = &gather->sums[number];

        gather->missing[number] -= message->chunks[i].length;
        if (gather->missing[number] > 0)
            continue;
        sum->has_matched = crc32c(0, piece->memory, sum->length) == sum->crc32c;
        gather->is_single[number] = !sum->has_matched;
        nwrong += !sum->has_matched;
    }
    return nwrong;
}

static uint32_t digest_of(const struct gather_message *message)
{
    uint32_t crc = 0;

    for (unsigned i = 0; i < message->nchunks; i++)
        crc = crc32c(crc, message->chunks[i].memory, message->chunks[i].length);
    return crc;
}

void gather_message_recheck(struct gather_message *message)
{
    struct capstan_gather *gather = message->gather;
    bool has_changed =
        message->is_resent && digest_of(message) != message->digest;

    message->is_resent = false;
    for (unsigned i = 0; has_changed && i < message->nchunks; i++) {
        gather->is_single[message->chunks[i].piece] = true;
        if (gather->sums != NULL)
            gather->sums[message->chunks[i].piece].has_matched = false;
    }
}

static void set_answered(struct gather_message *message, int rc)
{
    message->rc = rc;
    message->state = GATHER_ANSWERED;
    message->gather->has_news = true;
}

static void on_done(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct gather_message *message = call->ctx;

    message->is_resent = rc == 0 && call->is_resent && message->bounce == NULL;
    if (message->is_resent)
        message->digest = digest_of(message);
    set_answered(message, rc != 0 ? rc : take_reply(message, &rep->gather));
}

static void take_bounce(struct gather_message *message)
{
    struct capstan_gather *gather = message->gather;

    if (gather->is_staged || (message->bytes <= IO_BOUNCE_BYTES &&
                              gather_is_packed(message->nruns, message->bytes)))
        message->bounce = io_bounce_take(gather->session);
}

static int register_memory(struct gather_message *message)
{
    struct capstan_session *session = message->gather->session;
    struct net_remote remote;
    int rc;

    if (message->bounce == NULL && message->gather->is_staged)
        return -ENOMEM; /* not even one buffer can be pinned */
    if (message->bounce == NULL) {
        message->req.span = message->span->high - message->span->low;
        rc = io_span_register(session->net, message->span, NET_REMOTE_WRITE,
                              &remote);
    } else {
        message->req.span = message->bytes;
        rc = io_bounce_open(session, message->bounce, message->bytes,
                            NET_REMOTE_WRITE, &remote);
    }
    if (rc != 0)
        return rc;
    message->req.key = remote.key;
    message->req.addr = remote.addr;
    return 0;
}

static int encode(struct gather_message *message)
{
    struct passes *table = message->gather->session->passes;
    uint32_t size = message->nchunks * PROTO_EXTENT_SIZE, npasses = 0;
    uint8_t *at = mem_calloc(message->nchunks, PROTO_EXTENT_SIZE + PASS_SIZE);
    uint64_t packed = 0;

    if (at == NULL)
        return -ENOMEM;
    message->encoded = at;
    for (unsigned i = 0; i < message->nchunks; i++) {
        const struct gather_chunk *chunk = &message->chunks[i];
        struct proto_extent extent = {chunk->ino, chunk->offset, packed,
                                      chunk->length};

        if (message->bounce == NULL)
            extent.mem = (uintptr_t)chunk->memory - message->span->low;
        packed += chunk->length;
        proto_extent_encode(&extent, at + i * PROTO_EXTENT_SIZE);
        if (table != NULL && (i == 0 || chunk->ino != chunk[-1].ino))
            npasses += passes_find(table, chunk->ino, PASS_READ,
                                   at + size + npasses * PASS_SIZE);
    }
    message->req.extents = (struct proto_bytes){at, size};
    message->req.passes = (struct proto_bytes){at + size, npasses * PASS_SIZE};
    return 0;
}

bool gather_message_send(struct gather_message *message)
{
    const struct capstan_gather *gather = message->gather;
    struct capstan_session *session = gather->session;
    struct rpc_call *call = &message->call;
    bool is_unchecked = message->chunks->kind == GATHER_SUMMED;
    int rc;

    take_bounce(message);
    if (message->bounce == NULL && gather->is_staged && session->nbounces > 0)
        return false;
    rc = register_memory(message);
    if (rc == 0)
        rc = encode(message);
    if (rc != 0) {
        set_answered(message, rc);
        return true;
    }
    message->req.wants_sums = !is_unchecked && !session->no_sums;
    call->target = message->chunks->target;
    call->opcode = is_unchecked ? PROTO_OP_gather_unchecked : PROTO_OP_gather;
    call->req = (const union proto_req *)&message->req;
    call->deadline_ns = cli_deadline(session);
    if (message->chunks->is_slice)
        call->deadline_ns = silent_deadline(
            session, gather->attempt != NULL ? gather->attempt->waited_ns : 0);
    else
        call->losses_max = REREAD_LOSSES; /* single reads can shrink */
    call->done = on_done;
    call->ctx = message;
    message->state = GATHER_SENT;
    cli_io_start(gather->pieces->file, call);
    return true;
}

void gather_message_end(struct gather_message *message)
{
    struct capstan_session *session = message->gather->session;

    if (message->state == GATHER_SENT)
        rpc_call_cancel(session->rpc, &message->call);
    io_bounce_put(session, message->bounce);
    free(message->encoded);
    message->bounce = NULL;
    message->encoded = NULL;
    message->state = GATHER_OVER;
}
