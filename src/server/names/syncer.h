/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The thread that syncs a name store for operations which change nothing, while the
 * store goes on. So no lookup waits for another client's flush, and all that come
 * during one sync share the next.
 *
 * Units    none.
 * Threads  the reactor calls all of this.
 * Failure  an operation gets the code of its sync.
 */
#ifndef CAPSTAN_SERVER_NAMES_SYNCER_H
#define CAPSTAN_SERVER_NAMES_SYNCER_H

#include "server/names/batch.h"

struct names_syncer;

/**
 * Start the thread.
 * @param batch     borrowed; its store must have kv_sync_beside().
 * @param event_fd  written when operations have ended.
 * @return 0, -ENOMEM or -EAGAIN.
 */
int names_syncer_start(struct names_batch *batch, int event_fd,
                       struct names_syncer **syncer_out);

/** Wait for the sync under way, and forget the operations. NULL is allowed. */
void names_syncer_stop(struct names_syncer **syncer_p);

/** Take those operations out of a queue that have run and still need their sync.
 *  @return how many. */
unsigned names_syncer_take(struct names_syncer *syncer,
                           struct names_queue *queue);

/** Append the operations whose sync has ended to a queue. */
void names_syncer_collect(struct names_syncer *syncer,
                          struct names_queue *queue);

#endif
