/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Exports a directory of the cluster as commits: all the time for `capstan sync
 * --watch`, or once for a sync to a repository that has some.
 *
 * Units, threads and failure as repository/sync/sync.h.
 */
#ifndef CAPSTAN_REPOSITORY_WATCH_WATCH_H
#define CAPSTAN_REPOSITORY_WATCH_WATCH_H

#include "repository/watch/commit.h"

struct watch_cuts {
    struct committer *committer;
    struct cutter *cutter;
    struct cut *last, *pending; /* `pending` may be NULL */
};

/* Lets movers evict what is committed: agents/mover/offers.h. */
struct watch_evictor {
    /** Called after each look. @return true if writers need a forced cut. */
    bool (*must_force)(struct watch_evictor *evictor,
                       const struct cutter *cutter, enum choice choice,
                       bool is_failing);
    /** Called whenever no export runs, and after the last. */
    void (*tend)(struct watch_evictor *evictor, const struct watch_cuts *cuts);
    _Atomic bool is_starved; /* writers have waited for room for seconds */
};

/** Export until `capstan down` or a signal.
 *  @param ready_fd  gets a byte once that has begun, and is closed. @return 0 or -1. */
int sync_watch(struct sync *sync, int ready_fd);

/** Export the source as it is, as one commit. @return 0 or -1. */
int sync_commit(struct sync *sync);

#endif
