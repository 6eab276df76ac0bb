/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An inode number tells a directory's width. So the parent's number alone gives a
 * name's target. In return, the width is fixed at mkdir, and half of the inode
 * numbers are reserved.
 */
#include "base/placement.h"

#include "base/hash.h"

#include <assert.h>

struct fanout placement_fanout(uint64_t dir_ino, const uint16_t *targets,
                               unsigned n)
{
    unsigned width = ino_is_wide(dir_ino)
                         ? FANOUT_WIDE_MIN << (dir_ino >> INO_WIDTH_SHIFT & 7)
                         : FANOUT_MAX;

    assert(n > 0);
    return (struct fanout){targets, n, (unsigned)(hash_ino(dir_ino) % n),
                           n < width ? n : width};
}

uint64_t placement_wide_ino(uint64_t ino, unsigned width)
{
    uint64_t count = ino & (INO_WIDE - 1), doublings = 0;

    assert(!ino_is_wide(ino) && ino % 8 == 0);
    while (FANOUT_WIDE_MIN << doublings < width &&
           FANOUT_WIDE_MIN << doublings < FANOUT_WIDE_MAX)
        doublings++;
    ino = (ino - count) | INO_WIDE | doublings << INO_WIDTH_SHIFT | count / 8;
    return ino_is_splitting(ino) ? ino - (1ull << INO_WIDTH_SHIFT) : ino;
}

uint64_t placement_splitting_ino(uint64_t ino)
{
    uint64_t count = ino & (INO_WIDE - 1);

    assert(!ino_is_wide(ino) && ino % PLACEMENT_SPLITTING_NUMBERS == 0);
    return (ino - count) | INO_SPLITTING | count / PLACEMENT_SPLITTING_NUMBERS;
}

unsigned fanout_slot(const struct fanout *fanout, uint16_t target)
{
    unsigned low = 0, high = fanout->ntargets;

    while (low < high) {
        unsigned middle = (low + high) / 2;

        if (fanout->targets[middle] < target)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == fanout->ntargets || fanout->targets[low] != target)
        return fanout->ntargets;
    return (low + fanout->ntargets - fanout->start) % fanout->ntargets;
}

uint16_t placement_owner(uint64_t parent, const char *text, size_t len,
                         const uint16_t *targets, unsigned n)
{
    struct fanout fanout = placement_fanout(parent, targets, n);
    uint64_t hash = hash_name(parent, text, len);

    return fanout_target(&fanout, ino_is_wide(parent)
                                      ? fanout_index(&fanout, hash_place(hash))
                                      : (unsigned)(hash % fanout.count));
}

void placement_columns(uint16_t owner, const uint16_t *targets, unsigned n,
                       unsigned width, uint16_t *columns_out)
{
    unsigned at = 0;

    assert(width >= 1 && width <= n);
    while (targets[at] != owner)
        at++;
    for (unsigned i = 0; i < width; i++)
        columns_out[i] = targets[(at + i) % n];
}
