/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/record/in_flight.h"

void in_flight_add(struct in_flight *in_flight, uint64_t number, uint64_t ino)
{
    unsigned slot = (unsigned)(number % IN_FLIGHT_MAX);

    if (number < in_flight->floor)
        return;
    if (in_flight->at[slot].number >= in_flight->floor &&
        in_flight->at[slot].number != number &&
        in_flight->at[slot].number != 0) {
        dirty_map_add(&in_flight->crowd, lane_of(ino));
        if (number > in_flight->crowd_end)
            in_flight->crowd_end = number;
        return;
    }
    in_flight->at[slot].ino = ino;
    __atomic_store_n(&in_flight->at[slot].number, number, __ATOMIC_RELEASE);
}

void in_flight_end(struct in_flight *in_flight, uint64_t floor)
{
    if (floor <= in_flight->floor)
        return;
    in_flight->floor = floor;
    if (in_flight->crowd.count > 0 && in_flight->crowd_end < floor)
        dirty_map_clear(&in_flight->crowd);
}

void in_flight_doubt_all(struct in_flight *in_flight)
{
    in_flight->floor = in_flight->crowd_end = 0;
    dirty_map_fill(&in_flight->crowd);
}

void in_flight_doubt(struct in_flight *in_flight, uint64_t ino, uint64_t term)
{
    in_flight->crowd_end = in_flight_start(term + 1) - 1;
    dirty_map_add(&in_flight->crowd, lane_of(ino));
}

void in_flight_lanes(const struct in_flight *in_flight, struct dirty_map *lanes)
{
    for (unsigned i = 0; i < IN_FLIGHT_MAX; i++)
        if (in_flight->at[i].number != 0 &&
            in_flight->at[i].number >= in_flight->floor)
            dirty_map_add(lanes, lane_of(in_flight->at[i].ino));
    dirty_map_merge(lanes, &in_flight->crowd);
}

bool in_flight_any(const struct in_flight *in_flight)
{
    for (unsigned i = 0; i < IN_FLIGHT_MAX; i++)
        if (in_flight->at[i].number != 0 &&
            in_flight->at[i].number >= in_flight->floor)
            return true;
    return in_flight->crowd.count > 0;
}
