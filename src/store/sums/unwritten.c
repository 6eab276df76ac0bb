/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Remembers which of the newest files have no object yet, so that their removal needs
 * neither an orphan record nor the device.
 *
 * A word of the direct-mapped table holds the upper 48 bits of an inode number, and a bit
 * for each of 16 numbers in a row. Only the store's owner writes it. A number that has lost
 * its word counts as written.
 */
#include "store/sums/priv.h"

#include <assert.h>

#define GROUP 16u
#define BITS ((UINT64_C(1) << GROUP) - 1)

static_assert(UNWRITTEN_WORDS % (BITS / GROUP + 1) == 0,
              "a word tells its numbers exactly");

static _Atomic uint64_t *word_of(struct obj_store *base, uint64_t ino)
{
    return &((struct sums_store *)base)
                ->unwritten[ino / GROUP % UNWRITTEN_WORDS];
}

static uint64_t bit_of(uint64_t ino)
{
    return UINT64_C(1) << ino % GROUP;
}

static uint64_t bits_of(struct obj_store *base, uint64_t ino)
{
    uint64_t word = *word_of(base, ino);

    return (word & ~BITS) == (ino & ~BITS) ? word & BITS : 0;
}

bool sums_is_unwritten(struct obj_store *base, uint64_t ino)
{
    return (bits_of(base, ino) & bit_of(ino)) != 0;
}

void unwritten_add(struct obj_store *base, uint64_t ino)
{
    *word_of(base, ino) = (ino & ~BITS) | bits_of(base, ino) | bit_of(ino);
    obj_over_fresh(base, ino);
}

void unwritten_remove(struct obj_store *base, uint64_t ino)
{
    if (sums_is_unwritten(base, ino))
        *word_of(base, ino) &= ~bit_of(ino);
}
