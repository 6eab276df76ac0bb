/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reply cache for ended sessions, so that a repeated request runs only once.
 *
 * A session may end while its client has not yet confirmed, by its floor, the
 * reply to a request that takes effect once. The client may be alive and repeat
 * that request. So those replies stay, in some 200 bytes, with the session's
 * user.
 *
 * The happy path: replies_save() when the session ends; replies_restore() at
 * the client's next HELLO, or they are dropped after KEEP_NS.
 *
 * A server can thus end any idle session, without knowing whether its client is
 * dead. A live one then needs a new connection, HELLO and JOIN.
 *
 * A client that finds record 8 in JOIN's answer fails the PROTO_ONCE requests
 * that it first sent before that time.
 *
 * Possible failure modes are: no room (the oldest go early, but none before
 * KEEP_MIN_NS: the session then has to stay); a client that comes back after
 * they were dropped (JOIN tells it since when nothing was dropped, and it fails
 * older calls instead of repeating them).
 */
#include "rpc/internal.h"

#include "base/mem.h"

#include <errno.h>
#include <string.h>

#define KEEP_NS (3600 * NS_PER_SEC)
#define KEEP_MIN_NS (120 * NS_PER_SEC) /* four times the default timeout */

/* In front of each reply's bytes. */
struct reply_head {
    uint64_t number;
    uint32_t len;
    bool is_free;
};

struct rpc_replies {
    uint64_t client; /* key */
    uint64_t floor;  /* these three as in the session */
    uint32_t claimed;
    bool is_trusted;
    uint64_t saved_ns;
    size_t len;
    UT_hash_handle hh; /* in order of saved_ns */
    uint8_t bytes[];
};

static bool is_unconfirmed(const struct rpc_session *session,
                           const struct rpc_slot *slot)
{
    return slot->state == SLOT_KEPT && slot->number >= session->floor;
}

static void drop(struct rpc *rpc, struct rpc_replies *replies)
{
    HASH_DEL(rpc->replies, replies);
    rpc->replies_bytes -= sizeof(*replies) + replies->len;
    free(replies);
}

/* Drop the oldest saved replies. @return false if none is age_ns old. */
static bool forget_oldest(struct rpc *rpc, uint64_t now, uint64_t age_ns)
{
    if (rpc->replies == NULL || now - rpc->replies->saved_ns < age_ns)
        return false;
    rpc->forgotten_ns = rpc->replies->saved_ns;
    drop(rpc, rpc->replies);
    return true;
}

static bool make_room(struct rpc *rpc, uint64_t now, size_t size)
{
    for (unsigned i = 0; i < 2 && forget_oldest(rpc, now, KEEP_NS); i++)
        ;
    while (rpc->replies_bytes + size > rpc->config.replies_bytes)
        if (!forget_oldest(rpc, now, KEEP_MIN_NS))
            return false;
    return true;
}

static void pack(const struct rpc_session *session, uint8_t *at)
{
    for (unsigned i = 0; i < RPC_SLOTS; i++) {
        const struct rpc_slot *slot = &session->slot[i];
        struct reply_head head = {slot->number, slot->kept_len, slot->is_free};

        if (!is_unconfirmed(session, slot))
            continue;
        memcpy(at, &head, sizeof(head));
        memcpy(at + sizeof(head), slot->kept, head.len);
        at += sizeof(head) + head.len;
    }
}

bool replies_save(struct rpc *rpc, const struct rpc_session *session)
{
    uint64_t now = clock_now(rpc->config.clock);
    struct rpc_replies *replies;
    size_t len = 0;

    for (unsigned i = 0; i < RPC_SLOTS; i++)
        if (is_unconfirmed(session, &session->slot[i]))
            len += sizeof(struct reply_head) + session->slot[i].kept_len;
    if (len == 0)
        return true;
    if (!make_room(rpc, now, sizeof(*replies) + len))
        return false;
    replies = mem_calloc(1, sizeof(*replies) + len);
    if (replies == NULL)
        return false;
    replies->client = session->client;
    replies->floor = session->floor;
    replies->claimed = session->claimed;
    replies->is_trusted = session->is_trusted;
    replies->saved_ns = now;
    replies->len = len;
    pack(session, replies->bytes);
    HASH_ADD(hh, rpc->replies, client, sizeof(replies->client), replies);
    rpc->replies_bytes += sizeof(*replies) + len;
    return true;
}

static int unpack(struct rpc *rpc, const struct rpc_replies *replies,
                  struct rpc_session *session)
{
    struct reply_head head;
    struct rpc_slot *slot;

    for (size_t at = 0; at < replies->len; at += sizeof(head) + head.len) {
        memcpy(&head, replies->bytes + at, sizeof(head));
        slot = &session->slot[head.number % RPC_WINDOW];
        if (!slot_reserve(rpc, slot))
            return -ENOMEM;
        slot->number = head.number;
        slot->state = SLOT_KEPT;
        slot->is_free = head.is_free;
        slot->kept_len = head.len;
        memcpy(slot->kept, replies->bytes + at + sizeof(head), head.len);
    }
    return 0;
}

int replies_restore(struct rpc *rpc, struct rpc_session *session)
{
    struct rpc_replies *replies;

    HASH_FIND(hh, rpc->replies, &session->client, sizeof(session->client),
              replies);
    if (replies == NULL) {
        session->forgotten_ns = rpc->forgotten_ns;
        return 0;
    }
    if (unpack(rpc, replies, session) != 0)
        return -ENOMEM;
    session->floor = replies->floor;
    session->claimed = replies->claimed;
    session->is_trusted = replies->is_trusted;
    session->was_known = true;
    drop(rpc, replies);
    return 0;
}

void replies_fini(struct rpc *rpc)
{
    struct rpc_replies *replies = rpc->replies, *next;

    HASH_CLEAR(hh, rpc->replies);
    for (; replies != NULL; replies = next) {
        next = replies->hh.next;
        free(replies);
    }
}
