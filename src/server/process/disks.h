/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a server does for `capstan balance`: it reports its disks when the roll
 * is called (map/report.h), and deletes the copies that the map lists as its
 * `discards`, if the directory says that it is this server's (map/stored.h). Only
 * what a target makes is deleted, and then the directory if it is empty.
 *
 * Threads  the one that follows the map; deleting takes 200 ms a call at most.
 * Failure  logged. A directory that cannot be deleted stays.
 */
#ifndef CAPSTAN_SERVER_DISKS_H
#define CAPSTAN_SERVER_DISKS_H

#include "server/process/target_threads.h"

struct disks {
    uint64_t called, answered; /* versions of the roll call */
    const struct cluster *tidy; /* the map whose discards are deleted */
};

/** Look for a roll call. @return is one to be answered? */
bool disks_are_called(struct disks *disks, struct registry *registry);

/** Go on deleting, and answer. @param registry  NULL: none answers. */
void disks_tend(struct disks *disks, const struct host *host,
                struct registry *registry);

#endif
