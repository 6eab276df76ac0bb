/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/record/dirty_map.h"

#include <string.h>

void lanes_recount(struct lane_set *set)
{
    set->count = 0;
    for (unsigned i = 0; i < LANES / 64; i++)
        if (set->word[i] != 0)
            set->count += (unsigned)__builtin_popcountll(set->word[i]);
}

void lanes_fill(struct lane_set *set)
{
    memset(set->word, 0xff, sizeof(set->word));
    set->count = LANES;
}

void lanes_clear(struct lane_set *set)
{
    if (set->count > 0)
        memset(set, 0, sizeof(*set));
}

void lanes_add(struct lane_set *set, const struct lane_set *more)
{
    if (more->count == 0)
        return;
    for (unsigned i = 0; i < LANES / 64; i++)
        set->word[i] |= more->word[i];
    lanes_recount(set);
}

unsigned lanes_next(const struct lane_set *set, unsigned from)
{
    for (; from < LANES; from += 64 - from % 64) {
        uint64_t word = set->word[from / 64] >> from % 64;

        if (word != 0)
            return from + (unsigned)__builtin_ctzll(word);
    }
    return LANES;
}

#define SHARD_WORDS (LANES_IN_SHARD / 64)

static void set_word(struct lane_set *set, unsigned i, uint64_t word)
{
    set->count += (uint64_t)__builtin_popcountll(word) -
                  (uint64_t)__builtin_popcountll(set->word[i]);
    set->word[i] = word;
}

bool lanes_add_shard(struct lane_set *set, const struct lane_set *more,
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

void lanes_remove_shard(struct lane_set *set, const struct lane_set *less,
                        unsigned shard)
{
    for (unsigned i = shard * SHARD_WORDS; i < (shard + 1) * SHARD_WORDS; i++)
        if ((set->word[i] & less->word[i]) != 0)
            set_word(set, i, set->word[i] & ~less->word[i]);
}
