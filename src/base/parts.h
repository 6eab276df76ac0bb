/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The parts of a directory that splits as it grows.
 *
 * Such a directory has the fan-out of the widest kind: one *slot* for each target,
 * with one range of places (base/placement.h). A *part* is a run of slots whose
 * entries lie at one of those slots' targets, its *owner*. The directory begins as
 * one part. A split cuts a part into at most PART_CHILDREN, one of which stays with
 * the owner. Parts never merge, and a part of one slot is *final*.
 *
 * So all possible parts form a tree, which follows from the count of slots alone.
 * A target knows only its own part, by the depth in that tree (as in GIGA+, Patil
 * and Gibson, FAST 2011).
 *
 * Units    slots, counted from 0.
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_PARTS_H
#define CAPSTAN_BASE_PARTS_H

#include "base/placement.h"

#define PART_CHILDREN 8u
#define PART_DEPTH_MAX 4u

struct part {
    unsigned first, count; /* its slots */
    unsigned owner;        /* one of them */
    unsigned depth;
    unsigned number; /* differs for each part of the tree */
};

static inline struct part part_root(unsigned nslots)
{
    return (struct part){.count = nslots};
}

static inline bool part_is_final(const struct part *part)
{
    return part->count == 1;
}

static inline bool part_has(const struct part *part, unsigned slot)
{
    return slot - part->first < part->count;
}

static inline unsigned part_children(const struct part *part)
{
    return part->count < PART_CHILDREN ? part->count : PART_CHILDREN;
}

/** @param index  below part_children() of a part that is not final. */
struct part part_child(const struct part *part, unsigned index);

/** Return the index of the child that has one of the part's slots. */
unsigned part_child_index(const struct part *part, unsigned slot);

/** Return the child that has one of the part's slots. */
static inline struct part part_descend(const struct part *part, unsigned slot)
{
    return part_child(part, part_child_index(part, slot));
}

/** Return the part that has a slot at a depth, or the final one above that. */
struct part part_at(unsigned nslots, unsigned slot, unsigned depth);

/** Return the depth of the first part that a slot owns. */
unsigned part_first_depth(unsigned nslots, unsigned slot);

/* The owners that a walk over a directory's parts has yet to visit. It begins with
 * slot 0. */
struct part_set {
    uint64_t bits[FANOUT_WIDE_MAX / 64];
};

static inline void part_set_add(struct part_set *set, unsigned slot)
{
    set->bits[slot / 64] |= 1ull << slot % 64;
}

/** Add the owners of all parts that a slot has split off to reach its depth. */
void part_set_add_children(struct part_set *set, unsigned nslots, unsigned slot,
                           unsigned depth);

unsigned part_set_count(const struct part_set *set);

/** Take the lowest slot out. @return false if the set is empty. */
bool part_set_take(struct part_set *set, unsigned *slot_out);

#endif
