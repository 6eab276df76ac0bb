/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/record/in_flight.h"

void flights_add(struct flights *flights, uint64_t number, uint64_t ino)
{
    unsigned slot = (unsigned)(number % FLIGHTS);

    if (number < flights->floor)
        return;
    if (flights->at[slot].number >= flights->floor &&
        flights->at[slot].number != number && flights->at[slot].number != 0) {
        lane_add(&flights->crowd, lane_of(ino));
        if (number > flights->crowd_end)
            flights->crowd_end = number;
        return;
    }
    flights->at[slot].ino = ino;
    __atomic_store_n(&flights->at[slot].number, number, __ATOMIC_RELEASE);
}

void flights_end(struct flights *flights, uint64_t floor)
{
    if (floor <= flights->floor)
        return;
    flights->floor = floor;
    if (flights->crowd.count > 0 && flights->crowd_end < floor)
        lanes_clear(&flights->crowd);
}

void flights_doubt_all(struct flights *flights)
{
    flights->floor = flights->crowd_end = 0;
    lanes_fill(&flights->crowd);
}

void flights_doubt(struct flights *flights, uint64_t ino, uint64_t term)
{
    flights->crowd_end = flights_start(term + 1) - 1;
    lane_add(&flights->crowd, lane_of(ino));
}

void flights_lanes(const struct flights *flights, struct lane_set *lanes)
{
    for (unsigned i = 0; i < FLIGHTS; i++)
        if (flights->at[i].number != 0 &&
            flights->at[i].number >= flights->floor)
            lane_add(lanes, lane_of(flights->at[i].ino));
    lanes_add(lanes, &flights->crowd);
}

bool flights_any(const struct flights *flights)
{
    for (unsigned i = 0; i < FLIGHTS; i++)
        if (flights->at[i].number != 0 &&
            flights->at[i].number >= flights->floor)
            return true;
    return flights->crowd.count > 0;
}
