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

#include "server/mounts/file_locks.h"
#include "server/names/exec.h"

struct srv_target;

enum lease_mark { MARK_CLEAR, MARK_SETTING, MARK_SET, MARK_CLEARING };

struct mounts {
    struct names_op op; /* first: changes the mark */
    struct srv_target *target;
    struct file_locks locks;
    enum lease_mark mark;
    uint64_t reclaim_ns; /* until then earlier holders may come */
    uint64_t leased_ns;  /* when the last lease that was given ends */
    uint64_t present_ns; /* until then a mount may have any file open */
};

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
