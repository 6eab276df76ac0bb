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
#include "base/number.h"
#include "base/rng.h"

#include <stdlib.h>

#define SETS 131072u
#define WAYS 8u

struct version {
    uint64_t ino;
    uint64_t number; /* 0: none was given since the last change */
    uint64_t writer; /* the holder of the last changes; 0: unknown */
    uint64_t before; /* the version from before those changes; or 0 */
};

static uint64_t age_of(const struct version *version)
{
    return greatest(version->number, version->before);
}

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
        if (age_of(&set[i]) < age_of(oldest))
            oldest = &set[i];
    }
    return oldest;
}

uint64_t versions_get(struct versions *versions, uint64_t ino, uint64_t seed,
                      uint64_t holder)
{
    struct version *version;
    uint64_t *number;

    if (versions->count == 0)
        versions->base = rng_mix(seed);
    if (versions->table == NULL)
        versions->table = mem_calloc(SETS * WAYS, sizeof(*versions->table));
    if (versions->table == NULL)
        return versions->base + ++versions->count;
    version = place_of(versions, ino);
    if (version->ino != ino)
        *version = (struct version){.ino = ino};
    number = holder != 0 && holder == version->writer ? &version->before
                                                      : &version->number;
    if (*number == 0)
        *number = ++versions->count;
    return versions->base + *number;
}

void versions_drop(struct versions *versions, uint64_t ino, uint64_t holder)
{
    struct version *version;

    if (versions->table == NULL)
        return;
    version = place_of(versions, ino);
    if (version->ino != ino)
        return;
    if (version->writer != holder)
        version->before = version->number;
    version->writer = holder;
    version->number = 0;
}
