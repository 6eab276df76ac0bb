/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A lease is in two lists: the chain that has all leases of its file, and the
 * queue of its reason. Leases of one reason last equally long, so a renewal
 * moves a lease to the end of its queue.
 */
#include "server/names/orphans.h"

#include "base/hash.h"
#include "base/mem.h"
#include "proto/file_locks.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <utlist.h>

#define CHAIN_LENGTH 8u /* while one reason has the expected count */

constexpr uint64_t SHARED = 0; /* the holder of a lease that several renew */

static const uint64_t durations_ns[ORPHAN_REASONS] = {
    [ORPHAN_GRACE] = ORPHAN_GRACE_NS,
    [ORPHAN_REPORTED] = PROTO_MOUNT_LEASE_NS,
    [ORPHAN_HELD] = ORPHAN_HELD_NS,
    [ORPHAN_FORMER] = ORPHAN_HELD_NS,
};

struct orphan_lease {
    struct orphan_key key;
    uint64_t until_ns;
    struct orphan_lease *chained;
    struct orphan_lease *prev, *next; /* in the queue */
};

int orphans_init(struct orphans *orphans, unsigned expected, uint64_t now)
{
    *orphans = (struct orphans){.nchains = expected / CHAIN_LENGTH + 1,
                                .started_ns = now};
    orphans->chains = mem_calloc(orphans->nchains, sizeof(*orphans->chains));
    return orphans->chains != nullptr ? 0 : -ENOMEM;
}

void orphans_fini(struct orphans *orphans)
{
    for (enum orphan_reason reason = 0; reason < ORPHAN_REASONS; reason++)
        while (orphans->queues[reason] != nullptr)
            orphans_expire(orphans, reason, UINT64_MAX);
    free(orphans->chains);
}

static struct orphan_lease **chain_of(const struct orphans *orphans,
                                      uint64_t ino)
{
    return &orphans->chains[hash_ino(ino) % orphans->nchains];
}

/* Return the link that points at a lease, or else the end of its chain. */
static struct orphan_lease **find(struct orphans *orphans,
                                  struct orphan_key key)
{
    struct orphan_lease **at = chain_of(orphans, key.ino);

    while (*at != nullptr &&
           ((*at)->key.ino != key.ino || (*at)->key.reason != key.reason ||
            (key.reason == ORPHAN_HELD && (*at)->key.holder != key.holder)))
        at = &(*at)->chained;
    return at;
}

unsigned orphans_reasons(const struct orphans *orphans, uint64_t ino)
{
    const struct orphan_lease *lease;
    unsigned reasons = 0;

    LL_FOREACH2 (*chain_of(orphans, ino), lease, chained)
        if (lease->key.ino == ino)
            reasons |= 1u << lease->key.reason;
    return reasons;
}

int orphans_lease(struct orphans *orphans, struct orphan_key key, unsigned max,
                  uint64_t now)
{
    struct orphan_lease **at = find(orphans, key), *lease = *at;

    if (lease != nullptr) {
        DL_DELETE(orphans->queues[key.reason], lease);
        if (lease->key.holder != key.holder)
            lease->key.holder = SHARED;
    } else {
        if (orphans->counts[key.reason] >= max)
            return -ENOSPC;
        lease = mem_calloc(1, sizeof(*lease));
        if (lease == nullptr)
            return -ENOMEM;
        lease->key = key;
        orphans->counts[key.reason]++;
        orphans->nfiles += orphans_reasons(orphans, key.ino) == 0;
        *at = lease;
    }
    lease->until_ns = durations_ns[key.reason] +
                      (key.reason == ORPHAN_FORMER ? orphans->started_ns : now);
    DL_APPEND(orphans->queues[key.reason], lease);
    return 0;
}

bool orphans_end(struct orphans *orphans, struct orphan_key key)
{
    struct orphan_lease **at = find(orphans, key), *lease = *at;

    if (lease == nullptr || lease->key.holder != key.holder)
        return false;
    *at = lease->chained;
    DL_DELETE(orphans->queues[key.reason], lease);
    free(lease);
    orphans->counts[key.reason]--;
    orphans->nfiles -= orphans_reasons(orphans, key.ino) == 0;
    return true;
}

uint64_t orphans_expire(struct orphans *orphans, enum orphan_reason reason,
                        uint64_t now)
{
    const struct orphan_lease *oldest = orphans->queues[reason];
    struct orphan_key key;

    if (oldest == nullptr || oldest->until_ns > now)
        return 0;
    key = oldest->key;
    orphans_end(orphans, key);
    return key.ino;
}
