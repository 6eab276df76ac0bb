/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A target issues consecutive numbers, so files that were made together do not
 * compete for a slot.
 */
#include "server/mounts/open_leases.h"

#include "base/clock.h"
#include "proto/proto.h"

#define QUIET_NS NS_PER_SEC

bool open_leases_give(struct open_leases *leases, uint64_t ino, uint64_t client,
                      uint64_t now)
{
    struct open_lease *lease = &leases->of[ino % OPEN_LEASE_SLOTS];
    bool is_held = now < lease->until_ns;

    if ((is_held && lease->ino != ino) ||
        (lease->is_awaited && now < lease->until_ns + QUIET_NS) ||
        now < leases->refused_ns[client % OPEN_LEASE_CLIENT_SLOTS])
        return false;
    *lease = (struct open_lease){
        .ino = ino,
        .client = client,
        .until_ns = now + PROTO_LEASE_NS,
        .is_shared = is_held && (lease->is_shared || lease->client != client)};
    return true;
}

uint64_t open_leases_await(struct open_leases *leases, uint64_t ino,
                           uint64_t client, uint64_t now)
{
    struct open_lease *lease = &leases->of[ino % OPEN_LEASE_SLOTS];

    if (lease->ino != ino || now >= lease->until_ns ||
        (lease->client == client && !lease->is_shared))
        return leases->former_ns;
    lease->is_awaited = true;
    leases->refused_ns[lease->client % OPEN_LEASE_CLIENT_SLOTS] =
        now + QUIET_NS;
    return lease->until_ns;
}

bool open_leases_are_awaited(const struct open_leases *leases, uint64_t ino,
                             uint64_t now)
{
    const struct open_lease *lease = &leases->of[ino % OPEN_LEASE_SLOTS];

    return now < leases->former_ns ||
           (lease->ino == ino && lease->is_awaited && now < lease->until_ns);
}
