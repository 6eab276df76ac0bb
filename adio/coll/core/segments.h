/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The union of the runs of a node's ranks, as segments of the file that are
 * laid end to end. A position in them means the same byte on every rank.
 *
 * Units    bytes; offsets are in the file, positions in the segments.
 * Threads  pure; any.
 * Failure  see the calls.
 */
#ifndef CAPSTAN_ADIO_COLL_SEGMENTS_H
#define CAPSTAN_ADIO_COLL_SEGMENTS_H

#include "adio/coll/core/runs.h"

/* A segment ends at the next one's position. */
struct segment {
    uint64_t offset;
    uint64_t position;
};

/* Ascending, from position 0. all[n] closes them, with the offset UINT64_MAX. */
struct segments {
    struct segment *all;
    size_t n;
};

/* One rank's ascending runs, none of which overlap. Set the first two fields. */
struct segment_source {
    const struct coll_wire_run *run;
    const struct coll_wire_run *end;
    uint64_t offset; /* of the present block */
    uint64_t left;   /* blocks of the run, with that one */
};

struct segment_merge {
    struct segment_source *sources; /* used up by the merge */
    size_t nsources;
    uint64_t lo; /* every run ends after this offset */
    uint64_t hi;
    size_t room; /* segments, besides the closing one; at least 1 */
};

/* Positions from .. to - 1, and the memory that holds them. */
struct segment_slice {
    uint64_t from;
    uint64_t to;
    char *data;
};

/** Make bytes lo .. hi - 1 of the file the only segment. */
void segments_span(struct segments *segments, uint64_t lo, uint64_t hi);

/**
 * Unite the sources' bytes in lo .. hi - 1.
 * @return hi, or the offset of the first segment that has found no room.
 */
uint64_t segments_merge(struct segments *segments,
                        const struct segment_merge *merge);

/** Count the bytes below an offset. */
uint64_t segments_position(const struct segments *segments, uint64_t offset);

/** Return the offset of a position; UINT64_MAX at the end. */
uint64_t segments_offset(const struct segments *segments, uint64_t position);

/** Replace a list by the runs of a slice. @return 0 or -ENOMEM. */
int segments_list(const struct segments *segments,
                  const struct segment_slice *slice, struct coll_list *out);

/**
 * Copy the part of a slice that belongs to one of the united lists: into the
 * slice for a write, else out of it. @return bytes.
 */
uint64_t segments_copy(const struct segments *segments,
                       const struct segment_slice *slice,
                       const struct coll_list *mine, bool is_write);

#endif
