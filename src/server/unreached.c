/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/unreached.h"

#include "server/server.h"

#define ROUND_NS NS_PER_SEC

static void ended(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct unreached *self = call->ctx;

    (void)rc; /* the link knows whether it works */
    (void)rep;
    self->ncalls--;
}

static void start(struct srv_target *target, unsigned place, uint16_t opcode,
                  const void *req)
{
    struct unreached *self = &target->unreached;

    self->ncalls++;
    self->calls[place] = (struct rpc_call){.target = self->target,
                                           .place = (uint8_t)place,
                                           .opcode = opcode,
                                           .req = req,
                                           .deadline_ns = self->next_ns,
                                           .done = ended,
                                           .ctx = self};
    rpc_call_start(target->rpc, &self->calls[place]);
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
        start(target, copy->copy + 1u, PROTO_OP_copy_lead,
              &self->pleas[copy->copy]);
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
    start(target, 0, PROTO_OP_ping, &self->ping);
    if (rpc_may_answer(target->rpc)) /* else this one may be the one cut off */
        plead(target);
    return 1;
}
