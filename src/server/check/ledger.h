/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The ledger: for each object of a target, a size that the object durably has.
 * An object that is gone with its checksums looks like a hole, and only this
 * record tells the two apart. The records lie in the name store
 * (meta/names_ledger.h), so they reach all copies and follow a move.
 *
 * The checksum layer says when a record rises and falls (store/sums/record.c).
 * A rise waits for nothing: it goes into the journal, and into the next of a few
 * commits a second. A *scan* at each start records the objects that have no
 * record yet, and finds the records that have no object.
 *
 * Any listed copy may take over with these records. So they change only while
 * every listed copy is in sync.
 *
 * Units    bytes, nanoseconds.
 * Threads  the target's reactor. All calls but the first allow NULL: a slice
 *          target has no ledger, since a slice without its seal is lost anyway.
 * Failure  a commit that fails is repeated; the requests in it fail.
 */
#ifndef CAPSTAN_SERVER_CHECK_LEDGER_H
#define CAPSTAN_SERVER_CHECK_LEDGER_H

#include "store/sums/sums.h"

struct ledger;
struct names_journal;
struct srv_target;

/** Create a ledger, before the objects and the names are opened.
 *  @return 0 or -ENOMEM. */
int ledger_create(struct srv_target *target, struct ledger **ledger_out);

/** Return the calls for the checksum layer. */
struct sums_ledger ledger_calls(struct ledger *ledger);

/** Return the journal, for the executor to open. The ledger closes it. */
struct names_journal *ledger_journal(struct ledger *ledger);

/** Fail all requests, now and later: the executor is gone. */
void ledger_stop(struct ledger *ledger);

/** Free it, after the objects are closed. */
void ledger_destroy(struct ledger **ledger_p);

/** Record all that is written without further delay, before an orderly end. */
void ledger_hurry(struct ledger *ledger);

/** True if no object that is known to lack a record is waiting for one. */
bool ledger_is_settled(const struct ledger *ledger);

/** Begin to record no further object, since the checksums will be flushed. */
void ledger_end_scan(struct ledger *ledger);

/**
 * Count the objects that were found lost since the start, and are still so.
 * @param ino_out  one of them, or 0.
 */
unsigned ledger_count_lost(const struct ledger *ledger, uint64_t *ino_out);

/** Forget those: a scrub has found none whose file has a name. */
void ledger_clear_lost(struct ledger *ledger);

/** @return things done. */
int ledger_poll(struct ledger *ledger, uint64_t now);
uint64_t ledger_next_timer(const struct ledger *ledger);

#endif
