/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The life cycle of a server, without signals and sleeps: it chooses a map
 * (map.h), opens its targets (target_threads.h), and then follows the map and
 * reports its disks (disks.h). The program and the simulation both run this.
 *
 * Threads  one at a time; a call blocks for some seconds at most.
 * Failure  logged where it is decided.
 */
#ifndef CAPSTAN_SERVER_PROCESS_FOLLOWER_H
#define CAPSTAN_SERVER_PROCESS_FOLLOWER_H

#include "server/process/disks.h"
#include "server/process/map.h"

#define FOLLOWER_TURN_NS (500 * NS_PER_MS) /* the pause before each turn */

struct follower {
    struct host *host;
    struct map map;
    struct disks disks;
    unsigned turns;
    unsigned eager_turns; /* so many more turns all look at the map */
};

/**
 * Start a server. Call follower_stop() also if it fails.
 *
 * @param host  borrowed; it has its name and the map of its cluster file.
 * @param file  the name of that file; borrowed.
 * @return 0, or as map_open() and target_threads_start().
 */
int follower_start(struct follower *follower, struct host *host,
                   const char *file);

/**
 * Run one turn: follow the map, start and end targets, and tend the disks.
 * @return false if the server must stop, because it was removed from the
 *         cluster, or the cluster was restored without it.
 */
bool follower_turn(struct follower *follower);

/** Drain and close the targets. */
void follower_stop(struct follower *follower);

#endif
