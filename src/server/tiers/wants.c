/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/tiers/wants.h"

#include "base/err.h"
#include "base/mem.h"

#include <stdio.h>
#include <utlist.h>

#define AHEAD_MAX 65536u /* wants; as many again for readers that wait */
#define MOVERS_MAX 1024u
#define AWAITED_NS (3 * NS_PER_SEC) /* after a reader has asked */
#define FAILED_NS (10 * NS_PER_SEC)
#define UNSERVED_NS (600 * NS_PER_SEC) /* a want without a mover is dropped */
#define SWEEP_NS NS_PER_SEC
#define ROOM_PATIENCE_NS (8 * NS_PER_SEC) /* without a release */
#define ROOM_ASKED_NS (2 * NS_PER_SEC)    /* a client repeats sooner */
#define ROOM_FORGOTTEN_NS (20 * NS_PER_SEC)
#define ROOM_SMALL ((uint64_t)16 << 20)   /* all writes count as this size */
#define STATES (WANT_FAILED + 1)

struct mover {
    struct taker taker;
    uint64_t seen_ns;
    struct rpc_request *held; /* or NULL */
    uint64_t held_until_ns;
};

struct wants {
    const struct clock *clock;
    struct want *by_ino;
    struct want *lists[STATES]; /* oldest first */
    struct mover movers[MOVERS_MAX];
    unsigned nmovers;
    unsigned nheld, holds_max;
    uint64_t created_ns, timer_ns;
    uint64_t fetched, fetched_bytes, failed;
    uint64_t failed_ns; /* this and below: of the last failure */
    uint32_t failed_uid;
    char failure[PROTO_TEXT_MAX];
    uint32_t unserved_uid; /* these two: of the last want without a mover */
    char unserved[ORIGIN_REPOSITORY_MAX];
    struct {
        uint64_t bytes, bytes_ns; /* what movers are told, and since when */
        uint64_t refused_ns;      /* the last request without room */
        uint64_t until_ns;        /* the end of the patience; 0: not begun */
        uint64_t least;           /* the size for which that runs */
    } room;
};

int wants_create(const struct clock *clock, unsigned holds_max,
                 struct wants **wants_out)
{
    struct wants *wants = mem_calloc(1, sizeof(*wants));

    if (wants == NULL)
        return -ENOMEM;
    wants->clock = clock;
    wants->holds_max = holds_max;
    wants->created_ns = clock_now(clock);
    wants->timer_ns = UINT64_MAX;
    *wants_out = wants;
    return 0;
}

void wants_destroy(struct wants **wants_p)
{
    struct wants *wants = *wants_p;

    while (wants != NULL && wants->by_ino != NULL)
        wants_remove(wants, wants->by_ino, false);
    free(wants);
    *wants_p = NULL;
}

static void wake_at(struct wants *wants, uint64_t at_ns)
{
    if (at_ns < wants->timer_ns)
        wants->timer_ns = at_ns;
}

uint64_t wants_next_timer(const struct wants *wants)
{
    return wants->timer_ns;
}

/*
 * Movers.
 */

static bool serves(const struct taker *taker, const struct want *want)
{
    return taker->uid == want->uid &&
           (taker->repository == 0 || taker->repository == want->repository);
}

static bool is_alive(const struct wants *wants, const struct mover *mover)
{
    return clock_now(wants->clock) - mover->seen_ns < PROTO_FETCH_LEASE_NS;
}

bool wants_has_mover(const struct wants *wants, const struct want *want)
{
    for (unsigned i = 0; i < wants->nmovers; i++)
        if (serves(&wants->movers[i].taker, want) &&
            is_alive(wants, &wants->movers[i]))
            return true;
    return want->state == WANT_CLAIMED;
}

bool wants_know_all_movers(const struct wants *wants)
{
    return clock_now(wants->clock) - wants->created_ns >= PROTO_FETCH_LEASE_NS;
}

bool want_is_awaited(const struct wants *wants, const struct want *want)
{
    return clock_now(wants->clock) < want->awaited_until_ns;
}

static bool would_take(const struct wants *wants, const struct taker *taker,
                       const struct want *want)
{
    return serves(taker, want) &&
           (want->size <= taker->ahead_bytes ||
            (want->state == WANT_AWAITED && want_is_awaited(wants, want)));
}

static struct want *next_for(const struct wants *wants,
                             const struct taker *taker)
{
    unsigned last = taker->ahead_bytes > 0 ? WANT_AHEAD : WANT_AWAITED;
    struct want *want;

    for (unsigned state = WANT_AWAITED; state <= last; state++)
        for (want = wants->lists[state]; want != NULL; want = want->next)
            if (would_take(wants, taker, want))
                return want;
    return NULL;
}

static void tell(const struct wants *wants, struct rpc_request *request,
                 const struct want *want)
{
    union proto_rep rep = {0};

    if (want != NULL) {
        rep.fetch_wait.work = want_is_awaited(wants, want) ? PROTO_WORK_AWAITED
                                                           : PROTO_WORK_AHEAD;
        rep.fetch_wait.age_ns = clock_now(wants->clock) - want->queued_ns;
    }
    rpc_reply(request, 0, &rep, NULL);
}

static void end_hold(struct wants *wants, struct mover *mover,
                     const struct want *want)
{
    if (mover->held == NULL)
        return;
    tell(wants, mover->held, want);
    mover->held = NULL;
    wants->nheld--;
}

/* If the list is full, the one that was seen longest ago makes room. */
static struct mover *see_mover(struct wants *wants, const struct taker *taker)
{
    struct mover *mover, *oldest = wants->movers;
    struct mover *end = wants->movers + wants->nmovers;

    for (mover = wants->movers; mover < end; mover++) {
        if (mover->taker.client == taker->client &&
            mover->taker.uid == taker->uid &&
            mover->taker.repository == taker->repository)
            break;
        if (mover->seen_ns < oldest->seen_ns)
            oldest = mover;
    }
    if (mover == end && wants->nmovers > 0 &&
        (wants->nmovers == MOVERS_MAX || !is_alive(wants, oldest)))
        mover = oldest;
    wants->nmovers += mover == end;
    end_hold(wants, mover, NULL);
    mover->taker = *taker;
    mover->seen_ns = clock_now(wants->clock);
    return mover;
}

void wants_hold(struct wants *wants, const struct taker *taker,
                struct rpc_request *request, uint64_t hold_ns)
{
    struct mover *mover = see_mover(wants, taker);
    const struct want *want = next_for(wants, taker);

    if (want != NULL || hold_ns == 0 || wants->nheld == wants->holds_max) {
        tell(wants, request, want);
        return;
    }
    mover->held = request;
    mover->held_until_ns = mover->seen_ns + hold_ns;
    wants->nheld++;
    wake_at(wants, mover->held_until_ns);
}

/*
 * Wants.
 */

struct want *wants_find(const struct wants *wants, uint64_t ino)
{
    struct want *want;

    HASH_FIND(hh, wants->by_ino, &ino, sizeof(ino), want);
    return want;
}

static void move(struct wants *wants, struct want *want, enum want_state state)
{
    bool was_claimed = want->state == WANT_CLAIMED;

    DL_DELETE(wants->lists[want->state], want);
    want->state = state;
    if (was_claimed && state == WANT_AHEAD) /* it keeps its place */
        DL_PREPEND(wants->lists[state], want);
    else
        DL_APPEND(wants->lists[state], want);
}

static void offer(struct wants *wants, const struct want *want)
{
    for (unsigned i = 0; wants->nheld > 0 && i < wants->nmovers; i++)
        if (would_take(wants, &wants->movers[i].taker, want))
            end_hold(wants, &wants->movers[i], want);
}

static struct want *make(struct wants *wants, uint64_t ino, unsigned most)
{
    struct want *want =
        HASH_COUNT(wants->by_ino) < most ? mem_calloc(1, sizeof(*want)) : NULL;

    if (want == NULL)
        return NULL;
    want->ino = ino;
    want->state = WANT_AHEAD;
    want->queued_ns = clock_now(wants->clock);
    HASH_ADD(hh, wants->by_ino, ino, sizeof(want->ino), want);
    DL_APPEND(wants->lists[want->state], want);
    wake_at(wants, want->queued_ns + SWEEP_NS);
    return want;
}

struct want *wants_add(struct wants *wants, const struct inode *inode,
                       const struct origin *origin, bool waits)
{
    struct want *want = wants_find(wants, inode->ino);

    if (want == NULL)
        want = make(wants, inode->ino, AHEAD_MAX << waits);
    if (want == NULL)
        return NULL;
    want->size = inode->size;
    want->uid = inode->uid;
    want->repository = origin_repository(origin->repository);
    if (waits)
        want->awaited_until_ns = clock_now(wants->clock) + AWAITED_NS;
    if (waits && (want->state == WANT_AHEAD || want->state == WANT_FAILED))
        move(wants, want, WANT_AWAITED);
    if (want->state <= WANT_AHEAD)
        offer(wants, want);
    if (!wants_has_mover(wants, want)) {
        wants->unserved_uid = want->uid;
        snprintf(wants->unserved, sizeof(wants->unserved), "%s",
                 origin->repository);
    }
    return want;
}

void wants_renew(struct wants *wants, struct want *want, uint32_t turn)
{
    if (want == NULL)
        return;
    move(wants, want, WANT_CLAIMED);
    want->turn = turn;
    want->until_ns = clock_now(wants->clock) + PROTO_FETCH_LEASE_NS;
}

struct want *wants_claim(struct wants *wants, const struct taker *taker,
                         uint64_t id)
{
    struct want *want;

    see_mover(wants, taker);
    for (want = wants->lists[WANT_CLAIMED]; want != NULL; want = want->next)
        if (want->client == taker->client && want->id == id &&
            serves(taker, want))
            return want;
    want = next_for(wants, taker);
    wants_renew(wants, want, 0);
    if (want != NULL) {
        want->client = taker->client;
        want->id = id;
    }
    return want;
}

void wants_put_back(struct wants *wants, struct want *want)
{
    if (want == NULL)
        return;
    move(wants, want, want_is_awaited(wants, want) ? WANT_AWAITED : WANT_AHEAD);
    offer(wants, want);
}

void wants_fail(struct wants *wants, struct want *want, const char *text)
{
    if (want == NULL)
        return;
    move(wants, want, WANT_FAILED);
    free(want->failure);
    want->failure = strdup(text);
    want->failed_ns = wants->failed_ns = clock_now(wants->clock);
    want->until_ns = want->failed_ns + FAILED_NS;
    wants->failed++;
    wants->failed_uid = want->uid;
    snprintf(wants->failure, sizeof(wants->failure), "%s", text);
}

void wants_remove(struct wants *wants, struct want *want, bool is_fetched)
{
    if (want == NULL)
        return;
    wants->fetched += is_fetched;
    wants->fetched_bytes += is_fetched ? want->size : 0;
    DL_DELETE(wants->lists[want->state], want);
    HASH_DEL(wants->by_ino, want);
    free(want->failure);
    free(want);
}

/*
 * Room for writers.
 */

uint64_t wants_room_asked(const struct wants *wants)
{
    return clock_now(wants->clock) - wants->room.bytes_ns < ROOM_ASKED_NS
               ? wants->room.bytes
               : 0;
}

/* Once the patience has ended, only smaller requests get another. Movers hear of
 * the smallest, so that one which can never fit hides no other. */
int wants_ask_room(struct wants *wants, uint64_t bytes)
{
    uint64_t now = clock_now(wants->clock), asked = wants_room_asked(wants);
    uint64_t size = bytes > ROOM_SMALL ? bytes : ROOM_SMALL;
    bool has_mover = false;

    for (unsigned i = 0; i < wants->nmovers; i++)
        has_mover |= is_alive(wants, &wants->movers[i]);
    if (!has_mover)
        return -ENOSPC;
    if (wants->room.until_ns == 0 || size < wants->room.least ||
        now - wants->room.refused_ns > ROOM_FORGOTTEN_NS) {
        wants->room.until_ns = now + ROOM_PATIENCE_NS;
        wants->room.least = size;
    }
    wants->room.refused_ns = now;
    if (asked == 0 || bytes <= asked) {
        wants->room.bytes = bytes;
        wants->room.bytes_ns = now;
    }
    return now < wants->room.until_ns ? -ERR_BUSY : -ENOSPC;
}

void wants_room_made(struct wants *wants)
{
    wants->room.until_ns = 0;
}

/*
 * Time.
 */

static bool is_abandoned(const struct wants *wants, const struct want *want,
                         uint64_t now)
{
    return now - want->queued_ns > UNSERVED_NS &&
           !want_is_awaited(wants, want) && !wants_has_mover(wants, want);
}

static void sweep(struct wants *wants, uint64_t now)
{
    struct want *want, *next;

    DL_FOREACH_SAFE(wants->lists[WANT_CLAIMED], want, next)
        if (now >= want->until_ns)
            wants_put_back(wants, want);
    DL_FOREACH_SAFE(wants->lists[WANT_AWAITED], want, next)
        if (!want_is_awaited(wants, want))
            move(wants, want, WANT_AHEAD);
    DL_FOREACH_SAFE(wants->lists[WANT_FAILED], want, next)
        if (now >= want->until_ns)
            wants_remove(wants, want, false);
    while ((want = wants->lists[WANT_AHEAD]) != NULL &&
           is_abandoned(wants, want, now))
        wants_remove(wants, want, false);
}

int wants_poll(struct wants *wants, uint64_t now)
{
    if (now < wants->timer_ns)
        return 0;
    sweep(wants, now);
    wants->timer_ns = wants->by_ino != NULL ? now + SWEEP_NS : UINT64_MAX;
    for (unsigned i = 0; wants->nheld > 0 && i < wants->nmovers; i++) {
        struct mover *mover = &wants->movers[i];

        if (now >= mover->held_until_ns)
            end_hold(wants, mover, NULL);
        else if (mover->held != NULL)
            wake_at(wants, mover->held_until_ns);
    }
    return 1;
}

static struct proto_bytes text_for(const char *text, uint32_t owner,
                                   uint32_t user)
{
    return (struct proto_bytes){
        (const uint8_t *)text,
        user == owner || user == 0 ? (uint32_t)strlen(text) : 0};
}

void wants_summary(const struct wants *wants, uint32_t user,
                   struct proto_rep_tier_summary *rep_out)
{
    uint64_t now = clock_now(wants->clock);
    struct proto_rep_tier_summary rep = {
        .fetched = wants->fetched,
        .fetched_bytes = wants->fetched_bytes,
        .failed = wants->failed,
        .failure_age_ns = now - wants->failed_ns,
        .failure = text_for(wants->failure, wants->failed_uid, user),
    };

    for (struct want *want = wants->by_ino; want != NULL; want = want->hh.next) {
        if (want->state == WANT_FAILED)
            continue;
        rep.queued++;
        rep.queued_bytes += want->size;
        rep.awaited += want_is_awaited(wants, want);
        rep.fetching += want->state == WANT_CLAIMED;
        rep.unserved += !wants_has_mover(wants, want);
        if (now - want->queued_ns > rep.oldest_ns)
            rep.oldest_ns = now - want->queued_ns;
    }
    for (unsigned i = 0; i < wants->nmovers; i++)
        rep.movers += is_alive(wants, &wants->movers[i]);
    if (rep.unserved > 0)
        rep.unserved_repository =
            text_for(wants->unserved, wants->unserved_uid, user);
    *rep_out = rep;
}
