/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Damage that a target knows of. It is a record in its names, so it outlasts
 * restarts and takeovers, and it ends when a scrub has read the whole target
 * without finding any.
 *
 * Threads  the target's reactor.
 * Failure  a record that cannot be written holds until the process ends.
 */
#ifndef CAPSTAN_SERVER_CHECK_DAMAGE_H
#define CAPSTAN_SERVER_CHECK_DAMAGE_H

#include "server/check/damage_state.h"

struct srv_target;

/** Take the values of the record. */
void damage_load(struct damage *damage, const uint64_t *values);

/** Add what the store has found, and write the record if it has changed. */
void damage_look(struct srv_target *target);

/** A scrub begins at the first object. */
void damage_scrub_begins(struct srv_target *target);

/** A client has removed the record: its scrub has found no damaged block. */
void damage_clear(struct srv_target *target);

#endif
