/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Makes committed outputs evictable, for `capstan sync --watch --on-demand`. It offers
 * them to the movers when room gets short. While a target is full, it has the watcher
 * commit at once, and lets writers wait for that.
 *
 * Units    bytes, nanoseconds.
 * Threads  the watcher's cutter, and one of its own that looks at the targets.
 * Failure  a file that cannot be offered stays in the cluster.
 */
#ifndef CAPSTAN_AGENTS_MOVER_OFFERS_H
#define CAPSTAN_AGENTS_MOVER_OFFERS_H

#include "repository/watch/watch.h"

/** @param is_for_all  the last commit offers all files, for a later job.
 *  @return NULL on failure (said). */
struct watch_evictor *offers_start(const struct sync_options *options,
                                   bool is_for_all);

/** NULL is allowed. */
void offers_stop(struct watch_evictor *evictor);

#endif
