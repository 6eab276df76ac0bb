/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Write marks: which bytes of an object have changed since a client set a mark.
 * An export learns from them that a file has only grown, or what it must copy
 * again.
 *
 * A mark has a few ranges, which cover at least the changed bytes. Marks are
 * kept in memory. One that is forgotten, as after a restart, counts as a change
 * of all bytes.
 *
 * Units    bytes of the object.
 * Threads  the target's reactor.
 * Failure  without memory no mark is kept.
 */
#ifndef CAPSTAN_SERVER_WRITE_MARKS_H
#define CAPSTAN_SERVER_WRITE_MARKS_H

#include <stdint.h>

#define WRITE_MARK_RANGES 4

struct write_mark {
    uint64_t ino; /* 0: the slot is free */
    uint64_t id;
    uint64_t used; /* when it was last set or found, by write_marks.uses */
    unsigned count;
    /* They ascend and do not touch. The last slot is room for an insertion. */
    struct write_range {
        uint64_t begin, end;
    } ranges[WRITE_MARK_RANGES + 1];
};

/* The table of marks. Zero it to initialize it. */
struct write_marks {
    struct write_mark *table; /* made for the first mark */
    uint64_t uses;
};

void write_marks_fini(struct write_marks *marks);

/** Set a mark, unless it exists. Another one may be forgotten for it. */
void write_marks_set(struct write_marks *marks, uint64_t ino, uint64_t id);

/** Find a mark. Setting its `ino` to 0 removes it. @return NULL if unknown. */
struct write_mark *write_marks_find(struct write_marks *marks, uint64_t ino,
                                    uint64_t id);

/** Add a range to all marks of an object. */
void write_marks_note(struct write_marks *marks, uint64_t ino, uint64_t begin,
                      uint64_t end);

#endif
