/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A set-associative table; a full set forgets its oldest version. A target whose
 * objects nobody caches has none, and its writes pay one comparison.
 *
 * Times could not serve as versions, since they are coarse and can be set. A
 * stored counter would cost every write, and change the disk format.
 */
#include "server/data/versions.h"

#include "base/mem.h"
#include "base/rng.h"

#include <stdlib.h>

#define SETS 131072u
#define WAYS 8u

struct version {
    uint64_t ino;
    uint64_t number; /* 0: free */
};

void versions_fini(struct versions *versions)
{
    free(versions->table);
}

/*
 * Return the object's slot, or the oldest of its set, which it would replace.
 */
static struct version *place_of(const struct versions *versions, uint64_t ino)
{
    struct version *set = &versions->table[rng_mix(ino) % SETS * WAYS];
    struct version *oldest = set;

    for (unsigned i = 0; i < WAYS; i++) {
        if (set[i].ino == ino)
            return &set[i];
        if (set[i].number < oldest->number)
            oldest = &set[i];
    }
    return oldest;
}

uint64_t versions_get(struct versions *versions, uint64_t ino, uint64_t seed)
{
    struct version *version;

    if (versions->count == 0)
        versions->base = rng_mix(seed);
    if (versions->table == NULL)
        versions->table = mem_calloc(SETS * WAYS, sizeof(*versions->table));
    if (versions->table == NULL)
        return versions->base + ++versions->count;
    version = place_of(versions, ino);
    if (version->ino != ino || version->number == 0)
        *version = (struct version){ino, ++versions->count};
    return versions->base + version->number;
}

void versions_drop(struct versions *versions, uint64_t ino)
{
    struct version *version;

    if (versions->table == NULL)
        return;
    version = place_of(versions, ino);
    if (version->ino == ino)
        version->number = 0;
}
