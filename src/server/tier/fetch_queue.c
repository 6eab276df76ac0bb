/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/tier/fetch_queue.h"

#include "base/err.h"
#include "base/mem.h"

#include <stdio.h>
#include <utlist.h>

#define AHEAD_MAX 65536u /* entries; waiting readers get as many again */
#define MOVERS_MAX 1024u
#define AWAITED_NS (3 * NS_PER_SEC) /* after a reader's last request */
#define FAILED_NS (10 * NS_PER_SEC)
#define UNSERVED_NS (600 * NS_PER_SEC) /* lifetime without a mover */
#define UNFITTING_NS NS_PER_SEC        /* lifetime without room */
#define SWEEP_NS NS_PER_SEC
#define ROOM_PATIENCE_NS (8 * NS_PER_SEC) /* without a release */
#define ROOM_ASKED_NS (2 * NS_PER_SEC)    /* a client repeats sooner */
#define ROOM_FORGOTTEN_NS (20 * NS_PER_SEC)
#define ROOM_SMALL ((uint64_t)16 << 20) /* all writes count as this size */
#define STATES (FETCH_FAILED + 1)

struct mover {
    struct mover_filter filter;
    uint64_t seen_ns;
    struct rpc_request *held; /* its unanswered FETCH_WAIT, or NULL */
    uint64_t held_until_ns;
};

struct fetch_queue {
    const struct clock *clock;
    struct fetch *by_ino;
    struct fetch *lists[STATES]; /* oldest first */
    struct mover movers[MOVERS_MAX];
    unsigned nmovers;
    unsigned nheld, holds_max;
    uint64_t created_ns, timer_ns;
    uint64_t fetched, fetched_bytes, failed;
    uint64_t failed_ns; /* time, owner and text of the last failure */
    uint32_t failed_uid;
    char failure[PROTO_TEXT_MAX];
    uint32_t unserved_uid; /* owner and repository of the last file without a
                              mover */
    char unserved[ORIGIN_REPOSITORY_MAX];
    struct {
        uint64_t bytes, bytes_ns; /* smallest waiting request, and its time */
        uint64_t refused_ns;      /* time of the last request without room */
        uint64_t until_ns;        /* deadline for ENOSPC; 0 if none runs */
        uint64_t least;           /* request size that started the deadline */
        uint64_t promised_ns;     /* end of the last promise of room */
    } room;
};

int fetch_queue_create(const struct clock *clock, unsigned holds_max,
                       struct fetch_queue **queue_out)
{
    struct fetch_queue *queue = mem_calloc(1, sizeof(*queue));

    if (queue == NULL)
        return -ENOMEM;
    queue->clock = clock;
    queue->holds_max = holds_max;
    queue->created_ns = clock_now(clock);
    queue->timer_ns = UINT64_MAX;
    *queue_out = queue;
    return 0;
}

void fetch_queue_destroy(struct fetch_queue **queue_p)
{
    struct fetch_queue *queue = *queue_p;

    while (queue != NULL && queue->by_ino != NULL)
        fetch_queue_remove(queue, queue->by_ino);
    free(queue);
    *queue_p = NULL;
}

static void wake_at(struct fetch_queue *queue, uint64_t at_ns)
{
    if (at_ns < queue->timer_ns)
        queue->timer_ns = at_ns;
}

uint64_t fetch_queue_next_timer(const struct fetch_queue *queue)
{
    return queue->timer_ns;
}

/*
 * Movers.
 */

static bool serves(const struct mover_filter *filter, const struct fetch *fetch)
{
    return filter->uid == fetch->uid &&
           (filter->repository == 0 || filter->repository == fetch->repository);
}

static bool is_alive(const struct fetch_queue *queue, const struct mover *mover)
{
    return clock_now(queue->clock) - mover->seen_ns < PROTO_FETCH_LEASE_NS;
}

bool fetch_queue_has_mover(const struct fetch_queue *queue,
                           const struct fetch *fetch)
{
    for (unsigned i = 0; i < queue->nmovers; i++)
        if (serves(&queue->movers[i].filter, fetch) &&
            is_alive(queue, &queue->movers[i]))
            return true;
    return fetch->state == FETCH_CLAIMED;
}

bool fetch_queue_knows_movers(const struct fetch_queue *queue)
{
    return clock_now(queue->clock) - queue->created_ns >= PROTO_FETCH_LEASE_NS;
}

bool fetch_is_awaited(const struct fetch_queue *queue,
                      const struct fetch *fetch)
{
    return clock_now(queue->clock) < fetch->awaited_until_ns;
}

static bool would_take(const struct fetch_queue *queue,
                       const struct mover_filter *filter,
                       const struct fetch *fetch)
{
    return serves(filter, fetch) &&
           (fetch->size <= filter->ahead_bytes ||
            (fetch->state == FETCH_AWAITED && fetch_is_awaited(queue, fetch)));
}

static struct fetch *next_for(const struct fetch_queue *queue,
                              const struct mover_filter *filter)
{
    unsigned last = filter->ahead_bytes > 0 ? FETCH_AHEAD : FETCH_AWAITED;
    struct fetch *fetch;

    for (unsigned state = FETCH_AWAITED; state <= last; state++)
        for (fetch = queue->lists[state]; fetch != NULL; fetch = fetch->next)
            if (would_take(queue, filter, fetch))
                return fetch;
    return NULL;
}

static void reply_work(const struct fetch_queue *queue,
                       struct rpc_request *request, const struct fetch *fetch)
{
    union proto_rep rep = {};

    if (fetch != NULL) {
        rep.fetch_wait.work = fetch_is_awaited(queue, fetch)
                                  ? PROTO_WORK_AWAITED
                                  : PROTO_WORK_AHEAD;
        rep.fetch_wait.age_ns = clock_now(queue->clock) - fetch->queued_ns;
    }
    rpc_reply(request, 0, &rep, NULL);
}

static void end_hold(struct fetch_queue *queue, struct mover *mover,
                     const struct fetch *fetch)
{
    if (mover->held == NULL)
        return;
    reply_work(queue, mover->held, fetch);
    mover->held = NULL;
    queue->nheld--;
}

/* Find or add a mover. In a full list it replaces the one seen longest ago. */
static struct mover *see_mover(struct fetch_queue *queue,
                               const struct mover_filter *filter)
{
    struct mover *mover, *oldest = queue->movers;
    struct mover *end = queue->movers + queue->nmovers;

    for (mover = queue->movers; mover < end; mover++) {
        if (mover->filter.client == filter->client &&
            mover->filter.uid == filter->uid &&
            mover->filter.repository == filter->repository)
            break;
        if (mover->seen_ns < oldest->seen_ns)
            oldest = mover;
    }
    if (mover == end && queue->nmovers > 0 &&
        (queue->nmovers == MOVERS_MAX || !is_alive(queue, oldest)))
        mover = oldest;
    queue->nmovers += mover == end;
    end_hold(queue, mover, NULL);
    mover->filter = *filter;
    mover->seen_ns = clock_now(queue->clock);
    return mover;
}

/* Drop the prefetches for which a mover has no room. They would take the room
 * that is made for a writer, long after their readers have gone. */
static void drop_unfitting(struct fetch_queue *queue,
                           const struct mover_filter *filter)
{
    struct fetch *fetch, *next;

    DL_FOREACH_SAFE (queue->lists[FETCH_AHEAD], fetch, next)
        if (serves(filter, fetch) &&
            clock_now(queue->clock) - fetch->queued_ns > UNFITTING_NS)
            fetch_queue_remove(queue, fetch);
}

void fetch_queue_hold(struct fetch_queue *queue,
                      const struct mover_filter *filter,
                      struct rpc_request *request, uint64_t hold_ns)
{
    struct mover *mover = see_mover(queue, filter);
    const struct fetch *fetch = next_for(queue, filter);

    if (fetch == NULL && filter->ahead_bytes > 0)
        drop_unfitting(queue, filter);
    if (fetch != NULL || hold_ns == 0 || queue->nheld == queue->holds_max) {
        reply_work(queue, request, fetch);
        return;
    }
    mover->held = request;
    mover->held_until_ns = mover->seen_ns + hold_ns;
    queue->nheld++;
    wake_at(queue, mover->held_until_ns);
}

/*
 * Entries.
 */

struct fetch *fetch_queue_find(const struct fetch_queue *queue, uint64_t ino)
{
    struct fetch *fetch;

    HASH_FIND(hh, queue->by_ino, &ino, sizeof(ino), fetch);
    return fetch;
}

bool fetch_queue_is_coming(const struct fetch_queue *queue, uint64_t ino)
{
    const struct fetch *fetch = fetch_queue_find(queue, ino);

    return fetch != NULL && fetch->state == FETCH_CLAIMED &&
           !fetch->is_joined && fetch->size <= PROTO_SMALL_FILE;
}

static void move(struct fetch_queue *queue, struct fetch *fetch,
                 enum fetch_state state)
{
    bool was_claimed = fetch->state == FETCH_CLAIMED;

    DL_DELETE(queue->lists[fetch->state], fetch);
    fetch->state = state;
    if (was_claimed && state == FETCH_AHEAD) /* it keeps its place */
        DL_PREPEND(queue->lists[state], fetch);
    else
        DL_APPEND(queue->lists[state], fetch);
}

static void offer(struct fetch_queue *queue, const struct fetch *fetch)
{
    for (unsigned i = 0; queue->nheld > 0 && i < queue->nmovers; i++)
        if (would_take(queue, &queue->movers[i].filter, fetch))
            end_hold(queue, &queue->movers[i], fetch);
}

static struct fetch *make(struct fetch_queue *queue, uint64_t ino,
                          unsigned most)
{
    struct fetch *fetch =
        HASH_COUNT(queue->by_ino) < most ? mem_calloc(1, sizeof(*fetch)) : NULL;

    if (fetch == NULL)
        return NULL;
    fetch->ino = ino;
    fetch->state = FETCH_AHEAD;
    fetch->queued_ns = clock_now(queue->clock);
    HASH_ADD(hh, queue->by_ino, ino, sizeof(fetch->ino), fetch);
    DL_APPEND(queue->lists[fetch->state], fetch);
    wake_at(queue, fetch->queued_ns + SWEEP_NS);
    return fetch;
}

struct fetch *fetch_queue_add(struct fetch_queue *queue,
                              const struct inode *inode,
                              const struct origin *origin, bool waits)
{
    struct fetch *fetch = fetch_queue_find(queue, inode->ino);

    if (fetch == NULL)
        fetch = make(queue, inode->ino, AHEAD_MAX << waits);
    if (fetch == NULL)
        return NULL;
    fetch->size = inode->size;
    fetch->uid = inode->uid;
    fetch->repository = origin_repository(origin->repository);
    if (waits)
        fetch->awaited_until_ns = clock_now(queue->clock) + AWAITED_NS;
    if (waits && (fetch->state == FETCH_AHEAD || fetch->state == FETCH_FAILED))
        move(queue, fetch, FETCH_AWAITED);
    if (fetch->state <= FETCH_AHEAD)
        offer(queue, fetch);
    if (!fetch_queue_has_mover(queue, fetch)) {
        queue->unserved_uid = fetch->uid;
        snprintf(queue->unserved, sizeof(queue->unserved), "%s",
                 origin->repository);
    }
    return fetch;
}

void fetch_queue_touch(struct fetch_queue *queue, struct fetch *fetch)
{
    if (fetch == NULL || fetch->state == FETCH_CLAIMED)
        return;
    fetch->is_touched = true;
    if (!fetch->is_whole_wanted)
        fetch_queue_remove(queue, fetch);
    else if (fetch->state == FETCH_AHEAD)
        move(queue, fetch, FETCH_AHEAD);
}

void fetch_queue_renew(struct fetch_queue *queue, struct fetch *fetch,
                       uint32_t turn)
{
    if (fetch == NULL)
        return;
    move(queue, fetch, FETCH_CLAIMED);
    fetch->turn = turn;
    fetch->until_ns = clock_now(queue->clock) + PROTO_FETCH_LEASE_NS;
}

struct fetch *fetch_queue_claim(struct fetch_queue *queue,
                                const struct mover_filter *filter, uint64_t id)
{
    struct fetch *fetch;

    see_mover(queue, filter);
    for (fetch = queue->lists[FETCH_CLAIMED]; fetch != NULL;
         fetch = fetch->next)
        if (fetch->client == filter->client && fetch->id == id &&
            serves(filter, fetch))
            return fetch;
    fetch = next_for(queue, filter);
    fetch_queue_renew(queue, fetch, 0);
    if (fetch != NULL) {
        fetch->client = filter->client;
        fetch->id = id;
    }
    return fetch;
}

void fetch_queue_put_back(struct fetch_queue *queue, struct fetch *fetch)
{
    if (fetch == NULL)
        return;
    move(queue, fetch,
         fetch_is_awaited(queue, fetch) ? FETCH_AWAITED : FETCH_AHEAD);
    offer(queue, fetch);
}

void fetch_queue_fail(struct fetch_queue *queue, struct fetch *fetch,
                      const char *text)
{
    if (fetch == NULL)
        return;
    move(queue, fetch, FETCH_FAILED);
    free(fetch->failure);
    fetch->failure = strdup(text);
    fetch->failed_ns = clock_now(queue->clock);
    fetch->until_ns = fetch->failed_ns + FAILED_NS;
    fetch_queue_count_failure(queue, fetch->uid, text);
}

void fetch_queue_count(struct fetch_queue *queue, unsigned files,
                       uint64_t bytes)
{
    queue->fetched += files;
    queue->fetched_bytes += bytes;
}

void fetch_queue_count_failure(struct fetch_queue *queue, uint32_t uid,
                               const char *text)
{
    queue->failed_ns = clock_now(queue->clock);
    queue->failed++;
    queue->failed_uid = uid;
    snprintf(queue->failure, sizeof(queue->failure), "%s", text);
}

void fetch_queue_remove(struct fetch_queue *queue, struct fetch *fetch)
{
    if (fetch == NULL)
        return;
    DL_DELETE(queue->lists[fetch->state], fetch);
    HASH_DEL(queue->by_ino, fetch);
    free(fetch->failure);
    free(fetch);
}

/*
 * Room for writers.
 */

uint64_t fetch_queue_room_asked(const struct fetch_queue *queue)
{
    return clock_now(queue->clock) - queue->room.bytes_ns < ROOM_ASKED_NS
               ? queue->room.bytes
               : 0;
}

/*
 * Record the request, and start the deadline for ENOSPC if none runs. After it,
 * only a smaller request starts a new one. Movers are told the smallest size,
 * so that a request which can never fit hides no other.
 */
int fetch_queue_ask_room(struct fetch_queue *queue, uint64_t bytes)
{
    uint64_t now = clock_now(queue->clock),
             asked = fetch_queue_room_asked(queue);
    uint64_t size = bytes > ROOM_SMALL ? bytes : ROOM_SMALL;
    bool has_mover = false;

    for (unsigned i = 0; i < queue->nmovers; i++)
        has_mover |= is_alive(queue, &queue->movers[i]);
    if (!has_mover && now >= queue->room.promised_ns)
        return -ENOSPC;
    if (queue->room.until_ns == 0 || size < queue->room.least ||
        now - queue->room.refused_ns > ROOM_FORGOTTEN_NS) {
        queue->room.until_ns = now + ROOM_PATIENCE_NS;
        queue->room.least = size;
    }
    queue->room.refused_ns = now;
    if (asked == 0 || bytes <= asked) {
        queue->room.bytes = bytes;
        queue->room.bytes_ns = now;
    }
    if (now < queue->room.promised_ns)
        return -EINPROGRESS;
    return now < queue->room.until_ns ? -ERR_BUSY : -ENOSPC;
}

bool fetch_queue_lacked_room(const struct fetch_queue *queue, uint64_t ns)
{
    return queue->room.refused_ns != 0 &&
           clock_now(queue->clock) - queue->room.refused_ns < ns;
}

void fetch_queue_promise_room(struct fetch_queue *queue)
{
    queue->room.promised_ns = clock_now(queue->clock) + ROOM_PATIENCE_NS;
    fetch_queue_room_made(queue);
}

void fetch_queue_room_made(struct fetch_queue *queue)
{
    queue->room.until_ns = 0;
}

/*
 * Time.
 */

static bool is_abandoned(const struct fetch_queue *queue,
                         const struct fetch *fetch, uint64_t now)
{
    return now - fetch->queued_ns > UNSERVED_NS &&
           !fetch_is_awaited(queue, fetch) &&
           !fetch_queue_has_mover(queue, fetch);
}

static void sweep(struct fetch_queue *queue, uint64_t now)
{
    struct fetch *fetch, *next;

    DL_FOREACH_SAFE (queue->lists[FETCH_CLAIMED], fetch, next)
        if (now >= fetch->until_ns)
            fetch_queue_put_back(queue, fetch);
    DL_FOREACH_SAFE (queue->lists[FETCH_AWAITED], fetch, next)
        if (!fetch_is_awaited(queue, fetch))
            move(queue, fetch, FETCH_AHEAD);
    DL_FOREACH_SAFE (queue->lists[FETCH_FAILED], fetch, next)
        if (now >= fetch->until_ns)
            fetch_queue_remove(queue, fetch);
    while ((fetch = queue->lists[FETCH_AHEAD]) != NULL &&
           is_abandoned(queue, fetch, now))
        fetch_queue_remove(queue, fetch);
}

int fetch_queue_poll(struct fetch_queue *queue, uint64_t now)
{
    if (now < queue->timer_ns)
        return 0;
    sweep(queue, now);
    queue->timer_ns = queue->by_ino != NULL ? now + SWEEP_NS : UINT64_MAX;
    for (unsigned i = 0; queue->nheld > 0 && i < queue->nmovers; i++) {
        struct mover *mover = &queue->movers[i];

        if (now >= mover->held_until_ns)
            end_hold(queue, mover, NULL);
        else if (mover->held != NULL)
            wake_at(queue, mover->held_until_ns);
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

void fetch_queue_summary(const struct fetch_queue *queue, uint32_t user,
                         struct proto_rep_tier_summary *rep_out)
{
    uint64_t now = clock_now(queue->clock);
    struct proto_rep_tier_summary rep = {
        .fetched = queue->fetched,
        .fetched_bytes = queue->fetched_bytes,
        .failed = queue->failed,
        .failure_age_ns = now - queue->failed_ns,
        .failure = text_for(queue->failure, queue->failed_uid, user),
    };

    for (struct fetch *fetch = queue->by_ino; fetch != NULL;
         fetch = fetch->hh.next) {
        if (fetch->state == FETCH_FAILED)
            continue;
        rep.queued++;
        rep.queued_bytes += fetch->size;
        rep.awaited += fetch_is_awaited(queue, fetch);
        rep.fetching += fetch->state == FETCH_CLAIMED;
        rep.unserved += !fetch_queue_has_mover(queue, fetch);
        if (now - fetch->queued_ns > rep.oldest_ns)
            rep.oldest_ns = now - fetch->queued_ns;
    }
    for (unsigned i = 0; i < queue->nmovers; i++)
        rep.movers += is_alive(queue, &queue->movers[i]);
    if (rep.unserved > 0)
        rep.unserved_repository =
            text_for(queue->unserved, queue->unserved_uid, user);
    *rep_out = rep;
}
