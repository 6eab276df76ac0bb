/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A target that does not reach another one sends COPY_LEAD as a plea to its
 * copies; they pass it on in the answer to a beacon (server/unreached.h). Its own
 * beacons name the other target too, and a copy that reaches it says so. A change
 * of names that waits for such a target is answered with BUSY and a text that has
 * `PROTO_UNREACHED_TEXT` and its id.
 */
#include "server/unreached.h"

#include "server/server.h"

#include <stdio.h>

#define ROUND_NS NS_PER_SEC

static void ended(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct unreached *self = call->ctx;

    self->reached = rc == 0 ? call->target : 0;
    self->ncalls--;
}

/*
 * Start a ping (place 0), or ask a copy to serve. All calls of a round start
 * before one ends.
 */
static void start(struct srv_target *target, uint16_t id, unsigned place)
{
    struct unreached *self = &target->unreached;
    struct rpc_call *call = &self->calls[self->ncalls++];

    *call = (struct rpc_call){
        .target = id,
        .place = (uint8_t)place,
        .opcode = place == 0 ? PROTO_OP_ping : PROTO_OP_copy_lead,
        .req = place == 0 ? (const void *)&self->ping : &self->pleas[place - 1],
        .deadline_ns = self->next_ns,
        .done = ended,
        .ctx = self};
    rpc_call_start(target->rpc, call);
}

/* Ping the unreached targets, since an idle link forgets that it fails. */
static void ping_all(struct srv_target *target)
{
    struct unreached *self = &target->unreached;
    uint16_t id = self->target;

    do {
        start(target, id, 0);
        id = rpc_next_unreached(target->rpc, id);
    } while (id != 0 && id != self->target && self->ncalls < UNREACHED_PINGS);
}

static void plead(struct srv_target *target)
{
    struct unreached *self = &target->unreached;
    const struct cluster_target *copy =
        cluster_target(target->config.cluster, self->target);

    if (copy->next == NULL || rpc_reach_copies(target->rpc, copy->id) != 0)
        return;
    for (; copy != NULL; copy = copy->next) {
        self->pleas[copy->copy] = (struct proto_req_copy_lead){
            .to = (uint8_t)copy->copy, .is_plea = 1};
        start(target, copy->id, copy->copy + 1u);
    }
}

int unreached_poll(struct srv_target *target, uint64_t now)
{
    struct unreached *self = &target->unreached;

    if (now < self->next_ns || self->ncalls > 0)
        return 0;
    self->next_ns = now + ROUND_NS;
    self->target = rpc_next_unreached(target->rpc, self->target);
    if (self->target == 0)
        return 0;
    ping_all(target);
    if (rpc_may_answer(target->rpc)) /* else this one may be the one cut off */
        plead(target);
    return 1;
}

uint16_t unreached_try(struct srv_target *target, uint16_t id)
{
    struct unreached *self = &target->unreached;

    if (id == target->config.target ||
        cluster_target(target->config.cluster, id) == NULL) {
        self->reached = 0;
    } else if (self->ncalls == 0) {
        self->next_ns = clock_now(target->clock) + 2 * ROUND_NS;
        start(target, id, 0);
    }
    return self->reached;
}

void unreached_say(const struct srv_target *target, uint16_t id,
                   char text[PROTO_TEXT_MAX])
{
    const struct cluster *cluster = target->config.cluster;
    const struct cluster_target *copy = cluster_target(cluster, id);
    const struct cluster_target *self =
        cluster_copy(cluster, target->config.target, target->config.copy);
    size_t len = (size_t)snprintf(
        text, PROTO_TEXT_MAX,
        "server %.64s" PROTO_UNREACHED_TEXT "%u on server %s",
        self != NULL ? self->server->name : "here", id, copy->server->name);

    while ((copy = copy->next) != NULL && len < PROTO_TEXT_MAX)
        len += (size_t)snprintf(text + len, PROTO_TEXT_MAX - len, " or %s",
                                copy->server->name);
}
