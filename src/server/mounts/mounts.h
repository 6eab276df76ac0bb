/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a target keeps for mounts, under leases and in memory: their locks, and
 * the removed files that they have open. Both need level 1.
 *
 * A mark in the names says that leases may be out. A server that finds it at its
 * start grants no new lock for the time of a lease, in which holders reclaim
 * theirs. So a target that has given no leases lately serves locks at once.
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  none but those of the messages.
 */
#ifndef CAPSTAN_SERVER_MOUNTS_MOUNTS_H
#define CAPSTAN_SERVER_MOUNTS_MOUNTS_H

#include "server/mounts/mounts_state.h"

/** @param has_mark  the names had it when they were opened. */
void mounts_init(struct srv_target *target, bool has_mark);
void mounts_fini(struct mounts *mounts);

/** A mount has sent a request, perhaps to open a file. */
void mounts_see(struct mounts *mounts);

/** Must a file that loses its last name now stay for a grace period? */
bool mounts_are_present(const struct mounts *mounts);

/** Clear the mark when all leases have ended. @return things done. */
int mounts_poll(struct mounts *mounts, uint64_t now);
uint64_t mounts_next_timer(const struct mounts *mounts);

#endif
