/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tracks changes in flight: changes of objects that some copies of a target may
 * have and others not. If another copy begins to serve, it fills their objects
 * anew.
 *
 * The primary numbers the changes, and tells the others the floor: the number
 * below which all have ended. Each copy keeps those that it has seen from there
 * on, in memory that outlives the process.
 *
 * Threads  none of its own.
 * Failure  none: where there is no room for a change, its lane stands for it.
 */
#ifndef CAPSTAN_SERVER_COPIES_RECORD_IN_FLIGHT_H
#define CAPSTAN_SERVER_COPIES_RECORD_IN_FLIGHT_H

#include "server/copies/record/dirty_map.h"

#define IN_FLIGHT_MAX 2048u

struct in_flight {
    uint64_t floor; /* all changes below have ended */
    struct {
        uint64_t number; /* set last; below the floor: free */
        uint64_t ino;
    } at[IN_FLIGHT_MAX];    /* by number */
    uint64_t crowd_end;     /* number of the last change that had no slot */
    struct dirty_map crowd; /* the lanes of the changes that had none */
};

/** Return a number below those of all changes of a term. */
static inline uint64_t in_flight_start(uint64_t term)
{
    return term << 44;
}

void in_flight_add(struct in_flight *in_flight, uint64_t number, uint64_t ino);

/**
 * Raise the floor: all changes below it have ended on all copies. A lower floor
 * is ignored.
 */
void in_flight_end(struct in_flight *in_flight, uint64_t floor);

/**
 * Count every lane as in flight until the next floor, by which time a primary
 * has recorded them.
 */
void in_flight_doubt_all(struct in_flight *in_flight);

/** Count an object as in flight until the floor of a later term arrives. */
void in_flight_doubt(struct in_flight *in_flight, uint64_t ino, uint64_t term);

/** Add the lanes of all changes in flight to `lanes`. */
void in_flight_lanes(const struct in_flight *in_flight,
                     struct dirty_map *lanes);

bool in_flight_any(const struct in_flight *in_flight);

#endif
