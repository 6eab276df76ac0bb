/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A dirty map: a bitmap of the objects that a copy may lack. It has a bit for
 * each lane, which is a bucket of a hash of the object's number. The lanes of a
 * shard (store/obj.h) lie side by side.
 *
 * Threads  none of its own.
 * Failure  none.
 */
#ifndef CAPSTAN_SERVER_COPIES_RECORD_DIRTY_MAP_H
#define CAPSTAN_SERVER_COPIES_RECORD_DIRTY_MAP_H

#include "base/hash.h"

#include <stdint.h>

#define LANES 131072u
#define LANE_SHARDS 256u
#define LANES_IN_SHARD (LANES / LANE_SHARDS)

struct dirty_map {
    uint64_t count;
    uint64_t word[LANES / 64];
};

static inline unsigned lane_of(uint64_t ino)
{
    uint64_t hash = hash_ino(ino);

    return (unsigned)(hash % LANE_SHARDS * LANES_IN_SHARD +
                      hash / LANE_SHARDS % LANES_IN_SHARD);
}

static inline bool dirty_map_has(const struct dirty_map *set, unsigned lane)
{
    return set->word[lane / 64] >> lane % 64 & 1;
}

static inline void dirty_map_add(struct dirty_map *set, unsigned lane)
{
    set->count += !dirty_map_has(set, lane);
    set->word[lane / 64] |= (uint64_t)1 << lane % 64;
}

static inline void dirty_map_remove(struct dirty_map *set, unsigned lane)
{
    set->count -= dirty_map_has(set, lane);
    set->word[lane / 64] &= ~((uint64_t)1 << lane % 64);
}

static inline bool dirty_map_any(const struct dirty_map *set)
{
    return set->count > 0;
}

void dirty_map_fill(struct dirty_map *set);
void dirty_map_clear(struct dirty_map *set);
void dirty_map_merge(struct dirty_map *set, const struct dirty_map *more);

/** Return the first set lane that is not below `from`, or LANES. */
unsigned dirty_map_next(const struct dirty_map *set, unsigned from);

/** Add the lanes that `more` has in one shard. @return true if it has any. */
bool dirty_map_merge_shard(struct dirty_map *set, const struct dirty_map *more,
                           unsigned shard);
/** Remove the lanes that `less` has in one shard. */
void dirty_map_remove_shard(struct dirty_map *set, const struct dirty_map *less,
                            unsigned shard);

/**
 * Recompute the count: a process may have been killed between bit and count.
 */
void dirty_map_recount(struct dirty_map *set);

#endif
