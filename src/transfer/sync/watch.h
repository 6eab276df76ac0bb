/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The state that `capstan sync --watch` keeps from one listing of its source (a
 * "look") to the next.
 *
 * Units    looks, which are two seconds and a pass apart.
 * Threads  one.
 * Failure  -
 */
#ifndef CAPSTAN_TRANSFER_SYNC_WATCH_H
#define CAPSTAN_TRANSFER_SYNC_WATCH_H

#include "transfer/sync/sync.h"

/* How long files wait for another one that may or may not belong to them. */
#define WATCH_PATIENCE_LOOKS 30
/* After so many looks in a row that miss a version, hurry.c takes over. */
#define WATCH_HURRY_LOOKS 2

struct watch {
    struct inventory known;
    char **lost; /* keys of markers that have left the source */
    size_t lost_count, lost_room;
    bool is_staged; /* the source began as a copy of the destination */
    unsigned looks_since_failure;
    unsigned misses; /* looks in a row at which a waiting file was overtaken */
    struct holds *holds;    /* see hold.h */
    _Atomic bool is_outrun; /* a file has changed during its export */
    bool lacks_room;        /* for snapshots */
    bool is_newest_first, has_put_off; /* see newest.c */
    bool has_lost; /* a name has vanished since the previous look */
    bool is_behind, is_unreachable, is_hurried;
    uint64_t closes_due_ns; /* the last pass waits so long for open files */
    bool is_last;           /* `capstan down` has asked for this pass */
};

/** Hold the files that wait, right after a listing.
 *  @return true if they may be exported together, should they rest. */
bool hurry_begin(struct sync *sync);

/** After the rest, make those files due. @return false if one has changed. */
bool hurry_end(struct sync *sync);

#endif
