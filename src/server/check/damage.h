/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Counts the damaged blocks and checksum headers found on a target. The counts
 * are a record in its name store, so they survive restarts and takeovers. They
 * are cleared when a scrub has read the whole target without finding any.
 *
 * Threads  the target's reactor.
 * Failure  a record that cannot be written holds until the process ends.
 */
#ifndef CAPSTAN_SERVER_CHECK_DAMAGE_H
#define CAPSTAN_SERVER_CHECK_DAMAGE_H

#include "server/check/damage_state.h"

struct srv_target;

/** Initialize the counts from the values of the stored record. */
void damage_load(struct damage *damage, const uint64_t *values);

/** Add the object store's new checksum errors; store the counts if changed. */
void damage_look(struct srv_target *target);

/** Restart the count of damaged headers for a scrub from the first object. */
void damage_scrub_begins(struct srv_target *target);

/**
 * Clear the damage that a scrub has not found again. Called when a client
 * removes the record, because its scrub has found no damaged block.
 */
void damage_clear(struct srv_target *target);

#endif
