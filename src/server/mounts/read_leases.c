/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A home issues consecutive numbers, so files that were made together do not
 * compete for a slot.
 */
#include "server/mounts/read_leases.h"

#include "base/clock.h"
#include "base/inode.h"
#include "proto/proto.h"

#define QUIET_NS NS_PER_SEC
#define HOME_STRIDE 1567u /* homes issue the same numbers: this spreads them */

static struct read_lease *slot_of(struct read_leases *leases, uint64_t ino)
{
    return &leases
                ->of[(ino + ino_target(ino) * HOME_STRIDE) % READ_LEASE_SLOTS];
}

static bool covers(const struct read_lease *lease, uint64_t ino, uint64_t now)
{
    return now < lease->until_ns && (lease->ino == ino || lease->ino == 0);
}

bool read_leases_give(struct read_leases *leases, uint64_t ino,
                      enum lease_scope scope, uint64_t client, uint64_t now)
{
    struct read_lease *lease = slot_of(leases, ino);
    bool is_held = now < lease->until_ns,
         is_taken = is_held && lease->ino != ino;

    if ((lease->is_awaited && now < lease->until_ns + QUIET_NS) ||
        (scope == LEASE_INODE &&
         (is_taken ||
          now < leases->refused_ns[client % READ_LEASE_CLIENT_SLOTS])))
        return false;
    *lease = (struct read_lease){
        .ino = is_taken ? 0 : ino,
        .client = client,
        .until_ns = now + PROTO_LEASE_NS,
        .has_inode = scope == LEASE_INODE || (is_held && lease->has_inode),
        .is_shared = is_held && (lease->is_shared || lease->client != client)};
    return true;
}

uint64_t read_leases_await(struct read_leases *leases, uint64_t ino,
                           enum lease_scope scope, uint64_t client,
                           uint64_t now)
{
    struct read_lease *lease = slot_of(leases, ino);

    if (!covers(lease, ino, now) ||
        (scope == LEASE_INODE && !lease->has_inode) ||
        (lease->client == client && !lease->is_shared))
        return leases->former_ns;
    leases->nawaited += !lease->is_awaited;
    lease->is_awaited = true;
    if (lease->has_inode)
        leases->refused_ns[lease->client % READ_LEASE_CLIENT_SLOTS] =
            now + QUIET_NS;
    return lease->until_ns;
}

bool read_leases_are_awaited(struct read_leases *leases, uint64_t ino,
                             uint64_t now)
{
    const struct read_lease *lease = slot_of(leases, ino);

    return now < leases->former_ns ||
           (lease->is_awaited && covers(lease, ino, now));
}
