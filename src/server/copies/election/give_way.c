/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/election/give_way.h"

#include "base/log.h"
#include "base/number.h"
#include "server/copies/copies.h"
#include "server/copies/election/election.h"
#include "server/server.h"

#include <string.h>

#define SILENCE_NS (ELECTION_SILENCE_NS + REGISTRY_TIMEOUT_NS)
#define AGAIN_NS (5 * NS_PER_SEC) /* after a silence that no copy has used */
/* A plea counts after so long without a stall, which would explain it. */
#define STEADY_NS (5 * NS_PER_SEC)
#define ECHO_NS NS_PER_SEC /* between large messages to a copy */
#define PAUSE_NS (15 * NS_PER_SEC)
#define PAUSE_STEPS 4u
#define PAUSE_MAX_NS (PAUSE_NS << 2 * PAUSE_STEPS)

enum cause { NONE, HUNG, NO_ETCD, UNREACHED, SLOW, ISOLATED };

static const char *const causes[] = {
    [HUNG] = "its disk hangs",
    [NO_ETCD] = "it does not reach etcd",
    [UNREACHED] = "a client does not reach it",
    [SLOW] = "its disk is slow",
    [ISOLATED] = "its large messages reach no other server"};

/*
 * The secondary's part.
 */

static void tested(struct view_store *store, int rc)
{
    struct election *election = store->ctx;

    election->tested_ns =
        rc == 0 ? clock_now(election->target->clock) + COPY_LEASE_NS : 0;
    store->error[0] = '\0'; /* no later read may come to clear it */
}

bool election_test_registry(struct election *election)
{
    uint64_t now = clock_now(election->target->clock);

    if (!election->store.is_busy && !election->is_won &&
        election->order == NULL && election_is_heard(election, now))
        view_store_read(&election->store, tested);
    return now < election->tested_ns;
}

/*
 * Giving way.
 */

static void start_pause(struct give_way_pause *pause, uint64_t now)
{
    if (now >= pause->until_ns + PAUSE_MAX_NS)
        pause->count = 0;
    pause->until_ns = now + (PAUSE_NS << 2 * pause->count);
    pause->count += pause->count < PAUSE_STEPS;
}

static void begin(struct peer *heir, enum cause cause, uint64_t now)
{
    struct srv_target *target = heir->copies->target;
    struct give_way *self = &heir->copies->give_way;

    log_warn("target %u: this copy gives way to the one on server %s: %s",
             heir->self->id, heir->self->server->name, causes[cause]);
    self->next_ns = now + SILENCE_NS + AGAIN_NS;
    self->lacks_etcd = cause == NO_ETCD;
    /* A handover from a very slow disk may take too long. */
    if (cause != SLOW || target->disk.report.low_us >= DISK_SICK_US)
        self->until_ns = now + SILENCE_NS;
    if (cause != SLOW && cause != UNREACHED)
        return;
    start_pause(cause == SLOW ? &target->slow_pause : &target->plea_pause, now);
    handover_begin(heir, NULL);
}

static void poll_silence(struct copies *copies, uint64_t now)
{
    struct give_way *self = &copies->give_way;

    if (now >= self->until_ns ||
        (self->lacks_etcd && copies->nfailed_looks == 0)) {
        self->until_ns = 0;
        self->has_dismissed = false;
        copies->look_ns = 0;
    } else if (!self->has_dismissed && !copies_hold_leases(copies)) {
        self->has_dismissed = true;
        rpc_dismiss_callers(copies->target->rpc);
    }
}

/* Return why the peer would serve better, provided that it reaches etcd. */
static enum cause cause_for(const struct peer *peer, uint64_t now)
{
    const struct copies *copies = peer->copies;
    const struct srv_target *target = copies->target;
    const struct disk_report *theirs = &target->disks[peer->self->copy];

    if (now >= peer->heard_ns + COPY_LEASE_NS || theirs->state != DISK_WELL)
        return NONE;
    if (copies->nfailed_looks > 0 &&
        now >= copies->answered_ns + COPY_BEACON_NS)
        return NO_ETCD;
    if (peer->state != PEER_SYNCED)
        return NONE;
    if (target->disk.report.state == DISK_HUNG)
        return HUNG;
    if (copies->handover.stage != HANDOVER_NONE)
        return NONE;
    if (peer->links.has_plea && now >= target->plea_pause.until_ns &&
        now >= copies->stalled_ns + STEADY_NS)
        return UNREACHED;
    if (disk_is_slower(&target->disk.report, theirs) &&
        now >= target->slow_pause.until_ns)
        return SLOW;
    return NONE;
}

/*
 * The test of this copy's own link.
 */

/* A refusal is an answer too, as from a release without ECHO. */
static void echoed(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct give_way *self = call->ctx;

    self->nended++;
    self->nanswered += rc != -ETIMEDOUT;
}

static void send_echo(struct copies *copies, const struct cluster_target *to)
{
    struct give_way *self = &copies->give_way;
    struct rpc_call *call = &self->echoes[self->nasked++];

    self->echo.padding = rpc_padding();
    *call = (struct rpc_call){.target = to->id,
                              .place = (uint8_t)(to->copy + 1),
                              .opcode = PROTO_OP_echo,
                              .req = (const void *)&self->echo,
                              .deadline_ns = self->tested_ns + COPY_LEASE_NS,
                              .done = echoed,
                              .ctx = self};
    rpc_call_start(copies->target->rpc, call);
}

/* True if a server has targets, on another host than ours and the peer's. */
static bool is_third(const struct peer *peer,
                     const struct cluster_server *server)
{
    const struct copies *copies = peer->copies;

    return server->targets_count + server->copies_count > 0 &&
           strcmp(server->node,
                  copies->peers[copies->self].self->server->node) != 0 &&
           strcmp(server->node, peer->self->server->node) != 0;
}

static void peer_echoed(struct rpc_call *call, int rc,
                        const union proto_rep *rep)
{
    struct peer *peer = call->ctx;

    peer->echo_ns = clock_now(peer->copies->target->clock) + ECHO_NS;
}

/*
 * Send a peer a large message. If the link loses it, the next beacon is stuck behind
 * it. That helps only where a third host can tell whose link is the broken one.
 */
static void echo_peer(struct peer *peer, uint64_t now)
{
    struct copies *copies = peer->copies;
    const struct cluster *map = copies->target->config.cluster;
    bool has_third = false;

    peer->echo_ns = now + ECHO_NS;
    for (unsigned i = 0; i < map->servers_count && !has_third; i++)
        has_third = is_third(peer, &map->servers[i]);
    if (!has_third || !rpc_has_joined(copies->target->rpc, peer->self->id,
                                      peer->self->copy + 1u))
        return;
    copies->give_way.echo.padding = rpc_padding();
    peer->echo_ns = UINT64_MAX;
    peer->echo = (struct rpc_call){.req = (const void *)&copies->give_way.echo,
                                   .done = peer_echoed,
                                   .ctx = peer};
    peer_call(peer, &peer->echo, PROTO_OP_echo);
}

/* Ask servers on third hosts, spread by target. */
static void test_link(const struct peer *peer, uint64_t now)
{
    struct copies *copies = peer->copies;
    struct give_way *self = &copies->give_way;
    const struct cluster *map = copies->target->config.cluster;

    if (self->nasked == 0 || self->nanswered > 0 ||
        now >= self->tested_ns + 2 * COPY_LEASE_NS)
        self->doubted_ns = now;
    self->tested_ns = now;
    self->nasked = self->nended = self->nanswered = 0;
    for (unsigned i = 0;
         i < map->servers_count && self->nasked < GIVE_WAY_ECHOES; i++) {
        const struct cluster_server *server =
            &map->servers[(peer->self->id + i) % map->servers_count];

        if (is_third(peer, server) &&
            rpc_reach_copies(copies->target->rpc,
                             cluster_entry(server, 0)->id) == 0)
            send_echo(copies, cluster_entry(server, 0));
    }
}

/* Return when a peer's answer is so late that the link must be tested. */
static uint64_t test_due_ns(const struct give_way *self,
                            const struct peer *peer)
{
    return peer->state == PEER_SYNCED && peer->control.is_busy &&
                   self->nended == self->nasked &&
                   self->tested_ns <= peer->control.sent_ns
               ? peer->control.sent_ns + COPY_BEACON_NS
               : UINT64_MAX;
}

void give_way_if_isolated(struct peer *peer)
{
    const struct give_way *self = &peer->copies->give_way;
    uint64_t now = clock_now(peer->copies->target->clock);

    if (self->nasked > 0 && self->nanswered == 0 && now >= self->next_ns &&
        self->tested_ns + COPY_LEASE_NS > peer->control.sent_ns &&
        now >= self->doubted_ns + NS_PER_SEC)
        begin(peer, ISOLATED, now);
}

/*
 * A turn.
 */

void give_way_poll(struct copies *copies, uint64_t now)
{
    struct give_way *self = &copies->give_way;

    if (self->until_ns != 0)
        poll_silence(copies, now);
    self->seeks_heir = copies->target->disk.report.state != DISK_WELL ||
                       now >= copies->answered_ns + COPY_BEACON_NS;
    for (unsigned i = 0; i < COPIES_MAX; i++) {
        struct peer *peer = &copies->peers[i];
        enum cause cause;

        if (peer->state == PEER_SYNCED && now >= peer->echo_ns)
            echo_peer(peer, now);
        if (now >= test_due_ns(self, peer))
            test_link(peer, now);
        if (!is_peer(copies, i) || copies->record->state.view.synced[i] == 0 ||
            now < self->next_ns || copies->is_ending || copies->is_deposed)
            continue;
        cause = cause_for(peer, now);
        self->seeks_heir |= cause != NONE;
        if (cause != NONE && peer->links.has_etcd)
            begin(peer, cause, now);
    }
}

uint64_t give_way_next_timer(const struct copies *copies)
{
    const struct give_way *self = &copies->give_way;
    uint64_t next = self->until_ns != 0 ? self->until_ns : UINT64_MAX;

    for (unsigned i = 0; i < COPIES_MAX; i++)
        next = least(next, test_due_ns(self, &copies->peers[i]));
    return next;
}
