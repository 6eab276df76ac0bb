/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A piece goes to the mover on its reader's host, so that each host's link to
 * the repository carries what it would without Capstan. Others get the pieces
 * of hosts without a mover, and those that would queue behind several.
 *
 * Each PIECE_TAKE lists the pieces that its mover works on. So a piece is queued
 * again if the answer that carried it was lost, or if its mover is silent. It
 * then gets a new number, and late bytes are refused.
 */
#include "server/tier/relay.h"

#include "base/mem.h"
#include "base/number.h"
#include "base/rng.h"
#include "proto/wire.h"
#include "server/tier/fetch_queue.h"

#include <stdio.h>
#include <stdlib.h>
#include <utlist.h>

constexpr unsigned PIECES_MAX = 512;      /* of one owner: half of these */
constexpr uint64_t BYTES_MAX = 128 << 20; /* likewise */
constexpr unsigned MOVERS_MAX = 1024;
constexpr unsigned HOLDS_MAX = 1024;
constexpr unsigned CLIENT_HOLDS_MAX = RPC_WINDOW / 2;
constexpr uint64_t HOLD_NS = 200 * NS_PER_MS;
constexpr uint64_t SWEEP_NS = 50 * NS_PER_MS;
constexpr uint64_t SILENT_NS = 3 * NS_PER_SEC; /* a mover loses its pieces */
constexpr uint64_t LINGER_NS = NS_PER_SEC; /* of a piece that has been read */
constexpr uint64_t UNREAD_NS = 10 * NS_PER_SEC;
constexpr uint64_t WRITERS_NS =
    600 * NS_PER_SEC; /* after one has lacked room */

struct mover {
    uint64_t client, host, repository;
    uint32_t uid;
    enum proto_taker state;
    bool has_room;
    unsigned load;            /* pieces that it is reading */
    uint64_t seen_ns;         /* its last PIECE_TAKE */
    struct rpc_request *held; /* that one, or NULL */
    uint64_t sent_bytes, passed_bytes, waited_ns, local_bytes;
};

struct piece {
    struct proto_req_pull first; /* the request that has made it */
    uint64_t id, client, host;
    uint64_t offset;
    uint32_t length;
    enum { QUEUED, TAKEN, READY, FAILED } state;
    bool has_room;       /* in the object */
    struct mover *mover; /* TAKEN; READY while it writes the piece; else NULL */
    uint32_t chunks;     /* a bit for each that has come */
    int64_t unread;      /* bytes that its readers still want */
    uint64_t made_ns, asked_ns, ended_ns;
    struct piece *prev, *next;
    char bytes[]; /* FAILED: the text */
};

struct hold {
    struct rpc_request *request;
    struct piece *piece;
    uint64_t until_ns;
};

struct relay {
    struct srv_target *target;
    struct uses *uses;
    struct piece *pieces; /* oldest first */
    uint64_t next_id, timer_ns;
    unsigned nmovers, nholds, ntakes, holds_max;
    struct mover movers[MOVERS_MAX];
    struct hold holds[HOLDS_MAX];
};

static_assert(PROTO_PIECE_MAX / PROTO_CHUNK < 31, "a bit for each chunk");

static uint64_t now_of(const struct relay *relay)
{
    return clock_now(relay->target->clock);
}

int relay_create(struct srv_target *target, struct uses *uses,
                 struct relay **relay_out)
{
    struct relay *relay = mem_calloc(1, sizeof(*relay));

    if (relay == nullptr)
        return -ENOMEM;
    relay->target = target;
    relay->uses = uses;
    relay->next_id =
        rng_mix(target->config.boot ^ clock_wall(target->clock)) / 2;
    relay->timer_ns = UINT64_MAX;
    relay->holds_max =
        (unsigned)least(target->config.limits.requests_max / 4, HOLDS_MAX);
    *relay_out = relay;
    return 0;
}

void relay_destroy(struct relay **relay_p)
{
    struct piece *piece, *next;

    if (*relay_p != nullptr)
        DL_FOREACH_SAFE ((*relay_p)->pieces, piece, next)
            free(piece);
    free(*relay_p);
    *relay_p = nullptr;
}

static void wake_at(struct relay *relay, uint64_t at_ns)
{
    relay->timer_ns = least(relay->timer_ns, at_ns);
}

uint64_t relay_next_timer(const struct relay *relay)
{
    return relay->timer_ns;
}

/*
 * Movers.
 */

static bool serves(const struct relay *relay, const struct mover *mover,
                   uint32_t uid, uint64_t repository)
{
    return mover->uid == uid && mover->state != PROTO_TAKER_GONE &&
           (mover->repository == 0 || mover->repository == repository) &&
           now_of(relay) - mover->seen_ns < PROTO_FETCH_LEASE_NS;
}

bool relay_has_mover(const struct relay *relay, uint32_t uid,
                     uint64_t repository)
{
    for (unsigned i = 0; i < relay->nmovers; i++)
        if (serves(relay, &relay->movers[i], uid, repository))
            return true;
    return false;
}

static bool is_silent(const struct relay *relay, const struct mover *mover)
{
    return now_of(relay) - mover->seen_ns >= SILENT_NS;
}

/* Ties go by a hash, so that a reader has the same mover at every column. */
static struct mover *choose(struct relay *relay, const struct piece *piece)
{
    uint64_t lowest = UINT64_MAX;
    struct mover *best = nullptr;

    for (unsigned i = 0; i < relay->nmovers; i++) {
        struct mover *mover = &relay->movers[i];
        uint64_t cost = 2 * mover->load;

        if (mover->host != piece->host)
            cost += piece->first.is_fetch ? 1 : 7;
        cost = cost << 32 | rng_mix(mover->client ^ piece->client) >> 32;
        if (cost < lowest && mover->state == PROTO_TAKER_READY &&
            !is_silent(relay, mover) &&
            serves(relay, mover, piece->first.uid, piece->first.repository)) {
            lowest = cost;
            best = mover;
        }
    }
    return best;
}

/* Answer a mover's PIECE_TAKE. @param piece  may be NULL. */
static void hand_over(struct relay *relay, struct mover *mover,
                      struct piece *piece)
{
    union proto_rep rep = {.piece_take = {}};

    if (mover->held == nullptr)
        return;
    if (piece != nullptr) {
        piece->state = TAKEN;
        piece->id = ++relay->next_id;
        piece->chunks = 0;
        piece->mover = mover;
        mover->load++;
        rep.piece_take = (struct proto_rep_piece_take){piece->id,
                                                       piece->first.ino,
                                                       piece->first.object_size,
                                                       piece->offset,
                                                       piece->length,
                                                       piece->first.stripe_size,
                                                       !piece->first.is_fetch,
                                                       piece->has_room};
    }
    rpc_reply(mover->held, 0, &rep, nullptr);
    mover->held = nullptr;
    relay->ntakes--;
}

static void hand_out(struct relay *relay)
{
    struct piece *piece;
    struct mover *mover;

    DL_FOREACH (relay->pieces, piece)
        if (piece->state == QUEUED && (mover = choose(relay, piece)) != nullptr)
            hand_over(relay, mover, piece);
}

static void take_back(struct piece *piece)
{
    if (piece->state == TAKEN) {
        piece->mover->load--;
        piece->state = QUEUED;
    }
    piece->mover = nullptr;
}

static bool is_listed(const struct proto_bytes *ids, uint64_t id)
{
    struct wire_in in = {ids->data, ids->data + ids->len};
    uint64_t one = 0;

    while (one != id && wire_get_u64(&in, &one))
        ;
    return one == id;
}

/* Find a mover's entry. A new one replaces the oldest, if the table is full. */
static struct mover *mover_of(struct relay *relay,
                              const struct rpc_request *request)
{
    struct mover *oldest = relay->movers;

    for (struct mover *mover = oldest; mover < relay->movers + relay->nmovers;
         mover++) {
        if (mover->client == request->client && mover->uid == user_of(request))
            return mover;
        if (mover->seen_ns < oldest->seen_ns)
            oldest = mover;
    }
    return relay->nmovers < MOVERS_MAX ? &relay->movers[relay->nmovers++]
                                       : oldest;
}

void op_piece_take(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_piece_take *req = &request->body.piece_take;
    struct relay *relay = target->relay;
    struct mover *mover = mover_of(relay, request);
    struct piece *piece;

    hand_over(relay, mover, nullptr);
    DL_FOREACH (relay->pieces, piece)
        if (piece->mover == mover && (mover->uid != user_of(request) ||
                                      !is_listed(&req->ids, piece->id)))
            take_back(piece);
    *mover =
        (struct mover){request->client,
                       rpc_request_host(request),
                       req->repository,
                       user_of(request),
                       (enum proto_taker)least(req->state, PROTO_TAKER_GONE),
                       req->has_room != 0,
                       mover->load,
                       now_of(relay),
                       request,
                       req->sent_bytes,
                       req->passed_bytes,
                       req->waited_ns,
                       req->local_bytes};
    relay->ntakes++;
    wake_at(relay, mover->seen_ns + least(req->hold_ns, PROTO_HOLD_MAX_NS));
    hand_out(relay);
    if (relay->ntakes > relay->holds_max)
        hand_over(relay, mover, nullptr);
}

void op_tier_traffic(struct srv_target *target, struct rpc_request *request)
{
    uint64_t repository = request->body.tier_traffic.repository;
    struct proto_rep_tier_traffic sum = {};

    for (unsigned i = 0; i < target->relay->nmovers; i++) {
        const struct mover *mover = &target->relay->movers[i];

        if (mover->uid != user_of(request) ||
            (repository != 0 && mover->repository != repository))
            continue;
        sum.sent_bytes += mover->sent_bytes;
        sum.passed_bytes += mover->passed_bytes;
        sum.waited_ns += mover->waited_ns;
        sum.waited_max_ns = greatest(sum.waited_max_ns, mover->waited_ns);
        sum.local_bytes += mover->local_bytes;
        sum.movers++;
    }
    rpc_reply(request, 0, &(union proto_rep){.tier_traffic = sum}, nullptr);
}

/*
 * Readers.
 */

void relay_answer(struct srv_target *target, struct rpc_request *request,
                  enum proto_pulled answer, const void *bytes, uint32_t ready)
{
    const struct proto_req_pull *req = &request->body.pull;
    const union proto_rep rep = {
        .pull = {(uint8_t)answer,
                 ready,
                 {bytes, (uint32_t)least(ready, PROTO_CHUNK)}}};

    if (!req->is_fetch && ready > 0) {
        uses_note(target->relay->uses, req->ino, rep.pull.data.len,
                  clock_now(target->clock));
        srv_count(target, COUNTER_bytes_sent, rep.pull.data.len);
    }
    rpc_reply(request, 0, &rep, nullptr);
}

/* Answer a PULL from its piece, as far as that has come. */
static void answer(struct relay *relay, struct rpc_request *request,
                   struct piece *piece, enum proto_pulled otherwise)
{
    const struct proto_req_pull *req = &request->body.pull;
    uint64_t skipped = req->offset - piece->offset;
    uint32_t ready = (uint32_t)least(req->wanted, piece->length - skipped);

    piece->asked_ns = now_of(relay);
    if (piece->state == FAILED) {
        rpc_reply(request, -EIO, nullptr, piece->bytes);
    } else if (piece->state == READY) {
        piece->unread -= (int64_t)least(ready, PROTO_CHUNK);
        relay_answer(relay->target, request, PROTO_PULLED_RELAYED,
                     piece->bytes + skipped, ready);
    } else {
        relay_answer(relay->target, request, otherwise, nullptr, 0);
    }
}

/* Answer the held requests of a piece, and those whose time is over. */
static void end_holds(struct relay *relay, const struct piece *piece)
{
    for (unsigned i = relay->nholds; i-- > 0;) {
        struct hold hold = relay->holds[i];

        if (hold.piece != piece && now_of(relay) < hold.until_ns)
            continue;
        relay->holds[i] = relay->holds[--relay->nholds];
        answer(relay, hold.request, hold.piece, PROTO_PULLED_HELD);
    }
}

static void drop(struct relay *relay, struct piece *piece)
{
    end_holds(relay, piece);
    take_back(piece);
    DL_DELETE(relay->pieces, piece);
    free(piece);
}

static bool is_alike(const struct relay *relay, const struct piece *piece,
                     const struct proto_req_pull *req)
{
    const struct proto_req_pull *first = &piece->first;

    return first->ino == req->ino && first->uid == req->uid &&
           first->repository == req->repository &&
           first->stripe_size == req->stripe_size &&
           first->object_size == req->object_size &&
           (piece->state != FAILED ||
            now_of(relay) - piece->ended_ns < req->waited_ns);
}

/* Drop pieces that have been read, the oldest first, until a new one fits. */
static bool make_room(struct relay *relay, uint32_t uid)
{
    struct piece *piece, *spare;

    do {
        uint64_t bytes[2] = {}, count[2] = {};

        spare = nullptr;
        DL_FOREACH (relay->pieces, piece) {
            bytes[piece->first.uid == uid] += piece->length;
            count[piece->first.uid == uid]++;
            if (spare == nullptr && piece->state >= READY &&
                piece->mover == nullptr &&
                (piece->unread <= 0 ||
                 now_of(relay) - piece->asked_ns >= LINGER_NS))
                spare = piece;
        }
        if (bytes[0] + 2 * bytes[1] < BYTES_MAX &&
            count[0] + 2 * count[1] < PIECES_MAX)
            return true;
        if (spare != nullptr)
            drop(relay, spare);
    } while (spare != nullptr);
    return false;
}

/* The cache leaves 0.5 % of the device free, or a tenth once writers have
 * lacked room. The trash leaves more, so it yields to the cache. */
static bool has_room(const struct relay *relay,
                     const struct proto_req_pull *req)
{
    const struct srv_target *target = relay->target;
    unsigned part =
        fetch_queue_lacked_room(target->fetch_queue, WRITERS_NS) ? 10 : 200;
    uint64_t needed = req->wanted;
    const struct piece *piece;
    bool has_mover = false;

    for (unsigned i = 0; i < relay->nmovers; i++)
        has_mover |=
            relay->movers[i].has_room &&
            serves(relay, &relay->movers[i], req->uid, req->repository);
    DL_FOREACH (relay->pieces, piece)
        if (piece->has_room &&
            (piece->state == QUEUED || piece->mover != nullptr))
            needed += piece->length;
    return has_mover && !req->is_fetch &&
           needed <=
               space_spare(&target->space, part, (UINT64_C(100) << 30) / part);
}

/* Make the piece for a request. One that will be kept has whole blocks.
 * @param end  of the bytes that are missing, and in no other piece. */
static struct piece *make(struct relay *relay,
                          const struct rpc_request *request, uint64_t end)
{
    const struct proto_req_pull *req = &request->body.pull;
    bool keeps = has_room(relay, req);
    uint64_t offset = req->offset - (keeps ? req->offset % PROTO_FRAGMENT : 0);
    struct piece *piece;

    end = least(end, keeps ? req->object_size : req->offset + req->wanted);
    end = least(end, offset + PROTO_PIECE_MAX);
    if (!make_room(relay, req->uid))
        return nullptr;
    piece = mem_grow(nullptr, 1,
                     sizeof(*piece) + greatest(end - offset, PROTO_TEXT_MAX));
    if (piece == nullptr)
        return nullptr;
    *piece = (struct piece){.first = *req,
                            .client = request->client,
                            .host = rpc_request_host(request),
                            .offset = offset,
                            .length = (uint32_t)(end - offset),
                            .has_room = keeps,
                            .made_ns = now_of(relay),
                            .unread =
                                (int64_t)least(req->wanted, end - req->offset)};
    DL_APPEND(relay->pieces, piece);
    wake_at(relay, now_of(relay) + SWEEP_NS);
    hand_out(relay);
    return piece;
}

static bool may_hold(const struct relay *relay, uint64_t client)
{
    unsigned count = 0;

    for (unsigned i = 0; i < relay->nholds; i++)
        count += relay->holds[i].request->client == client;
    return relay->nholds < relay->holds_max && count < CLIENT_HOLDS_MAX;
}

void relay_pull(struct relay *relay, struct rpc_request *request,
                uint32_t missing)
{
    const struct proto_req_pull *req = &request->body.pull;
    bool has_mover = relay_has_mover(relay, req->uid, req->repository);
    uint64_t end = req->offset + missing;
    struct piece *piece;

    DL_FOREACH (relay->pieces, piece) {
        if (!is_alike(relay, piece, req))
            continue;
        if (piece->offset > req->offset)
            end = least(end, piece->offset);
        else if (req->offset - piece->offset < piece->length)
            break;
    }
    if (piece == nullptr && has_mover &&
        !fetch_queue_is_coming(relay->target->fetch_queue, req->ino))
        piece = make(relay, request, end);
    if (piece == nullptr || (piece->state < READY && !has_mover)) {
        relay_answer(relay->target, request,
                     has_mover ? PROTO_PULLED_LATER : PROTO_PULLED_NO_MOVER,
                     nullptr, 0);
    } else if (piece->state < READY && may_hold(relay, request->client)) {
        piece->asked_ns = now_of(relay);
        relay->holds[relay->nholds++] =
            (struct hold){request, piece, piece->asked_ns + HOLD_NS};
    } else {
        answer(relay, request, piece, PROTO_PULLED_LATER);
    }
}

/*
 * The bytes.
 */

static void end_piece(struct relay *relay, struct piece *piece, bool is_good)
{
    take_back(piece);
    piece->state = is_good ? READY : FAILED;
    piece->asked_ns = piece->ended_ns = now_of(relay);
    if (is_good)
        fetch_queue_count(relay->target->fetch_queue, 0, piece->length);
    else if (!piece->first.is_fetch)
        fetch_queue_count_failure(relay->target->fetch_queue, piece->first.uid,
                                  piece->bytes);
    end_holds(relay, piece);
}

static int put(struct relay *relay, struct piece *piece,
               const struct proto_req_piece_put *req)
{
    uint32_t at = req->chunk * PROTO_CHUNK;
    struct mover *mover = piece->mover;

    if (req->what == PROTO_PUT_KEPT)
        take_back(piece);
    if (piece->state != TAKEN)
        return piece->state == QUEUED ? -ESTALE : 0;
    if (req->what == PROTO_PUT_FAILURE) {
        snprintf(piece->bytes, PROTO_TEXT_MAX, "%.*s", (int)req->data.len,
                 (const char *)req->data.data);
        end_piece(relay, piece, false);
        return 0;
    }
    if (req->what > PROTO_PUT_KEEPING || at >= piece->length ||
        req->data.len != least(piece->length - at, PROTO_CHUNK))
        return -EINVAL;
    memcpy(piece->bytes + at, req->data.data, req->data.len);
    piece->chunks |= 1u << req->chunk;
    if (piece->chunks + 1 != 2u << (piece->length - 1) / PROTO_CHUNK)
        return 0;
    end_piece(relay, piece, true);
    piece->mover = req->what == PROTO_PUT_KEEPING ? mover : nullptr;
    return 0;
}

void op_piece_put(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_piece_put *req = &request->body.piece_put;
    struct piece *piece;

    DL_FOREACH (target->relay->pieces, piece)
        if (piece->id == req->id && piece->first.ino == req->ino &&
            piece->first.uid == user_of(request))
            break;
    rpc_reply(request,
              piece != nullptr ? put(target->relay, piece, req) : -ESTALE,
              &(union proto_rep){.piece_put = {}}, nullptr);
}

bool relay_has_piece(const struct relay *relay, uint64_t ino)
{
    const struct piece *piece;

    DL_FOREACH (relay->pieces, piece)
        if (piece->first.ino == ino && piece->has_room)
            return true;
    return false;
}

bool relay_is_keeping(const struct relay *relay, uint64_t ino, uint64_t age_ns)
{
    const struct piece *piece;

    DL_FOREACH (relay->pieces, piece)
        if (piece->first.ino == ino && piece->state == READY &&
            piece->mover != nullptr &&
            now_of(relay) - piece->ended_ns >= age_ns)
            return true;
    return false;
}

void relay_summarize(const struct relay *relay,
                     struct proto_rep_tier_summary *rep)
{
    const struct piece *piece;

    DL_FOREACH (relay->pieces, piece) {
        if (piece->state >= READY || piece->first.is_fetch)
            continue;
        rep->queued++;
        rep->queued_bytes += piece->length;
        rep->awaited++;
        rep->fetching += piece->state == TAKEN;
        rep->oldest_ns =
            greatest(rep->oldest_ns, now_of(relay) - piece->made_ns);
    }
}

void relay_forget(struct relay *relay, uint64_t ino)
{
    struct piece *piece, *next;

    DL_FOREACH_SAFE (relay->pieces, piece, next)
        if (piece->first.ino == ino && piece->state >= READY)
            drop(relay, piece);
}

/*
 * Time.
 */

/* A piece that is read again and again goes too, so that a new one may be kept. */
static bool is_over(const struct piece *piece, uint64_t now)
{
    if (piece->mover != nullptr)
        return false;
    if (piece->state == READY && piece->unread > 0)
        return now - piece->asked_ns >= UNREAD_NS;
    return now - piece->asked_ns >= LINGER_NS ||
           (piece->state == READY && now - piece->ended_ns >= 3 * LINGER_NS);
}

int relay_poll(struct relay *relay, uint64_t now)
{
    struct piece *piece, *next;

    if (now < relay->timer_ns)
        return 0;
    now = now_of(relay);
    end_holds(relay, nullptr);
    DL_FOREACH_SAFE (relay->pieces, piece, next) {
        if (piece->mover != nullptr && is_silent(relay, piece->mover))
            take_back(piece);
        if (piece->asked_ns <= now && is_over(piece, now))
            drop(relay, piece);
    }
    hand_out(relay);
    relay->timer_ns = relay->pieces != nullptr ? now + SWEEP_NS : UINT64_MAX;
    for (struct mover *mover = relay->movers;
         mover < relay->movers + relay->nmovers; mover++) {
        uint64_t until_ns;

        if (mover->held == nullptr)
            continue;
        until_ns = mover->seen_ns + least(mover->held->body.piece_take.hold_ns,
                                          PROTO_HOLD_MAX_NS);
        if (now >= until_ns)
            hand_over(relay, mover, nullptr);
        else
            wake_at(relay, until_ns);
    }
    return 1;
}
