/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opens a link to a target.
 *
 * The happy path: HELLO names our endpoint and is answered with a session; JOIN
 * says which targets our cluster file lists, and the server has the same: the
 * link is ready.
 *
 * Possible failure modes are: no answer (HELLO again, each time later; after
 * RPC_HELLO_TRIES over a new connection); no such host, nothing that listens,
 * or a silent host (the same, but a program that has just started is told soon:
 * it hardly meets a server that restarts); another protocol version, a release
 * before the floor, another cluster, another list of targets, or a caller that the server does not let in
 * (every call of the link fails with a text that names both); a server that does
 * not prove itself (the same, after other copies have been tried for a while).
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "base/fd.h"
#include "base/format.h"
#include "base/log.h"
#include "base/release.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#define QUICK_MOVES 14u  /* between copies; they take about 7 s */
#define QUICK_ROUNDS 28u /* of copies that answer, but do not serve; as long */
#define IS_TOO_OLD                                                             \
    "runs a Capstan older than " RELEASE_FLOOR_TEXT ": upgrade the servers "   \
    "to " RELEASE_FLOOR_TEXT " first, or stop them all and upgrade them"

void link_drop_peer(struct rpc_link *link)
{
    struct rpc *rpc = link->rpc;

    if (link->peer != NET_PEER_NONE) {
        bundle_drop(&link->bundle);
        message_withdraw(rpc, link, 0);
        net_peer_remove(rpc->config.net, link->peer);
        rpc->nconnected--;
    }
    if (link->list == &rpc->idle)
        link_enlist(link, NULL);
    link->peer = NET_PEER_NONE;
    link->card[0] = '\0';
    link->connection++;
    link->has_challenged = false;
}

/*
 * Double the retry interval, from RPC_HELLO_NS up to RPC_HELLO_MAX_NS. While a
 * takeover is likely, a silent copy gets half of that at most.
 */
static void step_retry(struct rpc_link *link)
{
    uint64_t most_ns = link->nmoves > 0 && link->nmoves < QUICK_MOVES
                           ? RPC_HELLO_MAX_NS / 2
                           : RPC_HELLO_MAX_NS;

    link->retry_step_ns *= 2;
    if (link->retry_step_ns < RPC_HELLO_NS)
        link->retry_step_ns = RPC_HELLO_NS;
    if (link->retry_step_ns > most_ns)
        link->retry_step_ns = most_ns;
}

/* Send HELLO or JOIN. Both are numbered by hello_number, apart from calls. */
static void send_opening(struct rpc_link *link, struct rpc_message *message,
                         uint16_t opcode, uint64_t session,
                         const union proto_req *req)
{
    struct proto_header header = {
        .opcode = opcode,
        .request = ++link->hello_number,
        .session = session,
        .floor = link_floor(link),
        .target = link->address,
    };
    size_t len;
    int rc = proto_req_encode(opcode, req, message_body(message),
                              message_room(message), &len);

    assert(rc == 0);
    message_seal(message, &header, len);
    message->link = link;
    message_send(message, link->peer);
}

bool link_hello(struct rpc_link *link)
{
    struct rpc *rpc = link->rpc;
    struct rpc_message *message = message_get(rpc, false);
    union proto_req req = {.hello = {
                               .name = {link->name, (uint32_t)link->name_len},
                               .client = link->client,
                               .cluster = rpc->config.cluster->id,
                               .floor = link_floor(link),
                               .target = link->target->id,
                           }};

    if (message == NULL)
        return false;
    link->breaks = net_breaks(rpc->config.net, link->peer);
    send_opening(link, message, PROTO_OP_hello, link->client, &req);
    return true;
}

/* Set the error text that the link's calls report if they time out. */
static void note_cause(struct rpc_link *link, const char *text, size_t len)
{
    struct rpc_call *call;

    DL_FOREACH (link->calls, call)
        snprintf(call->text, sizeof(call->text), "%.*s", (int)len, text);
}

/* The time at which this process first joined a server; 0 if it has not. */
static uint64_t worked_since_ns;

void link_say_unreached(const struct rpc_link *link, char *text, size_t size)
{
    const char *node = link_node(link);
    const char *service = link->target->service;

    switch (link->unreached) {
    case -ENXIO:
        snprintf(text, size, "no such host: %s", node);
        break;
    case -EAGAIN:
        snprintf(text, size, "host %s cannot be looked up now", node);
        break;
    case -ECONNREFUSED:
        snprintf(text, size, "nothing listens on %s:%s%s", node, service,
                 link->rpc->config.cluster->deployment.cluster != 0
                     ? "; `capstan up` starts the servers"
                     : "");
        break;
    case -EMFILE:
        snprintf(text, size, "no descriptor is free of %u (ulimit -n)",
                 fd_limit());
        break;
    case -EADDRNOTAVAIL:
        snprintf(text, size, "this host has no free port, or no address for %s",
                 node);
        break;
    default:
        snprintf(text, size, "host %s does not answer (port %s)", node,
                 service);
    }
}

/*
 * Restart the retry timer once a message has left, because connecting or
 * waiting for a CPU may have taken long.
 */
void link_sent(struct rpc_link *link, uint64_t connection)
{
    link->unreached = 0;
    if ((link->state == LINK_HELLO || link->state == LINK_JOIN) &&
        link->connection == connection)
        link->retry_ns = rpc_later(link->rpc, link->retry_step_ns);
}

void link_unreached(struct rpc_link *link, int rc)
{
    if (rc == -ERR_LINK || rc == -ENOMEM)
        return;        /* it says little */
    if (rc == -EMFILE) /* the program has taken more than its half */
        for (unsigned n = link->rpc->nconnected / 2; n > 0; n--)
            links_close_oldest(link->rpc);
    link->unreached = rc;
    rpc_later(link->rpc, 0);
}

/*
 * Fail the calls to an unreachable server after a short wait. Only programs
 * that have just started give up: servers, and programs that have worked for a
 * while, wait for a possible restart. @return true if the calls have failed.
 */
bool link_give_up(struct rpc_link *link, uint64_t now)
{
    uint64_t since = __atomic_load_n(&worked_since_ns, __ATOMIC_RELAXED);
    uint64_t until_ns =
        link->begun_ns +
        (link->first != NULL ? RPC_FIRST_COPY_NS : RPC_FIRST_NS);
    char text[PROTO_TEXT_MAX];

    if (link->has_joined || link->rpc->config.serve != NULL ||
        link->has_untried_card || (since != 0 && now - since > RPC_NEW_NS))
        return false;
    if ((link->unreached != -ENXIO || link->first != NULL) && now < until_ns) {
        rpc_timer_at(link->rpc, until_ns);
        return false;
    }
    if (now < link->begun_ns + RPC_FIRST_COPY_NS && map_has_hope(link->rpc)) {
        rpc_later(link->rpc, RPC_LOOK_NS);
        return false;
    }
    link_say_unreached(link, text, sizeof(text));
    link->state = LINK_IDLE;
    link_fail(link, link->unreached, text);
    return true;
}

/*
 * Handle a failure of authentication. A link that has joined before keeps
 * trying, since the failure may be transient; otherwise its calls fail.
 */
static void cannot_join(struct rpc_link *link, int rc, const char *text)
{
    if (link->has_joined) {
        note_cause(link, text, strlen(text));
        return;
    }
    link->state = LINK_IDLE;
    link_fail(link, rc, text);
}

/*
 * Send JOIN. If no message buffer is free, HELLO and then JOIN are repeated at
 * retry_ns.
 */
static void join(struct rpc_link *link)
{
    const struct members *members = &link->rpc->config.cluster->members;
    uint8_t room[PROTO_JOIN_MORE_MAX];
    char text[AUTH_TEXT_MAX] = "";
    struct rpc_message *message;
    union proto_req req = {.join = {
                               .cluster = members->cluster,
                               .generation = members->generation,
                               .targets = {members->targets, members->len},
                           }};
    int rc;

    link->state = LINK_JOIN;
    link->retry_ns = rpc_later(link->rpc, link->retry_step_ns);
    rc = join_prove(link, room, &req.join.more, text);
    if (rc != 0) {
        cannot_join(link, rc, text);
        return;
    }
    message = message_get(link->rpc, members->len + req.join.more.len >
                                         RPC_SMALL_SIZE / 2);
    if (message != NULL)
        send_opening(link, message, PROTO_OP_join, link->session, &req);
}

/* Point the link at the target's next copy, if any: it may serve by now. */
static void turn_to_next(struct rpc_link *link)
{
    if (link->first == NULL)
        return;
    link->nmoves++;
    link->target =
        link->target->next != NULL ? link->target->next : link->first;
}

/*
 * Move the link to the next copy. Copies are tried in quick succession, with a
 * longer pause after each round. It grows once a takeover is overdue: the
 * connections of all clients could starve the etcd that the copies wait for.
 */
void link_move(struct rpc_link *link)
{
    uint64_t pause_ns = link->nmoves < QUICK_ROUNDS * COPIES_MAX
                            ? RPC_HELLO_NS
                            : RPC_HELLO_MAX_NS;

    link->was_referred = true;
    turn_to_next(link);
    link_drop_peer(link);
    link->state = LINK_BACKOFF;
    link->hello_tries = 0;
    link->hello_first = link->hello_number + 1;
    link->retry_ns = rpc_later(
        link->rpc, link->nmoves % COPIES_MAX != 0 ? RPC_BUSY_NS : pause_ns);
}

void link_turn(struct rpc_link *link, const struct cluster_target *copy)
{
    const struct cluster_target *before = link->target;

    link->target = copy;
    if (strcmp(before->server->node, copy->server->node) == 0 &&
        strcmp(before->service, copy->service) == 0 &&
        before->copy == copy->copy)
        return;
    link_lost(link);
    link_drop_peer(link);
    link->is_resting = false;
    link->hello_tries = 0;
    link->nmoves = 0;
    link->unreached = 0;
    link->begun_ns = clock_now(link->rpc->config.clock);
    if (link->state == LINK_BACKOFF)
        link->retry_ns = rpc_later(link->rpc, 0);
}

/*
 * Record the time of an attempt to connect. The first in RPC_UNREACHED_NS also
 * restarts failing_ns.
 */
static void note_try(struct rpc_link *link)
{
    uint64_t now = clock_now(link->rpc->config.clock);

    if (link->failing_ns == 0 || now >= link->tried_ns + RPC_UNREACHED_NS)
        link->failing_ns = now;
    link->tried_ns = now;
}

/*
 * A session is bound to the name in its HELLO, and our proof covers the present
 * one. So answers to an earlier name, which shared memory still delivers, are void.
 */
static int update_name(struct rpc_link *link)
{
    uint8_t name[sizeof(link->name)];
    size_t len = sizeof(name);
    int rc = net_name(link->rpc->config.net, name, &len);

    if (rc != 0)
        return rc;
    if (len != link->name_len || memcmp(name, link->name, len) != 0)
        link->hello_first = link->hello_number + 1;
    memcpy(link->name, name, len);
    link->name_len = len;
    return 0;
}

static int resolve(struct rpc_link *link)
{
    struct net *net = link->rpc->config.net;
    int rc = net_peer_resolve(net, link_node(link), link->target->service,
                              &link->peer);

    link->rpc->nconnected += rc == 0;
    link->placed = rc == 0 ? net_placed(net, link->peer) : 0;
    link->first_breaks = rc == 0 ? net_breaks(net, link->peer) : 0;
    return rc != 0 ? rc : update_name(link);
}

static void dial(struct rpc_link *link)
{
    const struct cluster_target *target = link->target;
    int rc = 0;

    note_try(link);
    link->hello_tries++;
    step_retry(link);
    link->state = LINK_HELLO;
    link->retry_ns = rpc_later(link->rpc, link->retry_step_ns);
    if (link->peer == NET_PEER_NONE) {
        path_choose(link);
        rc = resolve(link);
    }
    if (rc != 0 || !link_hello(link))
        log_debug("target %u: no HELLO now: %s", target->id, err_text(rc));
    if (rc == 0)
        return;
    link->hello_first =
        link->hello_number + 1; /* no peer is left to go on with */
    link_unreached(link, rc);
}

bool link_dequeue(struct rpc_link *link)
{
    if (!link_find_room(link))
        return false;
    if (link->unreached == 0)
        link->begun_ns = clock_now(link->rpc->config.clock);
    dial(link);
    return true;
}

/*
 * Start or retry the connection. A peer that failed is resolved again. One that
 * is only slow keeps its connection, so that a HELLO does not undo the last
 * one.
 */
void link_connect(struct rpc_link *link)
{
    struct rpc *rpc = link->rpc;
    /* A cluster whose map names no etcd may have got one, but seldom has. */
    unsigned tries = rpc->config.cluster->etcd_count > 0 ? 1 : 2;
    bool must_change = path_must_change(link);

    link->is_resting = false;
    if (link->unreached != 0 || link->nmoves > 1 || link->hello_tries >= tries)
        map_doubt(rpc);
    if (link->state == LINK_BACKOFF || must_change ||
        link->hello_tries >=
            (link->first != NULL ? RPC_HELLO_TRIES_COPY : RPC_HELLO_TRIES)) {
        if (link->hello_tries > 0 || must_change) { /* since it was ready */
            path_note_silence(link);
            turn_to_next(link);
        }
        link_drop_peer(link);
        link->hello_tries = 0;
    }
    if (link_is_cut(link))
        link_drop_peer(link);
    if (link->peer != NET_PEER_NONE || link_find_room(link)) {
        dial(link);
        return;
    }
    link->state = LINK_QUEUED;
    link_enlist(link, &rpc->busy);
}

/* Fail every call of the link, because no session with this server is possible. */
static void give_up_server(struct rpc_link *link, int rc, const char *cause)
{
    const struct cluster_target *target = link->target;
    char text[PROTO_TEXT_MAX] = "";

    format_append(text, sizeof(text), "server %s (%s:%s) %s",
                  target->server->name, target->server->node, target->service,
                  cause);
    /* A client's caller is told; a server has only its log. */
    if (link->rpc->config.serve != NULL && !link->is_refusal_told)
        log_warn("target %u cannot work with its neighbours: %s",
                 link->rpc->config.target, text);
    link->is_refusal_told = true;
    link->failing_ns = 0;
    link->nfull = 0;
    link->state = LINK_IDLE;
    link_fail(link, rc, text);
}

static void refused(struct rpc_link *link, int rc,
                    const struct proto_header *header, const uint8_t *said)
{
    char cause[PROTO_TEXT_MAX];

    if (rc == -ERR_VERSION)
        snprintf(cause, sizeof(cause),
                 "speaks protocol version %u, this client %u", header->version,
                 PROTO_VERSION);
    else if (header->body > 0)
        snprintf(cause, sizeof(cause), "refused: %.*s", (int)header->body,
                 (const char *)said);
    else
        snprintf(cause, sizeof(cause), "refused the session: %s", err_text(rc));
    give_up_server(link, rc, cause);
}

/*
 * Leave a process that has not proved to be the server. It may only hold the port
 * of a stopped copy, so the other copies get time for a takeover.
 */
static void distrust(struct rpc_link *link, const char *cause)
{
    const struct cluster_target *target = link->target;
    struct rpc *rpc = link->rpc;
    char text[PROTO_TEXT_MAX];

    snprintf(text, sizeof(text), "server %.32s (%.48s:%.32s) %s",
             target->server->name, link_node(link), target->service, cause);
    if (rpc->config.serve != NULL && !link->is_refusal_told)
        log_warn("target %u: %s", rpc->config.target, text);
    link->is_refusal_told = true;
    map_doubt(rpc);
    if (link->first != NULL &&
        clock_now(rpc->config.clock) < link->begun_ns + RPC_FIRST_COPY_NS) {
        note_cause(link, text, strlen(text));
        link_move(link);
        return;
    }
    link_drop_peer(link);
    link->hello_first = link->hello_number + 1;
    cannot_join(link, -EACCES, text);
}

/*
 * True if a new client should give up on a server that stays full. A client
 * that has joined it before waits until its deadline.
 */
static bool is_turned_away(struct rpc_link *link,
                           const struct proto_header *header)
{
    return header->opcode == PROTO_OP_hello && header->body > 0 &&
           !link->has_joined && link->rpc->config.serve == NULL &&
           ++link->nfull >= RPC_FULL_TRIES;
}

/*
 * True if a refusal may mean that the port has gone to another copy of this
 * cluster since our map was made. The refusal stands if no other map comes.
 */
static bool may_have_moved(const struct rpc_link *link,
                           const struct proto_header *header,
                           const uint8_t *said)
{
    const struct rpc_config *config = &link->rpc->config;
    char ours[48];
    int len = snprintf(ours, sizeof(ours), " of cluster %" PRIx64 ", not ",
                       config->cluster->id);

    return header->opcode == PROTO_OP_hello && config->follow != NULL &&
           config->cluster->etcd_count > 0 &&
           clock_now(config->clock) < link->failing_ns + RPC_FIRST_NS &&
           memmem(said, header->body, ours, (size_t)len) != NULL;
}

/*
 * Decode the answer to HELLO or JOIN. @return 0, or its error, which is handled
 * here; after "busy" the link waits for its next HELLO.
 */
static int take_answer(struct rpc_link *link, const struct proto_header *header,
                       int rc, const uint8_t *body, union proto_rep *rep)
{
    link->card_tries[link->target->copy % COPIES_MAX] = 0;
    if (rc == 0)
        rc = proto_status_code(header->status);
    if (rc == 0)
        rc = proto_rep_decode(header->opcode, body, header->body, rep);
    if (rc == -ERR_ELSEWHERE && link->first != NULL)
        link_move(link);
    else if (rc == -ERR_CLUSTER && may_have_moved(link, header, body))
        map_doubt(link->rpc);
    else if (rc == -EACCES && join_is_unknown(link, body, header->body))
        distrust(link, "gives no proof: another process has its port, or "
                       "it " IS_TOO_OLD);
    else if (rc != 0 && err_action(rc) == ERR_GIVE_UP)
        refused(link, rc, header, body);
    else if (rc == -ERR_BUSY && is_turned_away(link, header))
        refused(link, -EUSERS, header, body);
    else if (rc != 0 && header->body > 0)
        note_cause(link, (const char *)body, header->body);
    return rc;
}

void link_hello_answered(struct rpc_link *link,
                         const struct proto_header *header, int rc,
                         const uint8_t *body)
{
    union proto_rep rep;

    if (link->state != LINK_HELLO || header->request < link->hello_first ||
        header->request > link->hello_number ||
        take_answer(link, header, rc, body, &rep) != 0)
        return;
    if (link->session != rep.hello.session) /* it knows no earlier call */
        link_send_again(link);
    link->session = rep.hello.session;
    join(link);
}

void link_join_answered(struct rpc_link *link,
                        const struct proto_header *header, int rc,
                        const uint8_t *body)
{
    union proto_rep rep;
    uint64_t forgotten_ns;
    int why;

    /* A slow answer counts, though HELLO was said again meanwhile. */
    if ((link->state != LINK_JOIN && link->state != LINK_HELLO) ||
        header->session != link->session ||
        header->request < link->hello_first ||
        header->request > link->hello_number ||
        take_answer(link, header, rc, body, &rep) != 0)
        return;
    why = join_accepted(link, &rep.join.more);
    if (why == -ERR_ELSEWHERE) {
        link_move(link);
        return;
    }
    if (why == -ERR_VERSION) {
        give_up_server(link, why, IS_TOO_OLD);
        return;
    }
    if (why != 0) {
        distrust(link, link->rpc->config.secret != NULL
                           ? "does not know the cluster's secret"
                           : "does not prove the cluster's key: it has another "
                             "secret, or another process has its port");
        return;
    }
    expiry_note_join(link, header->floor);
    link->state = LINK_READY;
    link->has_joined = true;
    link->joined_session = link->session;
    if (__atomic_load_n(&worked_since_ns, __ATOMIC_RELAXED) == 0)
        __atomic_store_n(&worked_since_ns, clock_now(link->rpc->config.clock),
                         __ATOMIC_RELAXED);
    link->is_refusal_told = false;
    link->failing_ns = 0;
    link->retry_step_ns = 0;
    link->hello_tries = 0;
    link->nmoves = 0;
    link->has_unsent = true;
    forgotten_ns = join_forgotten_age(&rep.join.more);
    if (forgotten_ns != 0)
        link_fail_forgotten(link, forgotten_ns);
}
