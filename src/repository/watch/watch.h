/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Exports a directory of the cluster as commits: all the time for `capstan sync
 * --watch`, or once for a sync to a repository that has some.
 *
 * Units, threads and failure as repository/sync/sync.h.
 */
#ifndef CAPSTAN_REPOSITORY_WATCH_WATCH_H
#define CAPSTAN_REPOSITORY_WATCH_WATCH_H

#include "repository/sync/sync.h"

/** Export until `capstan down` or a signal.
 *  @param ready_fd  gets a byte once that has begun, and is closed. @return 0 or -1. */
int sync_watch(struct sync *sync, int ready_fd);

/** Export the source as it is, as one commit. @return 0 or -1. */
int sync_commit(struct sync *sync);

#endif
