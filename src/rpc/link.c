/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The calling side: the calls of a link (link_table.c has the links).
 *
 * The happy path: the first call opens an idle link (link_open.c); calls are
 * sent while their number is below the floor + RPC_WINDOW, the others wait in
 * order; an answer frees its slot and lets the next one go. Calls of
 * PROTO_PROMPT wait for each other alone, and order.c lets calls pass writes.
 *
 * Resends and deadlines are postponed while the server's RMA keeps moving bytes.
 * A repeated read would lengthen the queue that made it late, and no other copy
 * may answer. Over libfabric, only answers show progress.
 *
 * Possible failure modes are: no answer for RPC_RESEND_NS (the link says HELLO
 * again, since a restarted server cannot answer what it does not know, and then
 * sends every call again under its old number); a lost connection (the same,
 * within RPC_LOOK_NS); "busy" (the call alone waits a little); a server that
 * refuses the session (every call of the link fails with its words); a deadline
 * (that call alone fails, and names the server; the connection is closed, so
 * that RMA still on its way cannot reach memory that the caller has got back).
 *
 * A client's deadlines measure a server's silence. A server that keeps moving
 * bytes is slow, not silent, so resends and deadlines wait meanwhile; the window
 * bounds that for a call which is stuck. And a call's time begins anew whenever
 * the oldest call before it is answered, so a long queue fails no call.
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "base/log.h"

#include <assert.h>
#include <stdckdint.h>
#include <stdio.h>
#include <utlist.h>

void rpc_timer_at(struct rpc *rpc, uint64_t when_ns)
{
    if (when_ns < rpc->next_timer_ns)
        rpc->next_timer_ns = when_ns;
}

static struct rpc_call **slot_of(const struct rpc_call *call)
{
    return &call->link->slot[rpc_slot_of(call->opcode, call->number)];
}

/* Take a call off its link; nothing of it is used after. */
static void unlink_call(struct rpc_call *call, bool is_answered)
{
    struct rpc_link *link = call->link;
    struct rpc_call **slot = slot_of(call);

    if (call->ntracked > 0)
        link->rpc->tracker->ended(link->rpc->tracker_ctx, call, is_answered);
    if (*slot == call)
        *slot = NULL;
    order_remove(link, call);
    call->link = NULL;
    link->has_unsent = link->calls != NULL; /* the window may have moved */
}

static void log_call(const struct rpc_call *call, int rc)
{
    const struct rpc_config *config = &call->link->rpc->config;
    struct capstan_activity row = {0};

    if (config->serve != NULL && rc == 0) /* beacons would drown the rest */
        return;
    stages_describe_object(call->opcode, call->req, &row);
    log_debug("to target %u: %s %#llx%s%s: %s after %.3f ms, %u sent, %u busy",
              call->target, row.operation, (unsigned long long)row.ino,
              row.name[0] != '\0' ? "/" : "", log_plain(row.name),
              rc == 0 ? "done" : err_text(rc),
              call->tries > 0
                  ? (double)(clock_now(config->clock) - call->first_ns) / 1e6
                  : 0.0,
              call->tries, call->nbusy);
}

static void end_call(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    if (log_enabled(LOG_LEVEL_DEBUG))
        log_call(call, rc);
    unlink_call(call, call->epoch != 0);
    call->done(call, rc, rep);
}

void rpc_ignore_promises(struct rpc *rpc)
{
    rpc->ignores_promises = true;
}

static struct rpc_call *first_below(const struct rpc_link *link, uint64_t limit)
{
    struct rpc_call *call = link->calls;

    while (call != NULL && call->number >= limit)
        call = call->next;
    return call;
}

void link_fail(struct rpc_link *link, int rc, const char *text)
{
    struct rpc_call *call;
    uint64_t limit;

    order_number_all(link);
    limit = link->next_number;
    while ((call = first_below(link, limit)) != NULL) {
        snprintf(call->text, sizeof(call->text), "%s", text);
        end_call(call, rc, NULL);
    }
}

static struct rpc_call *first_forgotten(const struct rpc_link *link,
                                        uint64_t age_ns)
{
    uint64_t now = clock_now(link->rpc->config.clock);
    struct rpc_call *call;

    DL_FOREACH(link->calls, call)
        if (call->tries > call->nbusy && now - call->first_ns >= age_ns &&
            call->is_once)
            break;
    return call;
}

void link_fail_forgotten(struct rpc_link *link, uint64_t age_ns)
{
    struct rpc_call *call;

    while ((call = first_forgotten(link, age_ns)) != NULL) {
        snprintf(call->text, sizeof(call->text),
                 "server %s no longer knows whether it has done this request, "
                 "so it is not repeated",
                 link->target->server->name);
        end_call(call, -ETIMEDOUT, NULL);
    }
}

void link_send_again(struct rpc_link *link)
{
    struct rpc_call *call;

    DL_FOREACH(link->calls, call)
    {
        call->is_sent = false;
        call->resend_ns = 0;
    }
    link->has_unsent = true;
}

void link_lost(struct rpc_link *link)
{
    if (link->state == LINK_IDLE || link->state == LINK_QUEUED || link->state >= LINK_BACKOFF)
        return;
    link_send_again(link);
    link->state = LINK_BACKOFF;
    link->hello_first = link->hello_number + 1;
    link->retry_ns = rpc_later(link->rpc, link->retry_step_ns / 2);
}

/* Doubled each time that there was no answer at all. */
static uint64_t resend_wait(const struct rpc_call *call)
{
    unsigned silent = call->tries > call->nbusy ? call->tries - call->nbusy : 0;

    return RPC_RESEND_NS << (silent < 3 ? silent : 3);
}

/* Offered bytes follow their request at once, so that one goes alone. A client
 * offers only a lone write: further ones hide the round trip anyway, and would
 * queue where the server cannot order them. */
static void post(struct rpc_link *link, const struct rpc_call *call,
                 struct rpc_message *message, bool has_more)
{
    struct rpc *rpc = link->rpc;

    if (call->offer.len > 0 && call->tries == 1 && link->nwrites <= 1 &&
        call->offer.len * rpc->nwrites <= RPC_OFFER_MAX) {
        bundle_flush(&link->bundle);
        net_offer(rpc->config.net, link->peer, call->offer.key,
                  call->offer.addr, call->offer.len);
        message_send(message, link->peer);
        return;
    }
    bundle_send(&link->bundle, message, link->peer,
                has_more && rpc->config.serve == NULL);
}

/* A request's header has its user and job in place of an epoch. */
static uint64_t caller_of(const struct rpc_call *call)
{
    return (uint64_t)call->job << 32 | call->user;
}

/* @return 0, -EAGAIN (no message free: later), or why it can never be sent. */
static int send_call(struct rpc_link *link, struct rpc_call *call,
                     bool has_more)
{
    struct rpc *rpc = link->rpc;
    struct proto_header header = {0};
    const union proto_req *req;
    union proto_req room;
    struct rpc_message *message;
    uint8_t passes[NEEDS_MAX * PASS_SIZE];
    unsigned npasses = 0;
    bool is_large = false;
    uint64_t now;
    size_t len;
    int rc = path_request(call, &room, &req);

    if (rc != 0)
        return rc;
    if (rpc->config.show != NULL)
        npasses = rpc->config.show(rpc->config.passes_ctx, call->opcode,
                                   call->req, passes);
    do {
        message = message_get(rpc, is_large);
        if (message == NULL)
            return -EAGAIN;
        rc =
            proto_req_encode(call->opcode, req, message_body(message),
                             message_room(message) - npasses * PASS_SIZE, &len);
        if (rc != 0)
            message_put(message);
    } while (rc == -EMSGSIZE && !is_large && (is_large = true));
    if (rc != 0)
        return rc;
    if (npasses > 0)
        memcpy(message_body(message) + len, passes, npasses * PASS_SIZE);
    len += npasses * PASS_SIZE;
    header.opcode = call->opcode;
    header.flags = npasses * PROTO_FLAG_PASS;
    call->is_resent |= call->tries > call->nbusy;
    if (call->is_resent)
        header.flags |= PROTO_FLAG_RESENT;
    if (call->is_write_back)
        header.flags |= PROTO_FLAG_WRITE_BACK;
    if (call->is_synced)
        header.flags |= PROTO_FLAG_SYNC;
    if (call->is_append)
        header.flags |= PROTO_FLAG_APPEND;
    now = rpc_later(rpc, RPC_LOOK_NS) - RPC_LOOK_NS;
    header.status = expiry_stamp(call, now);
    header.epoch = caller_of(call);
    header.request = call->number;
    header.session = link->session;
    header.floor = link_floor(link);
    header.target = link->address;
    message_seal(message, &header, len);
    message->link = link;
    rpc->sent += call->tries == 0;
    rpc->resent += call->tries != 0;
    if (call->tries == 0)
        call->first_ns = now;
    call->resend_ns = now + resend_wait(call);
    call->tries++;
    call->is_sent = true;
    *slot_of(call) = call;
    post(link, call, message, has_more);
    return 0;
}

/* What a server asks of other targets follows from changes that another copy of
 * its own target may have in its place by now: it is held like an answer. Its
 * copies themselves are asked by place. */
static bool may_leave(const struct rpc_link *link, const struct rpc_call *call)
{
    return call->place != 0 || rpc_may_answer(link->rpc);
}

/* Is there a slot? */
static bool may_go(const struct rpc_call *call, uint64_t limit)
{
    const struct rpc_call *other = *slot_of(call);

    return call->is_prompt ? other == NULL || other == call
                           : call->number < limit;
}

static uint64_t window_end(const struct rpc_link *link)
{
    return link_floor(link) + RPC_WINDOW;
}

/* The server's part ends in its socket's buffer. A PING under the call's number
 * tells it that we still wait, so that its status can say "slow". */
static void remind(struct rpc_link *link, const struct rpc_call *call)
{
    static const union proto_req ping;
    struct proto_header header = {.opcode = PROTO_OP_ping,
                                  .epoch = caller_of(call),
                                  .request = call->number,
                                  .session = link->session,
                                  .floor = link_floor(link),
                                  .target = link->address};
    struct rpc_message *message;
    size_t len;
    int rc;

    if (link->state != LINK_READY || !call->is_sent ||
        (call->is_once && !call->is_probed))
        return;
    message = message_get(link->rpc, false);
    if (message == NULL)
        return;
    rc = proto_req_encode(PROTO_OP_ping, &ping, message_body(message),
                          message_room(message), &len);
    assert(rc == 0);
    message_seal(message, &header, len);
    message->link = link;
    message_send(message, link->peer);
}

static bool is_lost_too_often(const struct rpc_call *call)
{
    return call->losses_max > 0 &&
           call->tries >= call->nbusy + call->losses_max;
}

/* A server answers this PING only if it does not work on the call. So no call
 * is given up because its server is slow. */
static void probe(struct rpc_link *link, struct rpc_call *call)
{
    call->is_sent = call->is_probed = true;
    *slot_of(call) = call;
    call->resend_ns = rpc_later(link->rpc, resend_wait(call));
    remind(link, call);
}

/* Send what may go: unsent, within the window, not told to wait. */
static int pump(struct rpc_link *link)
{
    uint64_t now = clock_now(link->rpc->config.clock);
    uint64_t limit = window_end(link), reach = order_reach(link), slots = 0;
    unsigned left = 2 * RPC_WINDOW; /* calls to look at */
    struct rpc_call *call, *next;
    int moved = 0;
    int rc;

    link->has_unsent = false;
    for (call = link->calls;
         call != NULL && (call->is_prompt || (call->number < reach && left-- > 0));
         call = next) {
        bool may_pass = reach > limit && order_may_pass(call, &slots);

        next = call->next;
        if (call->is_sent || !(may_pass || may_go(call, limit)))
            continue;
        if (call->resend_ns > now) {
            rpc_timer_at(link->rpc, call->resend_ns);
            continue;
        }
        if (!may_leave(link, call)) {
            link->has_unsent = true;
            break;
        }
        if (call->is_withdrawn || is_lost_too_often(call)) {
            probe(link, call);
            moved++;
            if (link->state == LINK_READY)
                continue;
            break;
        }
        rc = send_call(link, call, true);
        moved += rc != -EAGAIN;
        if (rc != 0 || link->state != LINK_READY) {
            link->has_unsent = true;
            if (rc != 0 && rc != -EAGAIN)
                end_call(call, rc, NULL);
            break;
        }
    }
    if (moved > 0)
        bundle_flush(&link->bundle);
    return moved;
}

/* Silence, a session that is never made and "busy" have different causes. */
static void say_late(const struct rpc_link *link, struct rpc_call *call)
{
    const struct cluster_target *target = link->target;

    char said[100]; /* while it was busy, or could not be reached */

    if (link->unreached != 0)
        link_say_unreached(link, said, sizeof(said));
    else if (link->state == LINK_QUEUED)
        snprintf(said, sizeof(said),
                 "calls to other targets hold all descriptors (ulimit -n)");
    else
        snprintf(said, sizeof(said), "%.99s", call->text);
    snprintf(call->text, sizeof(call->text),
             "target %u of server %s (%s:%s) did not answer in time (sent %u "
             "times, busy %u times, %s)%s%s",
             target->id, target->server->name, link_node(link),
             target->service, call->tries, call->nbusy,
             link->state == LINK_READY ? "connected" : "not connected",
             said[0] != '\0' ? ": " : "", said);
}

static void expire(struct rpc_link *link, struct rpc_call *call)
{
    say_late(link, call);
    if (call->tries > 0) {
        if (link->state == LINK_HELLO)
            path_note_silence(link);
        link_lost(link);
        link_drop_peer(link);
    }
    end_call(call, -ETIMEDOUT, NULL);
}

static void withdraw(struct rpc_link *link, struct rpc_call *call)
{
    call->is_withdrawn = true;
    call->expires_ns = 0;
    if (call->tries > 0) {
        link_lost(link);
        link_drop_peer(link);
    }
}

/* What was sent may never be answered: a server that has ended forgets it. */
static bool is_broken(const struct rpc_link *link)
{
    return link->state == LINK_READY &&
           net_breaks(link->rpc->config.net, link->peer) != link->breaks;
}

/* @return NULL: none is under way. */
static const struct rpc_call *oldest_call(const struct rpc_link *link)
{
    const struct rpc_call *call = link->calls;

    while (call != NULL && call->is_prompt)
        call = call->next;
    return call != NULL && call->tries > 0 ? call : NULL;
}

/* Answers, also to HELLO, stand behind the bytes that are coming. A congested link
 * has pauses: the longer it has taken so far, the longer they may be. A server's
 * deadlines never move, for its leases depend on them. */
static void postpone_while_flowing(struct rpc_link *link, uint64_t now)
{
    struct rpc *rpc = link->rpc;
    const struct rpc_call *oldest = oldest_call(link);
    uint64_t age_ns = oldest != NULL ? now - oldest->first_ns : 0;
    uint64_t placed, gap_ns = now - link->placed_ns;
    uint64_t patience_ns = age_ns < RPC_RESEND_MAX_NS ? age_ns : RPC_RESEND_MAX_NS;
    uint64_t credit_ns = gap_ns < patience_ns ? gap_ns : patience_ns;
    uint64_t quiet_ns = now + RPC_RESEND_NS + patience_ns;
    struct rpc_call *call;

    if (rpc->config.serve != NULL || link->peer == NET_PEER_NONE)
        return;
    placed = net_placed(rpc->config.net, link->peer);
    if (placed == link->placed)
        return;
    link->placed = placed;
    link->placed_ns = now;
    /* A write that is refused again and again moves its bytes each time. */
    if (oldest == NULL || age_ns < RPC_RESEND_NS / 2 ||
        (oldest->opcode == PROTO_OP_write && oldest->nbusy > 0)) {
        link->nslow_looks = 0;
        return;
    }
    rpc->postponed_ns = now;
    if (link->state == LINK_HELLO || link->state == LINK_JOIN)
        link->retry_ns = quiet_ns;
    DL_FOREACH(link->calls, call)
    {
        if (call->deadline_ns <= UINT64_MAX - credit_ns)
            call->deadline_ns += credit_ns;
        if (call->is_sent && call->resend_ns < quiet_ns)
            call->resend_ns = quiet_ns;
    }
    if (++link->nslow_looks % RPC_REMIND_LOOKS == 0)
        remind(link, oldest);
}

/* Take the time that a call has queued behind others out of its deadline. */
static void postpone_queued(const struct rpc_link *link, struct rpc_call *call)
{
    uint64_t deadline_ns;

    if (link->advanced_ns == 0 || call->is_prompt ||
        ckd_add(&deadline_ns, link->advanced_ns, call->patience_ns) ||
        deadline_ns <= call->deadline_ns)
        return;
    call->deadline_ns = deadline_ns;
    link->rpc->postponed_ns = clock_now(link->rpc->config.clock);
}

/* True if a client's calls to a connected server wait only for a message. */
static bool lacks_messages(const struct rpc_link *link)
{
    return link->rpc->config.serve == NULL && link->state == LINK_READY &&
           link->calls != NULL && link->calls->tries == 0;
}

/* Deadlines and resends; says when to look again. */
static int link_timers(struct rpc_link *link, uint64_t now)
{
    struct rpc *rpc = link->rpc;
    struct rpc_call *call, *next;
    bool is_silent = false;
    int moved = 0;

    postpone_while_flowing(link, now);
    if (lacks_messages(link))
        link->advanced_ns = now;
    for (call = link->calls; call != NULL; call = next) {
        next = call->next;
        postpone_queued(link, call);
        if (call->deadline_ns <= now) {
            expire(link, call);
            moved++;
            next = link->calls; /* done() may have changed the list */
            continue;
        }
        rpc_timer_at(rpc, call->deadline_ns);
        if (!call->is_withdrawn && expiry_must_withdraw(call, now))
            withdraw(link, call);
        if (call->is_sent && call->resend_ns > now &&
            expiry_is_near(call, now)) {
            call->is_sent = false;
            call->resend_ns = 0;
        }
        if (call->is_sent && call->resend_ns <= now) {
            is_silent = true;
            call->is_sent = false;
        } else if (call->resend_ns > now) {
            rpc_timer_at(rpc, call->resend_ns);
        } else if (!call->is_sent) {
            link->has_unsent = true;
        }
    }
    if (link->calls == NULL)
        return moved;
    rpc_timer_at(rpc, now + RPC_LOOK_NS);
    if (is_broken(link)) {
        link_lost(link);
        moved++;
    } else if (is_silent && link->state == LINK_READY) {
        link->state = LINK_HELLO;
        link->retry_ns = rpc_later(rpc, RPC_HELLO_NS);
        link->retry_step_ns = RPC_HELLO_NS;
        link->has_unsent = true;
        link_hello(link);
        moved++;
    }
    return moved;
}

static int poll_link(struct rpc_link *link, uint64_t now, bool check_timers)
{
    int moved = 0;

    if (check_timers)
        moved += link_timers(link, now);
    if (link->calls == NULL)
        return moved;
    /* After giving up, calls fail at once, but only while the cause is recent:
     * the server may have started since. */
    if (link->state == LINK_IDLE && now >= link->tried_ns + RPC_FIRST_NS)
        link->unreached = 0;
    if (link->unreached != 0 && link_give_up(link, now))
        return moved + 1;
    switch (link->state) {
    case LINK_IDLE:
        link->retry_step_ns = 0;
        link->begun_ns = now;
        link->unreached = 0;
        link_connect(link);
        moved++;
        break;
    case LINK_QUEUED:
        moved += link_dequeue(link);
        break;
    case LINK_GONE:
        moved += slice_link_refuse(link);
        break;
    case LINK_HELLO:
    case LINK_JOIN:
    case LINK_BACKOFF:
        if (link->retry_ns <= now) {
            link_connect(link);
            moved++;
        } else {
            rpc_timer_at(link->rpc, link->retry_ns);
        }
        break;
    case LINK_READY:
        if (link->has_unsent)
            moved += pump(link);
        break;
    }
    return moved;
}

/* A caller that polls seldom must not take an unread answer for silence. */
static int take_arrived(struct rpc *rpc)
{
    int moved = 0, n = 1;

    for (unsigned i = 0; i < RPC_DRAIN_POLLS && n > 0 && rpc->busy != NULL; i++)
        moved += n = net_poll(rpc->config.net);
    return moved;
}

int links_poll(struct rpc *rpc)
{
    uint64_t now = clock_now(rpc->config.clock);
    bool check_timers = now >= rpc->next_timer_ns;
    struct rpc_link *link, *next;
    bool has_queue = false;
    int moved = 0;

    if (rpc->attended_ns != 0 && now - rpc->attended_ns > RPC_STOPPED_NS)
        return 1;
    if (check_timers) {
        moved = take_arrived(rpc);
        rpc->next_timer_ns = UINT64_MAX;
    }
    if (rpc->busy != NULL)
        links_retire(rpc);
    DL_FOREACH_SAFE(rpc->busy, link, next)
    {
        moved += poll_link(link, now, check_timers);
        has_queue |= link->state == LINK_QUEUED;
    }
    rpc->has_queue = has_queue;
    return moved;
}

static void take_text(struct rpc_call *call, const uint8_t *body, uint32_t len)
{
    if (len >= sizeof(call->text))
        len = sizeof(call->text) - 1;
    memcpy(call->text, body, len);
    call->text[len] = '\0';
}

/* A step that locks a name is "busy" while mounts confirm a recall, which takes
 * one round trip. */
static bool is_locking_step(unsigned opcode)
{
    return opcode == PROTO_OP_freeze || opcode == PROTO_OP_entry_lock ||
           opcode == PROTO_OP_entry_lock_for;
}

/* "Busy, later": the call waits alone, longer each time. */
static void put_off(struct rpc_link *link, struct rpc_call *call)
{
    uint64_t wait_ns = RPC_BUSY_NS << (call->tries < 6 ? call->tries : 6);

    if (wait_ns > RPC_BUSY_MAX_NS)
        wait_ns = RPC_BUSY_MAX_NS;
    if (is_locking_step(call->opcode) && call->nbusy < 4)
        wait_ns = NS_PER_MS << call->nbusy;
    else if (is_locking_step(call->opcode) && call->nbusy < 9)
        wait_ns = RPC_BUSY_NS << (call->nbusy - 3); /* then as others begin */
    call->nbusy++;
    call->is_sent = false;
    link->has_unsent = true;
    call->resend_ns = rpc_later(link->rpc, wait_ns);
}

static void call_answered(struct rpc_link *link,
                          const struct proto_header *header,
                          const uint8_t *body)
{
    struct rpc_call *call =
        link->slot[rpc_slot_of(header->opcode, header->request)];
    int rc = proto_status_code(header->status);
    union proto_rep rep;

    if (call == NULL || call->number != header->request ||
        header->session != link->session ||
        header->session != link->joined_session)
        return; /* the answer of an answered call, or not our server's */
    if (call->opcode != header->opcode) {
        if (call->is_probed && header->opcode == PROTO_OP_ping && rc == 0)
            end_call(call, call->is_withdrawn ? -EIO : -ECONNRESET, NULL);
        return;
    }
    link->nsilent = 0;
    expiry_note_answer(call, header->floor);
    if (rc == -ERR_BUSY) {
        take_text(call, body, header->body);
        if (strcmp(call->text, PROTO_ROOM_TEXT) == 0) {
            link->advanced_ns = clock_now(link->rpc->config.clock);
            if (link->rpc->ignores_promises) {
                end_call(call, -ENOSPC, NULL);
                return;
            }
        }
        put_off(link, call);
        if (call->losses_max > 0 && (header->flags & PROTO_FLAG_BROKEN))
            call->nbusy--; /* this try counts as lost */
        return;
    }
    if (rc == -ERR_SESSION) {
        link_lost(link);
        return;
    }
    if (call->next != NULL && call == oldest_call(link) &&
        link->rpc->config.serve == NULL)
        link->advanced_ns = clock_now(link->rpc->config.clock);
    call->epoch = header->epoch;
    call->text[0] = '\0';
    if (rc != 0)
        take_text(call, body, header->body);
    else
        rc = proto_rep_decode(call->opcode, body, header->body, &rep);
    if (rc == 0 && header->flags >= PROTO_FLAG_PASS &&
        link->rpc->config.keep != NULL)
        link->rpc->config.keep(link->rpc->config.passes_ctx,
                               body + header->body,
                               header->flags / PROTO_FLAG_PASS);
    end_call(call, rc, rc == 0 ? &rep : NULL);
}

void link_receive(struct rpc *rpc, const struct proto_header *header, int rc,
                  const uint8_t *body)
{
    struct rpc_link *link = link_find(rpc, header->target);

    if (link == NULL)
        return;
    if (header->opcode == PROTO_OP_hello)
        link_hello_answered(link, header, rc, body);
    else if (header->opcode == PROTO_OP_join)
        link_join_answered(link, header, rc, body);
    else if (rc == 0 && header->opcode == PROTO_OP_goodbye)
        link_dismissed(link, header->session);
    else if (rc == 0 && header->opcode == PROTO_OP_recall && rpc->tracker != NULL)
        rpc->tracker->recalled(rpc->tracker_ctx, (uint16_t)header->target);
    else if (rc == 0)
        call_answered(link, header, body);
}

void rpc_call_start(struct rpc *rpc, struct rpc_call *call)
{
    struct rpc_link *link =
        link_find(rpc, call->target | (uint64_t)call->place << 16);
    uint64_t now = clock_now(rpc->config.clock);
    unsigned flags = proto_op_flags(call->opcode);

    if (link == NULL) {
        assert(call->place == 0);
        link = slice_link_open(rpc, call->target);
    }
    if (link->list != &rpc->busy)
        link_enlist(link, &rpc->busy);
    call->link = link;
    call->patience_ns = call->deadline_ns > now ? call->deadline_ns - now : 0;
    call->resend_ns = call->expires_ns = 0;
    call->tries = 0;
    call->nbusy = 0;
    call->is_sent = call->is_probed = call->is_resent = false;
    call->epoch = 0;
    call->text[0] = '\0';
    call->is_prompt = (flags & PROTO_PROMPT) != 0;
    call->is_once = (flags & PROTO_ONCE) != 0;
    call->is_withdrawn = expiry_must_withdraw(call, now);
    call->ntracked = 0;
    if (rpc->tracker != NULL)
        rpc->tracker->started(rpc->tracker_ctx, call);
    order_add(link, call);
    link->has_unsent = true;
    rpc_timer_at(rpc, link->state == LINK_IDLE || link->state == LINK_GONE
                          ? now
                          : call->deadline_ns);
    if (link->state == LINK_READY && rpc->unsent == NULL &&
        !call->is_withdrawn && may_leave(link, call) &&
        may_go(call, window_end(link)))
        send_call(link, call, rpc->is_bursting || call->has_more);
}

void rpc_call_cancel(struct rpc *rpc, struct rpc_call *call)
{
    if (call->link != NULL)
        unlink_call(call, false);
}

void rpc_calls_extend(struct rpc *rpc, uint64_t ns)
{
    struct rpc_link *link;
    struct rpc_call *call;

    DL_FOREACH(rpc->busy, link)
    DL_FOREACH(link->calls, call)
    {
        postpone_queued(link, call);
        if (call->deadline_ns <= UINT64_MAX - ns)
            call->deadline_ns += ns;
    }
}

void rpc_calls_attend(struct rpc *rpc, uint64_t now)
{
    rpc->attended_ns = now;
}

uint64_t rpc_postponed_ns(const struct rpc *rpc)
{
    return rpc->postponed_ns;
}

void rpc_call_counts(const struct rpc *rpc, uint64_t *sent_out,
                     uint64_t *resent_out)
{
    *sent_out = rpc->sent;
    *resent_out = rpc->resent;
}
