/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps a change that has failed from taking effect later.
 *
 * The happy path: each answer has the server's monotonic clock. From that a
 * client knows a time which the server's clock will have passed at the call's
 * deadline, and sends it with each change. The server refuses the change from
 * then on: at its arrival, and after each wait in which a later change may have
 * passed it. No two clocks are compared; they only run at about the same rate.
 *
 * Possible failure modes are: a deadline that moves (the call is sent again,
 * and the repeat moves the expiry); a client that knows too early a time (the
 * refusal is "busy", and has the clock); a client that is killed (its requests
 * expire with its connection, or after LIFE_MAX_NS).
 */
#include "rpc/internal.h"

#include "base/number.h"

#include <stdatomic.h>
#include <utlist.h>

constexpr uint64_t LIFE_MAX_NS = 30 * NS_PER_SEC;
constexpr unsigned DRIFT_SHIFT = 10; /* NTP slews each clock by 500 ppm */
constexpr uint64_t LONG_AGO_NS = 1;

/*
 * The caller.
 */

/* Servers undo or finish each other's steps by their intents instead. */
static bool can_expire(const struct rpc_call *call)
{
    return call->is_once && call->link->rpc->config.serve == nullptr;
}

/* Return the least that the server's clock shows when ours shows `when_ns`. */
static uint64_t server_time(const struct rpc_link *link, uint64_t when_ns)
{
    uint64_t passed_ns =
        when_ns > link->heard_ns ? when_ns - link->heard_ns : 0;

    return link->server_ns + passed_ns - (passed_ns >> DRIFT_SHIFT);
}

void expiry_note_join(struct rpc_link *link, uint64_t server_ns)
{
    link->server_ns = server_ns;
    link->heard_ns = clock_now(link->rpc->config.clock);
}

/* The answer was made after the call had left, but may have lain unread for
 * long. So what we knew stays, as far as the answer allows. */
void expiry_note_answer(const struct rpc_call *call, uint64_t server_ns)
{
    struct rpc_link *link = call->link;
    uint64_t now, known_ns;

    if (!can_expire(call) || server_ns == 0)
        return;
    now = clock_now(link->rpc->config.clock);
    known_ns =
        least(server_time(link, now), server_ns + (now - call->first_ns));
    link->server_ns = known_ns > server_ns ? known_ns : server_ns;
    link->heard_ns = now;
}

static uint64_t lease_end(const struct rpc_call *call)
{
    uint64_t end_ns = call->lease_end_ns != nullptr ? *call->lease_end_ns : 0;

    return end_ns != 0 ? end_ns : UINT64_MAX;
}

static uint64_t expiry_of(const struct rpc_call *call, uint64_t now)
{
    return least(least(call->deadline_ns, lease_end(call)), now + LIFE_MAX_NS);
}

uint32_t expiry_stamp(struct rpc_call *call, uint64_t now)
{
    uint32_t expiry_ms;

    if (!can_expire(call) || call->link->server_ns == 0)
        return 0;
    call->expires_ns = expiry_of(call, now);
    expiry_ms =
        (uint32_t)(server_time(call->link, call->expires_ns) / NS_PER_MS);
    return expiry_ms != 0 ? expiry_ms : UINT32_MAX;
}

bool expiry_is_near(const struct rpc_call *call, uint64_t now)
{
    return call->expires_ns != 0 &&
           call->expires_ns < now / 2 + expiry_of(call, now) / 2;
}

uint64_t rpc_withdraw_changes(struct rpc *rpc, bool withdraws)
{
    const struct net_caps *caps = net_caps(rpc->config.net);

    atomic_store_explicit(&rpc->withdraws, withdraws, memory_order_relaxed);
    return caps->keeps_unsent || caps->is_rdma ? RPC_LOOK_NS + LIFE_MAX_NS
                                               : RPC_LOOK_NS;
}

bool expiry_must_withdraw(const struct rpc_call *call, uint64_t now)
{
    if (!call->is_once)
        return false;
    return lease_end(call) <= now ||
           (atomic_load_explicit(&call->link->rpc->withdraws,
                                 memory_order_relaxed) &&
            !call->is_write_back && call->opcode != PROTO_OP_unlock);
}

/*
 * The server.
 */

uint64_t expiry_decode(uint32_t expiry_ms, uint64_t now)
{
    int32_t left_ms = (int32_t)(expiry_ms - (uint32_t)(now / NS_PER_MS));

    if (expiry_ms == 0)
        return 0;
    if (left_ms <= 0)
        return LONG_AGO_NS;
    return (now / NS_PER_MS + (uint64_t)left_ms) * NS_PER_MS;
}

void expiry_renew(struct rpc *rpc, const struct rpc_session *session,
                  const struct proto_header *repeat)
{
    uint64_t expires_ns =
        expiry_decode(repeat->status, clock_now(rpc->config.clock));
    struct rpc_request *request;

    if (expires_ns == 0)
        return;
    DL_FOREACH (rpc->requests_active, request)
        if (request->session == session && request->number == repeat->request &&
            request->expires_ns < expires_ns)
            request->expires_ns = expires_ns;
}

void expiry_end_session(struct rpc *rpc, const struct rpc_session *session)
{
    struct rpc_request *request;

    DL_FOREACH (rpc->requests_active, request)
        if (request->session == session && request->expires_ns != 0)
            request->expires_ns = LONG_AGO_NS;
}

bool rpc_has_expired(const struct rpc_request *request)
{
    return request != nullptr && request->expires_ns != 0 &&
           clock_now(request->rpc->config.clock) >= request->expires_ns;
}
