/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A server's part in `capstan balance`: it reports its disks on request (the
 * roll call, map/report.h), and deletes the copies that the map lists as its
 * `discards`, if the directory says that it is this server's (map/stored.h).
 * Only a target's own files are deleted, and then the directory if it is empty.
 *
 * Threads  the one that follows the map; deleting takes 200 ms a call at most.
 * Failure  logged. A directory that cannot be deleted stays.
 */
#ifndef CAPSTAN_SERVER_DISKS_H
#define CAPSTAN_SERVER_DISKS_H

#include "server/process/target_threads.h"

struct disks {
    uint64_t called, answered;  /* versions of the roll call */
    const struct cluster *tidy; /* the map whose discards are deleted */
};

/** Check the registry for a roll call. @return true if one is unanswered. */
bool disks_are_called(struct disks *disks, struct registry *registry);

/**
 * Continue deleting discards, and answer a pending roll call.
 * @param registry  NULL if it is unreachable.
 */
void disks_tend(struct disks *disks, const struct host *host,
                struct registry *registry);

#endif
