/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The mover's side of a piece; server/tier/relay.c has the column's.
 *
 * The happy path: PIECE_TAKE, which every target holds, brings a piece. The file's
 * home tells owner, layout and origin; nothing that a reader has said is trusted.
 * The bytes are read and put, so the readers go on. Only then are they written to
 * the object. The mover that finds all parts there sums the file and seals it.
 *
 * Possible failure modes are: the source fails, or the piece does not fit the file
 * (its readers are told); the piece cannot be kept (nobody needs to know).
 */
#include "client/tier/fetch.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "base/number.h"
#include "client/io/local_read.h"
#include "client/session/call.h"
#include "proto/wire.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr uint64_t REPORT_NS = 50 * NS_PER_MS; /* the first target's hold */
constexpr uint64_t BUSY_NS =
    5 * NS_PER_MS; /* that of a mover without a free entry */
constexpr uint64_t FAILED_NS =
    200 * NS_PER_MS; /* before a target is asked again */
constexpr unsigned CHUNKS = PROTO_PIECE_MAX / PROTO_CHUNK + 1;

static_assert(CAPSTAN_PIECE_MAX == PROTO_PIECE_MAX &&
                  CAPSTAN_PIECES_MAX == PROTO_PIECES_MAX,
              "as the wire has them");

struct cli_take {
    struct cli_call call;
    uint64_t due_ns; /* of the next call */
    bool is_known;   /* a call has ended */
    uint8_t ids[PROTO_PIECES_MAX * sizeof(uint64_t)];
};

/*
 * Taking.
 */

static bool has_free_entry(const struct capstan_taker *taker)
{
    for (size_t i = 0; i < taker->count; i++)
        if (taker->pieces[i].id == 0)
            return true;
    return false;
}

static void start_take(struct capstan_session *session,
                       const struct capstan_taker *taker, unsigned index,
                       enum proto_taker state, uint64_t deadline_ns)
{
    struct cli_take *take = &session->takes[index];
    struct wire_out ids = {take->ids, take->ids + sizeof(take->ids)};
    uint16_t target = session->cluster->target_ids[index];
    uint64_t hold_ns = !take->is_known || state == PROTO_TAKER_GONE ? 0
                       : state == PROTO_TAKER_BUSY                  ? BUSY_NS
                       : index == 0 && taker->traffic.sent_bytes !=
                                           take->call.req.piece_take.sent_bytes
                           ? REPORT_NS
                       : index == 0 ? 2 * REPORT_NS
                                    : PROTO_HOLD_MAX_NS;

    for (size_t i = 0; i < taker->count; i++)
        if (taker->pieces[i].id != 0 && taker->pieces[i].target == target)
            wire_put_u64(&ids, taker->pieces[i].id);
    take->due_ns = clock_now(session->clock) + FAILED_NS;
    take->call = (struct cli_call){
        .target = target,
        .opcode = PROTO_OP_piece_take,
        .req.piece_take = {cli_repository(taker->repository),
                           (uint8_t)state,
                           taker->has_room,
                           (uint32_t)hold_ns,
                           taker->traffic.sent_bytes,
                           taker->traffic.passed_bytes,
                           taker->traffic.waited_ns,
                           local_read_take_count(session),
                           {take->ids, (uint32_t)(ids.at - take->ids)}}};
    cli_call_start(session, &take->call, deadline_ns);
}

/* Ask the targets again that have answered. One whose piece is not taken learns
 * that from the next call. @return true if there is a piece. */
static bool collect(struct capstan_session *session,
                    const struct capstan_taker *taker,
                    struct capstan_tier_piece *piece_out)
{
    bool is_ready = has_free_entry(taker);

    for (unsigned i = 0; i < session->cluster->ntargets; i++) {
        struct cli_take *take = &session->takes[i];
        struct proto_rep_piece_take *rep = &take->call.rep.piece_take;

        if (take->call.target != 0 && !take->call.is_done)
            continue;
        take->is_known = take->call.target != 0;
        if (take->call.rc == 0 && rep->id != 0 && is_ready) {
            *piece_out = (struct capstan_tier_piece){
                rep->id,           rep->ino,
                rep->object_size,  rep->offset,
                rep->length,       rep->stripe_size,
                take->call.target, rep->is_awaited != 0,
                rep->has_room != 0};
            rep->id = 0;
            return true;
        }
        /* A target that holds no more requests answers at once. */
        if (take->call.rc == 0 || clock_now(session->clock) >= take->due_ns)
            start_take(session, taker, i,
                       is_ready ? PROTO_TAKER_READY : PROTO_TAKER_BUSY,
                       cli_deadline(session));
    }
    return false;
}

int capstan_piece_take(struct capstan_session *session,
                       const struct capstan_taker *taker,
                       struct capstan_tier_piece *piece_out)
{
    uint64_t until_ns = clock_now(session->clock) + taker->wait_ms * NS_PER_MS;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (session->takes == NULL)
        session->takes =
            mem_calloc(session->cluster->ntargets, sizeof(*session->takes));
    if (session->takes == NULL)
        return cli_fail(session, -ENOMEM, "pieces");
    do {
        if (collect(session, taker, piece_out))
            return 0;
        cli_turn(session,
                 least(until_ns, clock_now(session->clock) + FAILED_NS));
    } while (clock_now(session->clock) < until_ns);
    return -EAGAIN;
}

bool capstan_piece_is_known(const struct capstan_session *session)
{
    unsigned known = 0;

    for (unsigned i = 0;
         session->takes != NULL && i < session->cluster->ntargets; i++)
        known += session->takes[i].is_known;
    return known == session->cluster->ntargets;
}

void capstan_piece_leave(struct capstan_session *session,
                         const struct capstan_taker *taker)
{
    uint64_t until_ns = clock_now(session->clock) + FAILED_NS;
    unsigned count = session->takes != NULL ? session->cluster->ntargets : 0;

    for (unsigned i = 0; i < count; i++) {
        if (session->takes[i].call.target != 0)
            cli_call_stop(session, &session->takes[i].call);
        start_take(session, taker, i, PROTO_TAKER_GONE, until_ns);
    }
    for (unsigned i = 0; i < count; i++)
        cli_calls_wait(session, &session->takes[i].call, 1, until_ns, NULL);
}

/*
 * Serving.
 */

struct serving {
    struct capstan_session *session;
    const struct capstan_tier_piece *piece;
    const struct capstan_source *source;
    struct cli_look look;
    unsigned column;
    uint64_t offset; /* in the file */
    uint32_t crc;    /* of a piece that is its whole file */
    char failure[CAPSTAN_FAILURE_MAX];
};

static struct cli_call put_call(const struct capstan_tier_piece *piece,
                                enum proto_put what, const void *bytes,
                                size_t length)
{
    return (struct cli_call){
        .target = piece->target,
        .opcode = PROTO_OP_piece_put,
        .req.piece_put = {piece->ino, piece->id, (uint8_t)what,
                          .data = {bytes, (uint32_t)length}}};
}

static int put_bytes(const struct serving *serving)
{
    const struct capstan_tier_piece *piece = serving->piece;
    struct capstan_session *session = serving->session;
    uint64_t deadline = cli_deadline(session);
    struct cli_call calls[CHUNKS], *failed;
    unsigned n = 0;

    for (size_t at = 0; at < piece->length; at += PROTO_CHUNK, n++) {
        calls[n] = put_call(
            piece, piece->has_room ? PROTO_PUT_KEEPING : PROTO_PUT_PASSING,
            (char *)serving->source->memory + at,
            least(piece->length - at, PROTO_CHUNK));
        calls[n].req.piece_put.chunk = (uint8_t)n;
        cli_call_start(session, &calls[n], deadline);
    }
    return cli_calls_wait(session, calls, n, deadline, &failed) == 0
               ? 0
               : cli_call_fail(session, failed, "piece");
}

/* Find the piece in its file. @return false unless it lies in one that this mover serves. */
static bool locate(struct serving *serving)
{
    const struct capstan_tier_piece *piece = serving->piece;
    const struct cli_look *look = &serving->look;
    const struct layout *layout = &look->inode.layout;
    const char *repository = serving->source->repository;
    unsigned columns = layout_columns(layout);
    uint32_t stripe_size = layout->stripe_size;

    for (serving->column = 0;
         serving->column < columns &&
         layout->targets[serving->column] != piece->target;)
        serving->column++;
    serving->offset =
        (piece->offset / stripe_size * columns + serving->column) *
            stripe_size +
        piece->offset % stripe_size;
    return look->inode.uid == serving->session->cred.uid &&
           look->stat.has_origin &&
           (repository == NULL ||
            strcmp(repository, look->origin.repository) == 0) &&
           serving->column < columns && piece->stripe_size == stripe_size &&
           piece->object_size == layout_object_size(stripe_size, columns,
                                                    serving->column,
                                                    look->inode.size) &&
           piece->offset < piece->object_size && piece->length > 0 &&
           piece->length <= least(least(CAPSTAN_PIECE_MAX,
                                        piece->object_size - piece->offset),
                                  stripe_size - piece->offset % stripe_size);
}

/* Sum a piece that is its whole file, and compare. */
static int check_whole(struct serving *serving)
{
    const struct capstan_origin *origin = &serving->look.stat.origin;

    if (serving->piece->length < serving->look.inode.size)
        return 0;
    serving->crc = crc32c(0, serving->source->memory, serving->piece->length);
    if (!origin->has_crc || origin->crc == serving->crc)
        return 0;
    snprintf(serving->failure, CAPSTAN_FAILURE_MAX, CLI_OTHER_BYTES ": %.170s",
             origin->key);
    return -EIO;
}

/* Read the piece. A source that fails is tried again if the origin has moved meanwhile.
 * @return 0; -EIO with the failure set, or as a call. */
static int read_piece(struct serving *serving)
{
    const struct capstan_source *source = serving->source;
    const struct capstan_origin *origin = &serving->look.stat.origin;
    struct capstan_origin tried = {};

    for (;;) {
        int rc = cli_look_at_home(serving->session, serving->piece->ino,
                                  &serving->look);

        if (rc == -ETIMEDOUT || rc == -ENOMEM)
            return rc;
        if (rc != 0 || !locate(serving)) {
            snprintf(
                serving->failure, CAPSTAN_FAILURE_MAX, "%.255s",
                rc == -EIO
                    ? serving->session->error
                    : "the mover's user has no such file in its repository");
            return -EIO;
        }
        if (strcmp(tried.key, origin->key) == 0 &&
            strcmp(tried.version, origin->version) == 0 &&
            tried.repository[0] != '\0')
            return -EIO;
        tried = *origin;
        if (source->read(source->ctx, &serving->look.stat, serving->offset,
                         source->memory, serving->piece->length,
                         serving->failure) == 0)
            return check_whole(serving);
    }
}

/* Seal a file that has all its parts. Unless the piece is the file, read it for its sum. */
static int complete(struct serving *serving, struct capstan_fetch **fetch_p)
{
    struct capstan_session *session = serving->session;
    struct capstan_fetch *fetch = *fetch_p;
    struct cli_columns columns;
    int rc = cli_parts(session, &fetch->inode, PROTO_PARTS_COUNT,
                       CLI_ALL_COLUMNS, &columns);

    if (rc != 0 || columns.resident != fetch->inode.size)
        return rc;
    rc = cli_parts_begin(session, &fetch->inode, CLI_ALL_COLUMNS, &columns);
    if (serving->piece->length == fetch->inode.size) {
        fetch->written = fetch->inode.size;
        fetch->crc = serving->crc;
    }
    while (rc == 0 && fetch->written < fetch->inode.size)
        rc = session->is_stopped != NULL && session->is_stopped()
                 ? -ECANCELED
                 : capstan_fetch_pull(fetch, serving->source->memory,
                                      CAPSTAN_PIECE_MAX);
    return rc != 0 ? rc : capstan_fetch_end(fetch_p, NULL);
}

/* Write the piece's whole blocks, and the file's last bytes, to the object. */
static int keep(struct serving *serving, struct capstan_fetch **fetch_p,
                enum capstan_piece_fate *fate_out)
{
    struct capstan_session *session = serving->session;
    struct capstan_fetch *fetch = *fetch_p;
    uint64_t mask = UINT64_C(1) << serving->column;
    uint64_t from = serving->offset + (0 - serving->offset) % PROTO_FRAGMENT;
    uint64_t to = serving->offset + serving->piece->length;
    struct cli_columns columns;
    size_t done;
    int rc = 0;

    fetch->inode = serving->look.inode;
    fetch->info.origin = serving->look.stat.origin;
    fetch->is_read = true;
    to -= to < fetch->inode.size ? to % PROTO_FRAGMENT : 0;
    if (from >= to)
        return 0;
    if (!serving->look.has_parts)
        rc = cli_parts_turn(session, false, &fetch->inode);
    /* A file under a soft seal may have been rewritten since the piece was read. */
    if (rc == 0 && fetch->inode.parent != serving->look.inode.parent)
        return cli_fail(session, -ESTALE, "piece");
    if (rc == 0)
        rc = cli_parts_begin(session, &fetch->inode, mask, &columns);
    if (rc == 0)
        rc = cli_fetch_open_shared(fetch);
    if (rc == 0)
        rc = capstan_file_write(fetch->file, from,
                                (char *)serving->source->memory +
                                    (from - serving->offset),
                                to - from, &done);
    *fate_out = rc == 0 ? CAPSTAN_PIECE_KEPT : CAPSTAN_PIECE_GONE;
    if (rc == 0)
        rc = cli_parts(session, &fetch->inode, PROTO_PARTS_COUNT, mask,
                       &columns);
    return rc == 0 && columns.resident == serving->piece->object_size
               ? complete(serving, fetch_p)
               : rc;
}

int capstan_piece_serve(struct capstan_session *session,
                        const struct capstan_tier_piece *piece,
                        const struct capstan_source *source,
                        enum capstan_piece_fate *fate_out)
{
    struct serving serving = {
        .session = session, .piece = piece, .source = source};
    struct capstan_fetch *fetch;
    struct cli_call call;
    int rc = read_piece(&serving);

    *fate_out = CAPSTAN_PIECE_GONE;
    if (rc == -EIO && serving.failure[0] != '\0') {
        call = put_call(piece, PROTO_PUT_FAILURE, serving.failure,
                        strlen(serving.failure));
        cli_call(session, &call, cli_deadline(session));
        cli_fail_said(session, rc, serving.failure, "piece");
    } else if (rc == -EIO) {
        rc = cli_fail(session, -ECANCELED, "piece");
    } else if (rc == 0) {
        rc = put_bytes(&serving);
    }
    source->delivered(source->ctx);
    if (rc != 0 || !piece->has_room)
        return rc;
    fetch = cli_fetch_create(session, 0);
    rc = fetch != NULL ? keep(&serving, &fetch, fate_out)
                       : cli_fail(session, -ENOMEM, "piece");
    if (fetch != NULL)
        cli_fetch_destroy(fetch);
    else if (rc == 0)
        *fate_out = CAPSTAN_PIECE_LAST;
    call = put_call(piece, PROTO_PUT_KEPT, NULL, 0);
    cli_call(session, &call, cli_deadline(session));
    return rc;
}
