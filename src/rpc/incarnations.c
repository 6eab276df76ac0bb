/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A lock-free hash table with open addressing, so that a child of fork() can
 * use it. A word has a tag of cluster and target above its incarnation, and
 * never changes.
 */
#include "rpc/incarnations.h"

#include "base/rng.h"

#include <stdatomic.h>

#define SLOTS 4096u
#define PROBES 16u
#define TAG_SHIFT 34 /* incarnations fit below it for five centuries */
#define VALUE_MASK ((UINT64_C(1) << TAG_SHIFT) - 1)

static _Atomic uint64_t table[SLOTS];

uint64_t incarnation_first(uint64_t cluster, uint16_t target, uint64_t told)
{
    uint64_t hash = rng_mix(rng_mix(cluster) + target);
    uint64_t tag = hash & ~VALUE_MASK;

    for (unsigned i = 0; i < PROBES; i++) {
        _Atomic uint64_t *slot = &table[(hash + i) % SLOTS];
        uint64_t word = atomic_load(slot);

        if (word == 0 && (told == 0 || told > VALUE_MASK))
            return 0;
        if (word == 0 &&
            atomic_compare_exchange_strong(slot, &word, tag | told))
            return told;
        if ((word & ~VALUE_MASK) == tag)
            return word & VALUE_MASK;
    }
    return 0;
}
