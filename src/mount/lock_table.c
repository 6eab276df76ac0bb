/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/lock_table.h"

#include "base/mem.h"

#include <errno.h>
#include <stdlib.h>

static bool is_same_owner(const struct held_lock *a, const struct held_lock *b)
{
    return a->owner == b->owner &&
           !((a->range.flags ^ b->range.flags) & FILE_LOCK_FLOCK);
}

static bool is_shared(const struct held_lock *lock)
{
    return (lock->range.flags & FILE_LOCK_SHARED) != 0;
}

static bool overlap(const struct file_lock *a, const struct file_lock *b)
{
    return a->first <= b->last && b->first <= a->last;
}

const struct held_lock *lock_table_find(const struct lock_table *table,
                                        const struct held_lock *wanted)
{
    const struct held_lock *closing = NULL;

    for (size_t i = 0; i < table->count; i++) {
        const struct held_lock *held = &table->locks[i];

        if (is_same_owner(held, wanted) ||
            !file_locks_conflict(&held->range, &wanted->range))
            continue;
        if (!(held->range.flags & FILE_LOCK_CLOSING))
            return held;
        closing = held;
    }
    return closing;
}

/*
 * True if the owner's locks cover the range, at least as strongly. They never
 * overlap each other, so their lengths add up. Offsets are below 2^63.
 */
bool lock_table_covers(const struct lock_table *table,
                       const struct held_lock *wanted)
{
    const struct file_lock *range = &wanted->range;
    uint64_t missing = range->last - range->first + 1;

    for (size_t i = 0; i < table->count; i++) {
        const struct held_lock *held = &table->locks[i];
        uint64_t first = held->range.first, last = held->range.last;

        if (is_same_owner(held, wanted) && overlap(&held->range, range) &&
            (is_shared(wanted) || !is_shared(held)))
            missing -= (last < range->last ? last : range->last) -
                       (first > range->first ? first : range->first) + 1;
    }
    return missing == 0;
}

bool lock_table_would_shrink(const struct lock_table *table,
                             const struct held_lock *wanted, bool is_unlock)
{
    for (size_t i = 0; i < table->count; i++) {
        const struct held_lock *held = &table->locks[i];

        if (is_same_owner(held, wanted) &&
            overlap(&held->range, &wanted->range) &&
            (is_unlock || (is_shared(wanted) && !is_shared(held))))
            return true;
    }
    return false;
}

static bool touch(const struct file_lock *a, const struct file_lock *b)
{
    return a->first <= b->last + 1 && b->first <= a->last + 1;
}

/* Add the parts of a lock that lie outside a range. */
static void add_rest(struct lock_table *table, const struct held_lock *held,
                     const struct file_lock *range)
{
    if (held->range.first < range->first) {
        table->locks[table->count] = *held;
        table->locks[table->count++].range.last = range->first - 1;
    }
    if (held->range.last > range->last) {
        table->locks[table->count] = *held;
        table->locks[table->count++].range.first = range->last + 1;
    }
}

int lock_table_set(struct lock_table *table, const struct held_lock *wanted,
                   bool is_unlock, size_t count_max)
{
    /* At most one lock is split, and one is added. */
    struct lock_table next = {mem_calloc(table->count + 2, sizeof(*wanted)), 0};
    struct held_lock merged = *wanted;

    if (next.locks == NULL)
        return -ENOLCK;
    for (size_t i = 0; i < table->count; i++) {
        const struct held_lock *held = &table->locks[i];
        bool is_own = is_same_owner(held, wanted);

        if (is_own && !is_unlock && is_shared(held) == is_shared(wanted) &&
            touch(&held->range, &wanted->range)) {
            if (held->range.first < merged.range.first)
                merged.range.first = held->range.first;
            if (held->range.last > merged.range.last)
                merged.range.last = held->range.last;
        } else if (is_own && overlap(&held->range, &wanted->range)) {
            add_rest(&next, held, &wanted->range);
        } else {
            next.locks[next.count++] = *held;
        }
    }
    if (!is_unlock)
        next.locks[next.count++] = merged;
    if (next.count > count_max) {
        free(next.locks);
        return -ENOLCK;
    }
    free(table->locks);
    *table = next;
    return 0;
}

bool lock_table_close(struct lock_table *table, uint64_t owner,
                      const struct lock_user *user)
{
    size_t kept = 0;
    bool has_changed = false;

    for (size_t i = 0; i < table->count; i++) {
        struct held_lock held = table->locks[i];

        if (held.owner == owner && !(held.range.flags & FILE_LOCK_FLOCK)) {
            has_changed = true;
            continue;
        }
        if (held.user == user && !(held.range.flags & FILE_LOCK_CLOSING)) {
            held.range.flags |= FILE_LOCK_CLOSING;
            has_changed = true;
        }
        table->locks[kept++] = held;
    }
    table->count = kept;
    return has_changed;
}

bool lock_table_release(struct lock_table *table, const struct lock_user *user)
{
    size_t kept = 0, before = table->count;

    for (size_t i = 0; i < before; i++)
        if (table->locks[i].user != user)
            table->locks[kept++] = table->locks[i];
    table->count = kept;
    return kept < before;
}
