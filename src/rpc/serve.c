/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The serving side: requests in, replies out.
 *
 * The happy path: a request of a known session takes its slot (rpc_slot_of()),
 * a struct rpc_request and the message for its reply, so that the reply cannot
 * fail for want of one; serve() gets it; rpc_reply() sends it.
 *
 * Possible failure modes are: a repeat of a request under way (dropped: its
 * answer will come) or of one that took effect (its kept reply is sent again);
 * an old repeat (below the client's floor: dropped); no room, or a change that
 * has expired ("busy, later");
 * a primary that may not answer (the caller joins anew, and is sent elsewhere);
 * a message that is not ours (counted, dropped); a version, cluster or target
 * that is not ours (said in the answer to HELLO); another list of targets (said
 * in the answer to JOIN, before which nothing else is served).
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <utlist.h>

int serve_init(struct rpc *rpc)
{
    unsigned i, n = rpc->config.requests_max;

    if (rpc->config.serve == NULL)
        return 0;
    rpc->requests_all = mem_calloc(n, sizeof(*rpc->requests_all));
    rpc->reserved = mem_calloc(n, sizeof(*rpc->reserved));
    if (rpc->requests_all == NULL || rpc->reserved == NULL)
        return -ENOMEM;
    for (i = 0; i < n; i++)
        DL_APPEND(rpc->requests_free, &rpc->requests_all[i]);
    return stages_init(rpc) == 0 ? load_init(rpc) : -ENOMEM;
}

void serve_fini(struct rpc *rpc)
{
    sessions_fini(rpc);
    free(rpc->load);
    free(rpc->slow);
    free(rpc->reserved);
    free(rpc->requests_all);
}

/* The header of a reply, from the header or the request that it answers. */
static struct proto_header reply_header(struct rpc *rpc, unsigned opcode,
                                        uint64_t number, uint64_t address,
                                        int rc, uint64_t now)
{
    struct proto_header header = {0};

    header.opcode = (uint16_t)opcode;
    header.flags = PROTO_FLAG_REPLY;
    header.status = proto_status_of(rc);
    header.request = number;
    header.floor = now;
    header.target = address;
    header.epoch = rpc->config.epoch;
    return header;
}

/* The text of a failure rides as the body. */
static size_t put_text(struct rpc_message *message, const char *text)
{
    size_t len = text == NULL ? 0 : strnlen(text, PROTO_TEXT_MAX - 1);

    memcpy(message_body(message), text == NULL ? "" : text, len);
    return len;
}

void serve_refuse(struct rpc *rpc, const struct proto_header *to, uint64_t peer,
                  int rc, const char *text, bool forget_peer)
{
    struct proto_header header =
        reply_header(rpc, to->opcode, to->request, to->target, rc,
                     clock_now(rpc->config.clock));
    struct rpc_message *message = message_get(rpc, false);

    if (message == NULL) {
        if (forget_peer)
            net_peer_remove(rpc->config.net, peer);
        return;
    }
    header.session = to->session;
    message_seal(message, &header, put_text(message, text));
    message->session = to->session;
    message->forget_peer = forget_peer;
    message_send(message, peer);
}

/* Tell a stranger why it is refused. */
static void refuse(struct rpc *rpc, const struct proto_header *header,
                   const struct proto_req_hello *hello, int why,
                   const char *text)
{
    uint64_t peer;

    if (net_peer_insert(rpc->config.net, hello->name.data, hello->name.len,
                        &peer) == 0)
        serve_refuse(rpc, header, peer, why, text, true);
}

void serve_welcome(struct rpc *rpc, const struct proto_header *to,
                   const struct rpc_session *session,
                   const union proto_rep *rep)
{
    struct proto_header header =
        reply_header(rpc, to->opcode, to->request, session->address, 0,
                     clock_now(rpc->config.clock));
    struct rpc_message *message = message_get(rpc, false);
    size_t len;
    int rc;

    if (message == NULL)
        return;
    rc = proto_rep_encode(to->opcode, rep, message_body(message),
                          message_room(message), &len);
    assert(rc == 0);
    header.session = session->id;
    message_seal(message, &header, len);
    message->session = session->id;
    message_send(message, session->peer);
}

static void serve_hello(struct rpc *rpc, const struct proto_header *to, int rc,
                        const uint8_t *body)
{
    struct rpc_session *session;
    union proto_req req;
    union proto_rep rep = {};
    char text[PROTO_TEXT_MAX] = "";

    if (proto_req_decode(PROTO_OP_hello, body, to->body, &req) != 0) {
        rpc_count(rpc, COUNTER_malformed);
        return;
    }
    if (rc == 0 && (req.hello.cluster != rpc->config.cluster->id ||
                    req.hello.target != rpc->config.target)) {
        rc = -ERR_CLUSTER;
        snprintf(text, sizeof(text),
                 "here is target %u of cluster %" PRIx64
                 ", not target %u of cluster %" PRIx64,
                 rpc->config.target, rpc->config.cluster->id, req.hello.target,
                 req.hello.cluster);
    }
    if (rc == 0 && to->target >> 16 != 0 &&
        to->target >> 16 != rpc->config.copy + 1u) {
        rc = -ERR_CLUSTER;
        snprintf(text, sizeof(text),
                 "here is copy %u of target %u, not copy %u: the cluster files "
                 "differ",
                 rpc->config.copy, rpc->config.target,
                 (unsigned)(to->target >> 16) - 1);
    }
    if (rc == 0)
        rc = session_open(rpc, &req.hello, text, &session);
    if (rc != 0) {
        log_debug("refused a session: %s", err_text(rc));
        refuse(rpc, to, &req.hello, rc, text);
        return;
    }
    session->address = to->target;
    session->hello_number = to->request;
    rep.hello.session = session->id;
    rep.hello.window = RPC_WINDOW;
    rep.hello.target = rpc->config.target;
    serve_welcome(rpc, to, session, &rep);
}

/* A repeat: say again what was said, under the session's present id. */
static void send_kept(struct rpc *rpc, struct rpc_session *session,
                      const struct rpc_slot *slot)
{
    struct rpc_message *message = message_get(rpc, false);
    struct proto_header header;
    int rc;

    if (message == NULL)
        return;
    rc = proto_header_decode(slot->kept, slot->kept_len, &header);
    assert(rc == 0);
    memcpy(message->bytes, slot->kept, slot->kept_len);
    header.session = session->id;
    message_seal(message, &header, header.body);
    message->session = session->id;
    message->is_answer = !slot->is_free;
    message_send(message, session->peer);
}

/* True if the network has duplicated a read that was answered. Its client
 * expects no second transfer, and has checked the bytes of the first. */
static bool is_duplicate(const struct rpc_slot *slot,
                         const struct proto_header *header)
{
    return slot->number == header->request && slot->is_answered &&
           (header->opcode == PROTO_OP_read ||
            header->opcode == PROTO_OP_read_leased ||
            header->opcode == PROTO_OP_lookup_open ||
            header->opcode == PROTO_OP_gather ||
            header->opcode == PROTO_OP_gather_unchecked) &&
           !(header->flags & PROTO_FLAG_RESENT);
}

/* Return how far beyond the floor a request's number may be: order.c. */
static unsigned reach_of(unsigned opcode)
{
    return proto_op_flags(opcode) & PROTO_ONCE ? RPC_WINDOW : RPC_PASS_MAX;
}

/* Is it new? Otherwise it has been dealt with here. */
static bool is_fresh(struct rpc *rpc, struct rpc_session *session,
                     const struct proto_header *header)
{
    unsigned nth = rpc_slot_of(header->opcode, header->request);
    struct rpc_slot *slot = &session->slot[nth];

    if (header->request < session->floor ||
        (nth < RPC_WINDOW && header->request < slot->number)) {
        rpc_count(rpc, COUNTER_repeats);
        return false;
    }
    if (nth < RPC_WINDOW &&
        header->request >= session->floor + reach_of(header->opcode)) {
        rpc_count(rpc, COUNTER_malformed);
        return false;
    }
    if (slot->number == header->request)
        rpc_count(rpc, COUNTER_repeats);
    if (slot->state == SLOT_EMPTY) /* a read, say, is done again */
        return !is_duplicate(slot, header);
    if (slot->number == header->request) {
        if (slot->state == SLOT_KEPT)
            send_kept(rpc, session, slot);
        else
            expiry_renew(rpc, session, header);
        return false;
    }
    if (slot->state == SLOT_KEPT)
        return true;
    /* The slot's request outlived its caller's patience. */
    rpc_count(rpc, COUNTER_busy);
    serve_refuse(rpc, header, session->peer, -ERR_BUSY, NULL, false);
    return false;
}

/* Everything a request needs until its reply is on its way. */
static int admit(struct rpc *rpc, struct rpc_slot *slot, unsigned opcode,
                 struct rpc_request **request_out)
{
    struct rpc_request *request = rpc->requests_free;
    struct rpc_message *message;

    if (rpc->is_draining || request == NULL)
        return -ERR_BUSY;
    if ((proto_op_flags(opcode) & PROTO_ONCE) && !slot_reserve(rpc, slot))
        return -ERR_BUSY;
    message = message_get(rpc, false);
    if (message == NULL)
        return -ERR_BUSY;
    DL_DELETE(rpc->requests_free, request);
    DL_APPEND(rpc->requests_active, request);
    rpc->reserved[request - rpc->requests_all] = message;
    *request_out = request;
    return 0;
}

static void serve_log_level(struct rpc_request *request)
{
    unsigned level = request->body.log_level.level;

    if (request->caller != NULL) {
        rpc_reply(request, -EPERM, NULL, "only an administrator may set it");
        return;
    }
    log_set_level(level < LOG_LEVEL_DEBUG ? level : LOG_LEVEL_DEBUG);
    rpc_reply(request, 0, &(union proto_rep){.log_level = {0}}, NULL);
}

/* @return true when it was taken as a request. */
static bool serve_session(struct rpc *rpc, struct rpc_session *session,
                          const struct proto_header *header,
                          const uint8_t *body, void *buffer)
{
    struct rpc_request *request = NULL;
    struct rpc_slot *slot;
    union proto_req req;
    int rc;

    if (!session->is_joined || header->opcode == PROTO_OP_join)
        return false;
    session_raise_floor(rpc, session, header->floor);
    if (header->opcode == PROTO_OP_goodbye) {
        session_goodbye(rpc, session, header);
        return false;
    }
    if (header->opcode != PROTO_OP_echo)
        rpc_count(rpc, COUNTER_requests);
    if (rpc->is_redirecting && !(proto_op_flags(header->opcode) & PROTO_FREE)) {
        serve_refuse(rpc, header, session->peer, -ERR_SESSION, NULL, false);
        return false;
    }
    if (!is_fresh(rpc, session, header))
        return false;
    slot = &session->slot[rpc_slot_of(header->opcode, header->request)];
    rc = proto_req_decode(header->opcode, body, header->body, &req);
    if (rc != 0)
        rpc_count(rpc, COUNTER_malformed);
    else
        rc = admit(rpc, slot, header->opcode, &request);
    if (rc != 0) {
        if (rc == -ERR_BUSY)
            rpc_count(rpc, COUNTER_busy);
        serve_refuse(rpc, header, session->peer, rc, NULL, false);
        return false;
    }
    slot->state = SLOT_ACTIVE;
    session->active++;
    session_touch(rpc, session);
    rpc->active++;
    request->opcode = request->sent_opcode = header->opcode;
    request->client = session->client;
    request->number = header->request;
    request->floor = session->floor;
    request->body = req;
    request->user = (uint32_t)header->epoch;
    request->job = (uint32_t)(header->epoch >> 32);
    request->features = session->features;
    request->holder = session->holder != 0 ? session->holder : session->client;
    request->caller = session->caller;
    request->npasses = header->flags / PROTO_FLAG_PASS;
    request->passes = body + header->body;
    request->replying = NULL;
    request->is_granted = request->has_broken_transfer = false;
    request->is_write_back = (header->flags & PROTO_FLAG_WRITE_BACK) != 0;
    request->wants_sync = (header->flags & PROTO_FLAG_SYNC) != 0;
    request->is_append = (header->flags & PROTO_FLAG_APPEND) != 0;
    request->judged_ino = 0;
    request->took_ns = 0;
    request->session = session;
    request->session_id = session->id;
    request->rpc = rpc;
    request->buffer = buffer;
    stages_begin(request, slot);
    slot->number = header->request;
    inbound_get(buffer);
    request->expires_ns =
        expiry_decode(header->status, request->progress.since_ns);
    if (request->opcode == PROTO_OP_map)
        map_serve(rpc, request);
    else if (request->opcode == PROTO_OP_release)
        releases_serve(rpc, request);
    else if (request->opcode == PROTO_OP_load_timed)
        load_serve(rpc, request);
    else if (request->opcode == PROTO_OP_echo)
        path_serve_echo(rpc, request);
    else if (request->opcode == PROTO_OP_log_level)
        serve_log_level(request);
    else
        rpc->config.serve(rpc->config.serve_ctx, request);
    return true;
}

void serve_receive(struct rpc *rpc, const struct proto_header *header, int rc,
                   const uint8_t *body, void *buffer)
{
    struct rpc_session *session;

    if (rpc->config.serve == NULL)
        return;
    if (header->opcode == PROTO_OP_hello && (rc == 0 || rc == -ERR_VERSION)) {
        serve_hello(rpc, header, rc, body);
        return;
    }
    /* Without a session there is nobody to answer; the client will say HELLO. */
    session = rc == 0 ? session_find(rpc, header->session) : NULL;
    if (session != NULL && header->opcode == PROTO_OP_join) {
        join_serve(rpc, header, session, body);
        session = session_find(rpc, header->session);
    }
    if (session != NULL && !serve_session(rpc, session, header, body, buffer))
        session_touch(rpc, session);
}

/* Encode into the reserved message, or a large one; busy if there is none. */
static int encode_reply(struct rpc_request *request, int rc,
                        const union proto_rep *rep, const char *text,
                        size_t reserved, struct rpc_message **message_inout,
                        size_t *len_out)
{
    struct rpc_message *large;

    if (rc == 0) {
        if (reserved < message_room(*message_inout))
            rc = proto_rep_encode(
                request->opcode, rep, message_body(*message_inout),
                message_room(*message_inout) - reserved, len_out);
        else
            rc = -EMSGSIZE;
        if (rc == 0)
            return 0;
        large = message_get(request->rpc, true);
        if (large != NULL) {
            rc = proto_rep_encode(request->opcode, rep, message_body(large),
                                  message_room(large) - reserved, len_out);
            assert(rc == 0);
            message_put(*message_inout);
            *message_inout = large;
            return 0;
        }
        rc = -ERR_BUSY;
    }
    *len_out = put_text(*message_inout, text);
    return rc;
}

static void settle_slot(struct rpc_request *request, int rc,
                        const struct rpc_message *message)
{
    struct rpc_slot *slot =
        &request->session->slot[rpc_slot_of(request->opcode, request->number)];

    assert(slot->state == SLOT_ACTIVE && slot->number == request->number);
    slot->state = SLOT_EMPTY;
    slot->is_answered = rc != -ERR_BUSY;
    if ((proto_op_flags(request->opcode) & PROTO_ONCE) == 0 || rc == -ERR_BUSY)
        return;
    assert(message->len <= RPC_KEPT_MAX);
    slot->is_free = !message->is_answer;
    memcpy(slot->kept, message->bytes, message->len);
    slot->kept_len = (uint16_t)message->len;
    request->session->has_changed = true;
    slot->state = SLOT_KEPT;
}

/* May other answers to this client follow in the same turn? */
static bool has_more(const struct rpc *rpc, const struct rpc_session *session)
{
    return rpc->is_bursting && session->active > 0 && !session->is_server;
}

void rpc_reply(struct rpc_request *request, int rc, const union proto_rep *rep,
               const char *text)
{
    struct rpc *rpc = request->rpc;
    struct rpc_session *session = request->session;
    struct rpc_message *message = rpc->reserved[request - rpc->requests_all];
    uint64_t now = clock_now(rpc->config.clock);
    const uint8_t *passes = NULL;
    struct proto_header header;
    unsigned npasses = 0;
    size_t len;

    load_count(request, rc == 0 ? rep : NULL, now);
    stages_end(request, rc, now);
    if (rc == 0 && request->caller != NULL && rpc->config.issue != NULL)
        npasses =
            rpc->config.issue(rpc->config.serve_ctx, request, rep, &passes);
    if (request->replying != NULL)
        request->replying(rpc->config.serve_ctx, request, &rc, &rep);
    /* Its RMA may have been lost with the connection of the earlier id. */
    if (rc == 0 && request->session_id != session->id &&
        (proto_op_flags(request->opcode) & PROTO_ONCE) == 0)
        rc = -ERR_BUSY;
    rc = encode_reply(request, rc, rep, text, npasses * PASS_SIZE, &message,
                      &len);
    if (rc == 0 && npasses > 0) {
        memcpy(message_body(message) + len, passes, npasses * PASS_SIZE);
        len += npasses * PASS_SIZE;
    }
    if (rc != 0)
        rpc_count(rpc, rc == -ERR_BUSY || rc == -EAGAIN ? COUNTER_busy
                                                        : COUNTER_errors);
    header = reply_header(rpc, request->sent_opcode, request->number,
                          session->address, rc, now);
    header.session = session->id;
    if (rc == 0)
        header.flags |= npasses * PROTO_FLAG_PASS;
    else if (request->has_broken_transfer)
        header.flags |= PROTO_FLAG_BROKEN;
    message_seal(message, &header, len);
    message->is_answer = (proto_op_flags(request->opcode) & PROTO_FREE) == 0;
    settle_slot(request, rc, message);
    message->session = session->id;
    inbound_put(rpc, request->buffer);
    session->active--;
    session_touch(rpc, session);
    rpc->active--;
    request->session = NULL;
    DL_DELETE(rpc->requests_active, request);
    DL_PREPEND(rpc->requests_free, request);
    if (session->is_reset)
        message_put(message);
    else
        bundle_send(&session->bundle, message, session->peer,
                    has_more(rpc, session));
}

void rpc_dismiss_callers(struct rpc *rpc)
{
    for (unsigned i = 0; i < rpc->config.requests_max; i++) {
        const struct rpc_request *request = &rpc->requests_all[i];
        const struct rpc_session *session = request->session;
        struct proto_header to = {.opcode = request->sent_opcode,
                                  .request = request->number};

        if (session == NULL || (proto_op_flags(to.opcode) & PROTO_FREE))
            continue;
        to.session = session->id;
        to.target = session->address;
        serve_refuse(rpc, &to, session->peer, -ERR_SESSION, NULL, false);
    }
}

uint64_t rpc_request_peer(const struct rpc_request *request)
{
    return request->session->peer;
}
