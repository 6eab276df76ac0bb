/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A set-associative table; a full set forgets its least recently used mark. A
 * target that nobody exports from has none, and its writes pay one comparison.
 */
#include "server/data/write_marks.h"

#include "base/mem.h"
#include "base/rng.h"

#include <stdlib.h>
#include <string.h>

#define SETS 4096u
#define WAYS 16u

void write_marks_fini(struct write_marks *marks)
{
    free(marks->table);
}

static struct write_mark *set_of(const struct write_marks *marks, uint64_t ino)
{
    return &marks->table[rng_mix(ino) % SETS * WAYS];
}

struct write_mark *write_marks_find(struct write_marks *marks, uint64_t ino,
                                    uint64_t id)
{
    for (unsigned i = 0; marks->table != NULL && ino != 0 && i < WAYS; i++) {
        struct write_mark *mark = &set_of(marks, ino)[i];

        if (mark->ino == ino && mark->id == id) {
            mark->used = ++marks->uses;
            return mark;
        }
    }
    return NULL;
}

void write_marks_set(struct write_marks *marks, uint64_t ino, uint64_t id)
{
    struct write_mark *set, *oldest;

    if (marks->table == NULL)
        marks->table = mem_calloc(SETS * WAYS, sizeof(*marks->table));
    if (marks->table == NULL || write_marks_find(marks, ino, id) != NULL)
        return;
    oldest = set = set_of(marks, ino);
    for (unsigned i = 1; i < WAYS && oldest->ino != 0; i++)
        if (set[i].ino == 0 || set[i].used < oldest->used)
            oldest = &set[i];
    *oldest = (struct write_mark){.ino = ino, .id = id, .used = ++marks->uses};
}

/* Join a range with the next one. */
static void join(struct write_mark *mark, unsigned index)
{
    struct write_range *range = &mark->ranges[index];

    if (range[1].end > range->end)
        range->end = range[1].end;
    mark->count--;
    memmove(range + 1, range + 2, (mark->count - index - 1) * sizeof(*range));
}

/* Insert a range. If that makes too many, join the two that lie closest. */
static void add(struct write_mark *mark, struct write_range range)
{
    struct write_range *all = mark->ranges;
    unsigned at = mark->count++, closest = 0;

    for (; at > 0 && all[at - 1].begin > range.begin; at--)
        all[at] = all[at - 1];
    all[at] = range;
    for (at = 0; at + 1 < mark->count;) {
        if (all[at + 1].begin <= all[at].end) {
            join(mark, at);
            continue;
        }
        if (all[at + 1].begin - all[at].end <
            all[closest + 1].begin - all[closest].end)
            closest = at;
        at++;
    }
    if (mark->count > WRITE_MARK_RANGES)
        join(mark, closest);
}

void write_marks_note(struct write_marks *marks, uint64_t ino, uint64_t begin,
                      uint64_t end)
{
    struct write_mark *set;

    if (marks->table == NULL || begin >= end)
        return;
    set = set_of(marks, ino);
    for (unsigned i = 0; i < WAYS; i++)
        if (set[i].ino == ino)
            add(&set[i], (struct write_range){begin, end});
}
