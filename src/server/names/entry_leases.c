/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A set-associative table, keyed by a hash of name and inode.
 *
 * A record knows its latest holder, and when the leases of all others end. A
 * new record takes the place in its set that ends first. The leases of the old
 * one go to the set's overflow, which every new record inherits, so no lease is
 * ever forgotten.
 *
 * Checking the whole path at every call would double the cost of a create, and
 * renames of directories are rare. Each session counts as a holder. So a command
 * that fills a directory and then renames it, as `clone` does, uses paths that
 * begin at that directory.
 */
#include "server/names/entry_leases.h"

#include "base/err.h"
#include "base/mem.h"
#include "proto/grants.h"

#include <stdlib.h>

#define SETS 512u
#define WAYS 8u

/* Callers repeat a request that was "busy" after 500 ms at most. */
#define RETRY_NS (700 * NS_PER_MS)

struct holders {
    uint64_t latest;
    uint64_t latest_ns; /* the end of its lease */
    uint64_t others_ns; /* and of all others */
};

struct leased_entry {
    uint64_t key;
    uint64_t recalled_ns; /* no lease is granted until then */
    struct holders holders;
};

struct lease_set {
    struct leased_entry ways[WAYS];
    struct holders overflow;
};

struct entry_leases {
    const struct clock *clock;
    uint64_t former_ns; /* the end of leases from before the target's start */
    struct lease_set sets[SETS];
};

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

struct entry_leases *entry_leases_create(const struct clock *clock,
                                         bool has_former)
{
    struct entry_leases *leases = mem_calloc(1, sizeof(*leases));

    if (leases == NULL)
        return NULL;
    leases->clock = clock;
    if (has_former)
        leases->former_ns = clock_now(clock) + PROTO_ENTRY_LEASE_MS * NS_PER_MS;
    return leases;
}

void entry_leases_destroy(struct entry_leases **leases_p)
{
    free(*leases_p);
    *leases_p = NULL;
}

static void holders_add(struct holders *holders, uint64_t holder,
                        uint64_t until_ns)
{
    if (holder != holders->latest) {
        holders->others_ns = later(holders->others_ns, holders->latest_ns);
        holders->latest = holder;
        holders->latest_ns = 0;
    }
    holders->latest_ns = later(holders->latest_ns, until_ns);
}

/* Return when the leases of all holders other than `but` end. */
static uint64_t holders_end(const struct holders *holders, uint64_t but)
{
    return but != 0 && but == holders->latest
               ? holders->others_ns
               : later(holders->others_ns, holders->latest_ns);
}

static uint64_t entry_end(const struct leased_entry *entry)
{
    return later(entry->recalled_ns, holders_end(&entry->holders, 0));
}

static uint64_t key_of(const struct entry_binding *binding)
{
    const struct name *name = binding->name;

    return grant_entry_key(name->parent, name->text, name->len, binding->ino);
}

/* Find the record of an entry, or make one. */
static struct leased_entry *entry_get(struct entry_leases *leases, uint64_t key,
                                      uint64_t now)
{
    struct lease_set *set = &leases->sets[key % SETS];
    struct leased_entry *oldest = set->ways;

    for (struct leased_entry *way = set->ways; way < set->ways + WAYS; way++) {
        if (way->key == key)
            return way;
        if (entry_end(way) < entry_end(oldest))
            oldest = way;
    }
    if (oldest->holders.latest_ns > now)
        holders_add(&set->overflow, oldest->holders.latest,
                    oldest->holders.latest_ns);
    set->overflow.others_ns =
        later(set->overflow.others_ns, oldest->holders.others_ns);
    *oldest = (struct leased_entry){.key = key, .holders = set->overflow};
    return oldest;
}

bool entry_leases_grant(struct entry_leases *leases,
                        const struct entry_binding *binding, unsigned ms)
{
    uint64_t now = clock_now(leases->clock);
    struct leased_entry *entry = entry_get(leases, key_of(binding), now);

    if (now < entry->recalled_ns)
        return false;
    holders_add(&entry->holders, binding->holder, now + ms * NS_PER_MS);
    return true;
}

void entry_leases_carry(struct entry_leases *leases,
                        const struct entry_binding *binding,
                        enum inode_type type)
{
    uint64_t now = clock_now(leases->clock);

    if (entry_is_leased(type))
        holders_add(&entry_get(leases, key_of(binding), now)->holders,
                    binding->holder, now + PROTO_ENTRY_LEASE_MS * NS_PER_MS);
}

void entry_leases_add(struct entry_leases *leases, uint64_t key,
                      uint64_t holder, unsigned ms)
{
    uint64_t now = clock_now(leases->clock);

    if (ms > PROTO_ENTRY_LEASE_MS)
        ms = PROTO_ENTRY_LEASE_MS;
    holders_add(&entry_get(leases, key, now)->holders, holder,
                now + ms * NS_PER_MS);
}

uint64_t entry_leases_end(struct entry_leases *leases, uint64_t key,
                          uint64_t but)
{
    const struct leased_entry *entry =
        entry_get(leases, key, clock_now(leases->clock));

    return later(leases->former_ns, holders_end(&entry->holders, but));
}

static uint16_t ms_until(uint64_t end_ns, uint64_t now)
{
    return end_ns > now ? (uint16_t)((end_ns - now) / NS_PER_MS + 1) : 0;
}

void entry_leases_tell(struct entry_leases *leases, const struct name *name,
                       struct proto_moved *moved)
{
    uint64_t now = clock_now(leases->clock);
    const struct holders *holders =
        &entry_get(leases, key_of(&(struct entry_binding){name, moved->ino, 0}),
                   now)
             ->holders;

    moved->holder = holders->latest;
    moved->holder_ms = ms_until(holders->latest_ns, now);
    moved->others_ms =
        ms_until(later(holders->others_ns, leases->former_ns), now);
}

int entry_leases_recall(struct entry_leases *leases,
                        const struct entry_binding *binding)
{
    uint64_t now = clock_now(leases->clock);
    struct leased_entry *entry = entry_get(leases, key_of(binding), now);
    uint64_t end_ns = entry_leases_end(leases, entry->key, binding->holder);

    entry->recalled_ns = later(now, end_ns) + RETRY_NS;
    return now < end_ns ? -ERR_BUSY : 0;
}
