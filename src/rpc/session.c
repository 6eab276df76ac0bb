/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sessions: what a server knows of its clients.
 *
 * The happy path: HELLO names the client's endpoint; the session made for it
 * remembers the last RPC_WINDOW requests, so that a retry is answered and not
 * repeated. It ends with GOODBYE or with its connection, when none of its
 * requests is under way. Replies that the client may still ask for outlive it
 * (replies.c), so any session can end at any time.
 *
 * HELLO proves nothing, and a session's id is all that later requests show. So
 * with authentication, a HELLO from another endpoint leaves the client's session
 * alone, and gets a successor with a new id, which counts once it has joined.
 *
 * Possible failure modes are: a client that vanishes unnoticed, or too many
 * clients (when memory or descriptors are short, the session that has been idle
 * the longest ends, and its client joins again); all are in use (HELLO is
 * answered with "busy" and the limit).
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "base/fd.h"
#include "base/mem.h"
#include "base/rng.h"

#include <stdio.h>
#include <sys/random.h>
#include <utlist.h>

#define IDLE_NS (500 * NS_PER_MS) /* shorter is a pause between two messages */
#define LOST_NS (2 * NS_PER_SEC)  /* a refusal has arrived by then */
#define TURN_MAX 64u              /* sessions of a list that end in one turn */
#define SESSIONS_MIN 16u          /* that a lack of descriptors leaves us */
#define SPARES_MAX 1024u          /* buffers for replies */

struct rpc_session *session_find(struct rpc *rpc, uint64_t id)
{
    struct rpc_session *session;

    HASH_FIND(by_id, rpc->sessions_by_id, &id, sizeof(id), session);
    return session;
}

/*
 * Buffers for replies. A spare one begins with the address of the next.
 */

bool slot_reserve(struct rpc *rpc, struct rpc_slot *slot)
{
    if (slot->kept != NULL)
        return true;
    slot->kept = rpc->spares;
    if (slot->kept == NULL)
        return (slot->kept = mem_calloc(1, RPC_KEPT_MAX)) != NULL;
    memcpy(&rpc->spares, slot->kept, sizeof(rpc->spares));
    rpc->nspares--;
    return true;
}

static void slot_release(struct rpc *rpc, struct rpc_slot *slot)
{
    if (slot->kept != NULL && rpc->nspares < SPARES_MAX) {
        memcpy(slot->kept, &rpc->spares, sizeof(rpc->spares));
        rpc->spares = slot->kept;
        rpc->nspares++;
    } else {
        free(slot->kept);
    }
    slot->kept = NULL;
    slot->state = SLOT_EMPTY;
}

void session_raise_floor(struct rpc *rpc, struct rpc_session *session,
                         uint64_t floor)
{
    for (unsigned i = 0; i < RPC_WINDOW && session->floor < floor; i++) {
        struct rpc_slot *slot = &session->slot[session->floor++ % RPC_WINDOW];

        if (slot->state != SLOT_ACTIVE && slot->number < floor)
            slot_release(rpc, slot);
    }
    if (session->floor < floor)
        session->floor = floor;
}

/*
 * Lists of sessions that have nothing under way, in order of seen_ns.
 */

static void unlist(struct rpc_session *session)
{
    if (session->list != NULL)
        DL_DELETE(*session->list, session);
    session->list = NULL;
}

/* Over RDMA a caller finds out slowly that its connection was closed: it is
 * kept for the next takeover, though we have refused it. */
static struct rpc_session **list_for(struct rpc *rpc,
                                     const struct rpc_session *session)
{
    if (session->has_ended)
        return &rpc->sessions_ended;
    if (session->is_lost && !net_peer_is_rdma(rpc->config.net, session->peer))
        return &rpc->sessions_lost;
    return &rpc->sessions_idle;
}

void session_touch(struct rpc *rpc, struct rpc_session *session)
{
    unlist(session);
    if (session->active > 0 || session->is_checking ||
        session->successor != NULL)
        return;
    session->seen_ns = clock_now(rpc->config.clock);
    session->list = list_for(rpc, session);
    DL_APPEND(*session->list, session);
}

void session_lost(struct rpc *rpc, uint64_t id)
{
    struct rpc_session *session = session_find(rpc, id);

    if (session == NULL || session->is_lost)
        return;
    session->is_lost = true;
    session_touch(rpc, session);
}

/*
 * The end.
 */

static void mark_ended(struct rpc *rpc, struct rpc_session *session)
{
    if (!session->has_ended)
        HASH_DELETE(by_peer, rpc->sessions_by_peer, session);
    session->has_ended = true;
}

static void drop_peer(struct rpc *rpc, struct rpc_session *session)
{
    mark_ended(rpc, session);
    bundle_drop(&session->bundle);
    message_withdraw(rpc, NULL, session->id);
    net_peer_remove(rpc->config.net, session->peer);
}

static void free_session(struct rpc *rpc, struct rpc_session *session)
{
    for (unsigned i = 0; i < RPC_SLOTS; i++)
        slot_release(rpc, &session->slot[i]);
    free(session->caller);
    free(session->join_more);
    free(session);
}

static void forget(struct rpc *rpc, struct rpc_session *session)
{
    unlist(session);
    drop_peer(rpc, session);
    if (session->predecessor != NULL) {
        session->predecessor->successor = NULL;
        session_touch(rpc, session->predecessor);
    } else {
        HASH_DELETE(by_client, rpc->sessions_by_client, session);
    }
    HASH_DELETE(by_id, rpc->sessions_by_id, session);
    free_session(rpc, session);
    rpc->nsessions--;
}

void sessions_fini(struct rpc *rpc)
{
    struct rpc_session *session, *next;
    uint8_t *spare;

    HASH_ITER(by_client, rpc->sessions_by_client, session, next) {
        if (session->successor != NULL)
            forget(rpc, session->successor);
        forget(rpc, session);
    }
    replies_fini(rpc);
    while ((spare = rpc->spares) != NULL) {
        memcpy(&rpc->spares, spare, sizeof(rpc->spares));
        free(spare);
    }
}

/* Without this, the client's next call waits for a timer. */
static void dismiss(struct rpc *rpc, const struct rpc_session *session)
{
    struct proto_header header = {.opcode = PROTO_OP_goodbye,
                                  .flags = PROTO_FLAG_REPLY,
                                  .session = session->id,
                                  .target = session->address};

    rpc_count(rpc, COUNTER_sessions_evicted);
    if (session->was_known)
        message_notice(rpc, &header, session->peer);
}

/* End the first of a list, if it has been there so long. One whose replies find
 * no room goes to the end. @return whether one has ended. */
static bool end_oldest(struct rpc *rpc, struct rpc_session **list,
                       uint64_t age_ns)
{
    struct rpc_session *session;

    for (unsigned i = 0; i < TURN_MAX && (session = *list) != NULL; i++) {
        if (clock_now(rpc->config.clock) - session->seen_ns < age_ns)
            return false;
        if (replies_save(rpc, session)) {
            if (list == &rpc->sessions_idle)
                dismiss(rpc, session);
            forget(rpc, session);
            return true;
        }
        unlist(session);
        session->seen_ns = clock_now(rpc->config.clock);
        session->list = session->has_ended ? &rpc->sessions_lost : list;
        DL_APPEND(*session->list, session);
    }
    return false;
}

/* A GOODBYE may be overtaken by the client's next HELLO. */
void session_goodbye(struct rpc *rpc, struct rpc_session *session,
                     const struct proto_header *header)
{
    if (header->request < session->hello_number)
        return;
    mark_ended(rpc, session);
    if (session->has_changed && rpc->config.departed != NULL)
        rpc->config.departed(rpc->config.serve_ctx, session->client,
                             session->floor);
}

void rpc_peer_ended(void *ctx, uint64_t peer)
{
    struct rpc *rpc = *(struct rpc **)ctx;
    struct rpc_session *session;

    while (rpc != NULL) {
        HASH_FIND(by_peer, rpc->sessions_by_peer, &peer, sizeof(peer), session);
        if (session == NULL)
            break;
        mark_ended(rpc, session);
        if (session->active > 0)
            expiry_end_session(rpc, session);
        session_touch(rpc, session);
    }
}

/* Other targets of the process need descriptors too, so some are kept free. */
static bool are_descriptors_low(const struct rpc *rpc)
{
    unsigned most = rpc->config.descriptors;

    return most != 0 && fd_peers() > most - most / 16;
}

int sessions_poll(struct rpc *rpc)
{
    unsigned n = 0;

    while (rpc->sessions_ended != NULL && n < TURN_MAX &&
           end_oldest(rpc, &rpc->sessions_ended, 0))
        n++;
    while (rpc->sessions_lost != NULL && n < TURN_MAX &&
           end_oldest(rpc, &rpc->sessions_lost, LOST_NS))
        n++;
    while (n < TURN_MAX && are_descriptors_low(rpc) &&
           end_oldest(rpc, &rpc->sessions_idle, IDLE_NS))
        n++;
    return (int)n;
}

/*
 * The beginning.
 */

/* @return false: there is none, and `text` says why. */
static bool find_room(struct rpc *rpc, char text[PROTO_TEXT_MAX])
{
    const struct rpc_config *config = &rpc->config;
    bool lacks_memory = rpc->nsessions >= config->sessions_max;
    bool lacks_descriptors = config->descriptors != 0 &&
                             fd_peers() > config->descriptors &&
                             rpc->nsessions >= SESSIONS_MIN;

    if ((!lacks_memory && !lacks_descriptors) ||
        end_oldest(rpc, &rpc->sessions_ended, 0) ||
        end_oldest(rpc, &rpc->sessions_lost, IDLE_NS) ||
        end_oldest(rpc, &rpc->sessions_idle, IDLE_NS))
        return true;
    snprintf(text, PROTO_TEXT_MAX,
             "all %u sessions of target %u are in use: raise the server's %s",
             rpc->nsessions, config->target,
             lacks_memory ? "--memory" : "ulimit -Hn");
    rpc_count(rpc, COUNTER_sessions_refused);
    return false;
}

/* Nobody can guess the next one, nor is it another client's in the next
 * process. It is our part of what a client's proof covers. */
static uint64_t new_id(struct rpc *rpc)
{
    uint64_t id = 0;

    if (rpc->config.is_repeatable)
        return rng_mix(rng_mix(rpc->config.boot) + ++rpc->next_session);
    while (id == 0 || session_find(rpc, id) != NULL)
        if (getrandom(&id, sizeof(id), 0) != (ssize_t)sizeof(id))
            id = 0;
    return id;
}

/* @param predecessor  the client's session, if it has one already; or NULL. */
static int make(struct rpc *rpc, uint64_t client, uint64_t peer,
                struct rpc_session *predecessor, struct rpc_session **session_out)
{
    struct rpc_session *session = mem_calloc(1, sizeof(*session));

    if (session == NULL)
        return -ENOMEM;
    session->client = client;
    session->id = new_id(rpc);
    session->predecessor = predecessor;
    if (predecessor != NULL) {
        predecessor->successor = session;
        unlist(predecessor);
    } else if (replies_restore(rpc, session) != 0) {
        free_session(rpc, session);
        return -ENOMEM;
    } else {
        HASH_ADD(by_client, rpc->sessions_by_client, client,
                 sizeof(session->client), session);
    }
    HASH_ADD(by_id, rpc->sessions_by_id, id, sizeof(session->id), session);
    rpc->nsessions++;
    rpc_count(rpc, net_peer_is_rdma(rpc->config.net, peer)
                       ? COUNTER_sessions_rdma
                       : COUNTER_sessions_tcp);
    *session_out = session;
    return 0;
}

static bool has_endpoint(const struct rpc_session *session,
                         const struct proto_req_hello *hello)
{
    return session->name_len == hello->name.len &&
           memcmp(session->name, hello->name.data, hello->name.len) == 0;
}

static void attach(struct rpc *rpc, struct rpc_session *session, uint64_t peer,
                   const void *name, size_t name_len)
{
    session->peer = peer;
    HASH_ADD(by_peer, rpc->sessions_by_peer, peer, sizeof(peer), session);
    memcpy(session->name, name, name_len);
    session->name_len = name_len;
    session->is_joined = session->is_known = false;
    session->is_lost = session->is_reset = session->has_ended = false;
}

/* Give the client's session, which may be NULL, the endpoint of this HELLO. */
static int connect_to(struct rpc *rpc, const struct proto_req_hello *hello,
                      struct rpc_session *predecessor,
                      struct rpc_session **session_inout)
{
    struct rpc_session *session = *session_inout;
    uint64_t peer;
    int rc = net_peer_insert(rpc->config.net, hello->name.data, hello->name.len,
                             &peer);

    if (rc != 0)
        return rc;
    if (session != NULL)
        drop_peer(rpc, session);
    else
        rc = make(rpc, hello->client, peer, predecessor, &session);
    if (rc != 0) {
        net_peer_remove(rpc->config.net, peer);
        return rc;
    }
    attach(rpc, session, peer, hello->name.data, hello->name.len);
    *session_inout = session;
    return 0;
}

struct rpc_session *session_succeed(struct rpc *rpc, struct rpc_session *next)
{
    struct rpc_session *session = next->predecessor;

    drop_peer(rpc, session);
    HASH_DELETE(by_id, rpc->sessions_by_id, session);
    HASH_DELETE(by_id, rpc->sessions_by_id, next);
    session->id = next->id;
    HASH_ADD(by_id, rpc->sessions_by_id, id, sizeof(session->id), session);
    attach(rpc, session, next->peer, next->name, next->name_len);
    if (next->has_ended)
        mark_ended(rpc, session);
    session->address = next->address;
    session->hello_number = next->hello_number;
    session->is_checking = false;
    session->successor = NULL;
    unlist(next);
    mark_ended(rpc, next);
    free_session(rpc, next);
    rpc->nsessions--;
    return session;
}

int session_open(struct rpc *rpc, const struct proto_req_hello *hello,
                 char text[PROTO_TEXT_MAX], struct rpc_session **session_out)
{
    bool is_open = rpc->config.cluster->auth.kind == AUTH_NONE;
    struct rpc_session *session, *predecessor = NULL;
    int rc = 0;

    HASH_FIND(by_client, rpc->sessions_by_client, &hello->client,
              sizeof(hello->client), session);
    if (session == NULL && !find_room(rpc, text))
        return -ERR_BUSY;
    if (session != NULL && !is_open && !has_endpoint(session, hello)) {
        predecessor = session;
        if (session->successor != NULL && !has_endpoint(session->successor, hello))
            forget(rpc, session->successor);
        session = session->successor;
    }
    if (session == NULL || session->is_lost || session->has_ended ||
        !has_endpoint(session, hello))
        rc = connect_to(rpc, hello, predecessor, &session);
    if (rc != 0)
        return rc;
    if (is_open) /* else the first request does */
        session_raise_floor(rpc, session, hello->floor);
    session_touch(rpc, session);
    *session_out = session;
    return 0;
}
