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

#include "server/names/exec.h"

struct srv_target;

enum damage_kind { DAMAGE_BLOCKS, DAMAGE_SUMS, DAMAGE_KINDS };

/* A zeroed one knows of none. */
struct damage {
    struct names_op op; /* first */
    uint64_t known[DAMAGE_KINDS];
    uint64_t counted[DAMAGE_KINDS]; /* by the store, at the last look */
    uint64_t sums_in_scrub;         /* found since the last one began */
    uint64_t stored[DAMAGE_KINDS];  /* in the record, or on their way there */
    bool is_storing;
};

/** Take the values of the record. */
void damage_load(struct damage *damage, const uint64_t *values);

/** Add what the store has found, and write the record if it has changed. */
void damage_look(struct srv_target *target);

/** A scrub begins at the first object. */
void damage_scrub_begins(struct srv_target *target);

/** A client has removed the record: its scrub has found no damaged block. */
void damage_clear(struct srv_target *target);

#endif
