/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/data/uses.h"

#include "base/mem.h"
#include "base/rng.h"

#include <stdlib.h>

#define SETS 8192u
#define WAYS 8u

void uses_fini(struct uses *uses)
{
    free(uses->table);
}

/*
 * Return the object's slot, or the oldest of its set, which it would replace.
 */
static struct use *place_of(const struct uses *uses, uint64_t ino)
{
    struct use *set = &uses->table[rng_mix(ino) % SETS * WAYS], *oldest = set;

    for (unsigned i = 0; i < WAYS; i++) {
        if (set[i].ino == ino)
            return &set[i];
        if (set[i].at_ns < oldest->at_ns)
            oldest = &set[i];
    }
    return oldest;
}

struct use uses_get(const struct uses *uses, uint64_t ino)
{
    struct use use =
        uses->table != NULL ? *place_of(uses, ino) : (struct use){};

    return use.ino == ino ? use : (struct use){.at_ns = use.at_ns};
}

void uses_forget(struct uses *uses, uint64_t ino)
{
    struct use *use = uses->table != NULL ? place_of(uses, ino) : NULL;

    if (use != NULL && use->ino == ino)
        *use = (struct use){};
}

void uses_note(struct uses *uses, uint64_t ino, uint64_t bytes, uint64_t now)
{
    struct use *use;

    if (uses->table == NULL)
        uses->table = mem_calloc(SETS * WAYS, sizeof(*uses->table));
    if (uses->table == NULL)
        return;
    use = place_of(uses, ino);
    *use = (struct use){ino, bytes + (use->ino == ino ? use->bytes : 0), now};
}
