/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A bitmap in each object's header would have to be read from all objects, and
 * would miss removed ones. With this map, both copies read all of a changed
 * object to compare digests, and everything after a loss of power.
 */
#include "server/copies/record/dirty_map.h"

#include <string.h>

void dirty_map_recount(struct dirty_map *set)
{
    set->count = 0;
    for (unsigned i = 0; i < LANES / 64; i++)
        if (set->word[i] != 0)
            set->count += (unsigned)__builtin_popcountll(set->word[i]);
}

void dirty_map_fill(struct dirty_map *set)
{
    memset(set->word, 0xff, sizeof(set->word));
    set->count = LANES;
}

void dirty_map_clear(struct dirty_map *set)
{
    if (set->count > 0)
        memset(set, 0, sizeof(*set));
}

void dirty_map_merge(struct dirty_map *set, const struct dirty_map *more)
{
    if (more->count == 0)
        return;
    for (unsigned i = 0; i < LANES / 64; i++)
        set->word[i] |= more->word[i];
    dirty_map_recount(set);
}

unsigned dirty_map_next(const struct dirty_map *set, unsigned from)
{
    for (; from < LANES; from += 64 - from % 64) {
        uint64_t word = set->word[from / 64] >> from % 64;

        if (word != 0)
            return from + (unsigned)__builtin_ctzll(word);
    }
    return LANES;
}

#define SHARD_WORDS (LANES_IN_SHARD / 64)

static void set_word(struct dirty_map *set, unsigned i, uint64_t word)
{
    set->count += (uint64_t)__builtin_popcountll(word) -
                  (uint64_t)__builtin_popcountll(set->word[i]);
    set->word[i] = word;
}

bool dirty_map_merge_shard(struct dirty_map *set, const struct dirty_map *more,
                           unsigned shard)
{
    uint64_t any = 0;

    for (unsigned i = shard * SHARD_WORDS; i < (shard + 1) * SHARD_WORDS; i++)
        if (more->word[i] != 0) {
            any |= more->word[i];
            set_word(set, i, set->word[i] | more->word[i]);
        }
    return any != 0;
}

void dirty_map_remove_shard(struct dirty_map *set, const struct dirty_map *less,
                            unsigned shard)
{
    for (unsigned i = shard * SHARD_WORDS; i < (shard + 1) * SHARD_WORDS; i++)
        if ((set->word[i] & less->word[i]) != 0)
            set_word(set, i, set->word[i] & ~less->word[i]);
}
