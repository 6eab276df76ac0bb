/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Changes in flight: changes of objects that some copies of a target may have
 * and others not. If another copy begins to serve, it fills their objects anew.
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
    } at[IN_FLIGHT_MAX]; /* by number */
    uint64_t crowd_end;  /* number of the last change that had no slot */
    struct dirty_map crowd; /* the lanes of the changes that had none */
};

/** Below all numbers of a term. */
static inline uint64_t in_flight_start(uint64_t term)
{
    return term << 44;
}

void in_flight_add(struct in_flight *in_flight, uint64_t number, uint64_t ino);

/** All changes below have ended everywhere. A lower floor changes nothing. */
void in_flight_end(struct in_flight *in_flight, uint64_t floor);

/** Any object may differ, until a floor comes: a primary has taken note then. */
void in_flight_doubt_all(struct in_flight *in_flight);

/** This object differs, until a floor of a later term comes. */
void in_flight_doubt(struct in_flight *in_flight, uint64_t ino, uint64_t term);

/** The lanes of all that have not ended. */
void in_flight_lanes(const struct in_flight *in_flight,
                     struct dirty_map *lanes);

bool in_flight_any(const struct in_flight *in_flight);

#endif
