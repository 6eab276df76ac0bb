/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Files without a name that clients have open: kept from the reaper under a
 * lease, which the client renews until its last close.
 *
 * The table is in memory. What was held before the start is added by the first
 * sweep of the reaper, for a client 0, and stays for a lease, in which time its
 * clients renew; until that sweep has ended, everything is taken for held.
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  a table that is full, or memory that is short, holds no more: such a
 *          file is logged, and goes as if nobody had it open.
 */
#ifndef CAPSTAN_SERVER_ORPHANS_H
#define CAPSTAN_SERVER_ORPHANS_H

#include "base/clock.h"

#include <stdint.h>

#define ORPHAN_LEASE_NS (3600 * NS_PER_SEC) /* a program may compute for long */

struct orphans;

/** @param max  holds, one for each file and client. @return 0 or -ENOMEM. */
int orphans_create(uint64_t now, unsigned max, struct orphans **orphans_out);
void orphans_destroy(struct orphans **orphans_p);

/** A client has it open: for another lease. */
void orphans_add(struct orphans *orphans, uint64_t ino, uint64_t client,
               uint64_t now);
void orphans_drop(struct orphans *orphans, uint64_t ino, uint64_t client);

/** Log that an open file cannot be kept, since a table holds its `max`. */
void orphans_log_full(uint64_t ino, unsigned max);

/** What was held before the start has been added. */
void orphans_settle(struct orphans *orphans);

/** Must it stay? */
bool orphans_has(struct orphans *orphans, uint64_t ino, uint64_t now);

#endif
