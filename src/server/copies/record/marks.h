/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Marks: sequence numbers that show how up to date a copy of a target is.
 *
 * A backup or a snapshot keeps a copy's id, so an id proves nothing. The
 * primary therefore numbers every message to a copy that has joined, beacons
 * included, from the start of its term. A copy's mark is the highest number
 * that it has sent or received. Marks only rise, also from term to term.
 *
 * Copies remember the marks that the others have confirmed, and the view in the
 * registry has them as of its last change. A copy whose mark is below one that
 * it has confirmed was put back to an earlier state. It is stale: it does not
 * serve, and is compared in full when it joins.
 *
 * Marks are plain memory that the record's file maps. They are exact until the
 * machine loses power; then they are those of record_keep(), or later ones.
 *
 * Threads  the target's reactor.
 * Failure  none.
 */
#ifndef CAPSTAN_SERVER_COPIES_RECORD_MARKS_H
#define CAPSTAN_SERVER_COPIES_RECORD_MARKS_H

#include "proto/proto.h"
#include "map/cluster.h"

#include <stdint.h>

#define MARK_TERM_SHIFT 44

struct copy_marks {
    uint64_t own;
    uint64_t kept;      /* `own` at the last record_keep() */
    uint64_t published; /* `own` in the last view that it wrote as primary */
    uint64_t is_stale;  /* 1: it lacks something that it has confirmed */
    uint64_t has_gaps;  /* 1: it is stale or being filled */
    uint64_t complete;  /* with gaps: it has everything up to this mark */
    uint64_t contact_wall_ns;       /* its last beacon; 0: unknown */
    uint64_t confirmed[COPIES_MAX]; /* by the others, by number */
    /* Of a primary: `own` before it began to serve, until it has met that copy,
     * which may prove it stale; else 0. */
    uint64_t unproven[COPIES_MAX];
};

/** Return a value below all marks of a term. */
static inline uint64_t mark_of_term(uint64_t term)
{
    return term << MARK_TERM_SHIFT;
}

static inline void mark_raise(uint64_t *mark, uint64_t to)
{
    if (*mark < to)
        *mark = to;
}

/** Return the mark up to which the copy has everything. */
static inline uint64_t marks_progress(const struct copy_marks *marks)
{
    return marks->has_gaps ? marks->complete : marks->own;
}

/** Record that the copy may lack changes above this mark. */
void marks_set_gaps(struct copy_marks *marks, uint64_t complete);

/** Record that the copy has everything, and is not stale. */
void marks_set_whole(struct copy_marks *marks);

/** Encode the marks of all copies for a message. @return the bytes at `at`. */
struct proto_bytes marks_encode(const struct copy_marks *marks, unsigned self,
                                uint8_t at[PROTO_COPIES_MAX]);

/** Decode one copy's mark from such bytes; 0 if it is missing. */
uint64_t marks_decode(const struct proto_bytes *bytes, unsigned copy);

#endif
