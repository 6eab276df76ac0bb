/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A target's state for mounts, kept in memory under leases: their locks, and
 * the removed files that they have open.
 *
 * A mark in the name store says that leases may be outstanding. A server that
 * finds it at its start grants no new lock for one lease period, in which
 * holders reclaim theirs. So a target that has given no leases lately serves
 * locks at once.
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  only the errors of the messages.
 */
#ifndef CAPSTAN_SERVER_MOUNTS_MOUNTS_H
#define CAPSTAN_SERVER_MOUNTS_MOUNTS_H

#include "server/mounts/mounts_state.h"

/** Initialize the state. @param has_mark  the name store had it when opened. */
void mounts_init(struct srv_target *target, bool has_mark);
void mounts_fini(struct mounts *mounts);

/** Count mounts as active for one lease period: one may be opening a file. */
void mounts_see(struct mounts *mounts);

/** True if mounts are active, so that a removed file needs a grace period. */
bool mounts_are_present(const struct mounts *mounts);

/** Clear the mark when all leases have ended. @return things done. */
int mounts_poll(struct mounts *mounts, uint64_t now);
uint64_t mounts_next_timer(const struct mounts *mounts);

#endif
