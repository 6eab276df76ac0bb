/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sets of lanes: an object's lane is a hash of its number. Those of a shard
 * (store/obj.h) lie side by side.
 *
 * Threads  none of its own.
 * Failure  none.
 */
#ifndef CAPSTAN_SERVER_COPIES_LANES_H
#define CAPSTAN_SERVER_COPIES_LANES_H

#include "base/hash.h"

#include <stdbool.h>
#include <stdint.h>

#define LANES 131072u
#define LANE_SHARDS 256u
#define LANES_IN_SHARD (LANES / LANE_SHARDS)

struct lane_set {
    uint64_t count;
    uint64_t word[LANES / 64];
};

static inline unsigned lane_of(uint64_t ino)
{
    uint64_t hash = hash_ino(ino);

    return (unsigned)(hash % LANE_SHARDS * LANES_IN_SHARD +
                      hash / LANE_SHARDS % LANES_IN_SHARD);
}

static inline bool lane_has(const struct lane_set *set, unsigned lane)
{
    return set->word[lane / 64] >> lane % 64 & 1;
}

static inline void lane_add(struct lane_set *set, unsigned lane)
{
    set->count += !lane_has(set, lane);
    set->word[lane / 64] |= (uint64_t)1 << lane % 64;
}

static inline void lane_remove(struct lane_set *set, unsigned lane)
{
    set->count -= lane_has(set, lane);
    set->word[lane / 64] &= ~((uint64_t)1 << lane % 64);
}

static inline bool lanes_any(const struct lane_set *set)
{
    return set->count > 0;
}

void lanes_fill(struct lane_set *set);
void lanes_clear(struct lane_set *set);
void lanes_add(struct lane_set *set, const struct lane_set *more);

/** @return the first lane of the set that is not below `from`, or LANES. */
unsigned lanes_next(const struct lane_set *set, unsigned from);

/** Add those of one shard. @return were there any? */
bool lanes_add_shard(struct lane_set *set, const struct lane_set *more,
                     unsigned shard);
/** Take away those of one shard that are in `less`. */
void lanes_remove_shard(struct lane_set *set, const struct lane_set *less,
                        unsigned shard);

/** Count anew: a process may have been killed between bit and count. */
void lanes_recount(struct lane_set *set);

#endif
