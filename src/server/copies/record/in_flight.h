/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Flights: changes of objects that are under way, and so may be on some copies
 * of a target and not on others. Should another copy begin to serve, their
 * objects are filled anew.
 *
 * The one that serves numbers the changes, and tells the others the number
 * below which all have ended. Each copy keeps those that it has seen from there
 * on, in memory that outlives the process.
 *
 * Threads  none of its own.
 * Failure  none: where there is no room for a change, its lane stands for it.
 */
#ifndef CAPSTAN_SERVER_COPIES_RECORD_IN_FLIGHT_H
#define CAPSTAN_SERVER_COPIES_RECORD_IN_FLIGHT_H

#include "server/copies/record/dirty_map.h"

#define FLIGHTS 2048u

struct flights {
    uint64_t floor; /* all changes below have ended */
    struct {
        uint64_t number; /* set last; below the floor: free */
        uint64_t ino;
    } at[FLIGHTS];      /* by number */
    uint64_t crowd_end; /* the last of those that found no room: */
    struct lane_set crowd;
};

/** Below all numbers of a term. */
static inline uint64_t flights_start(uint64_t term)
{
    return term << 44;
}

void flights_add(struct flights *flights, uint64_t number, uint64_t ino);

/** All changes below have ended everywhere. A lower floor changes nothing. */
void flights_end(struct flights *flights, uint64_t floor);

/** Any object may differ, until a floor comes: a primary has taken note then. */
void flights_doubt_all(struct flights *flights);

/** This object differs, until a floor of a later term comes. */
void flights_doubt(struct flights *flights, uint64_t ino, uint64_t term);

/** The lanes of all that have not ended. */
void flights_lanes(const struct flights *flights, struct lane_set *lanes);

bool flights_any(const struct flights *flights);

#endif
