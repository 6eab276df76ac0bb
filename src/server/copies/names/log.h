/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The names log: replicates a primary's name store to its copies.
 *
 * The happy path: the executor (names/exec.h) opens its store through the log,
 * which numbers each committed batch and keeps its bytes until every copy has
 * it. Each copy gets the batches in order, in parts, one at a time: the caller
 * takes a part from names_log_next() to names_apply_submit() of the copy. No
 * operation's done() is called before the batch that it saw is acknowledged by
 * every copy that has everything, nor one with wants_sync before that is
 * durable there.
 *
 * A copy that is not whole is filled while the target serves: small steps in
 * the executor read what the store holds, key by key, into the same stream. No
 * result waits for it meanwhile, unless it falls far behind.
 *
 * To start a primary: names_log_create(); names_log_join() for each copy that
 * shall be in sync; names_exec_create() with the log. So copies get what the
 * opening itself writes, such as the move of the inode counter. To end:
 * names_exec_destroy(), then names_log_destroy(). A log serves one executor.
 *
 * A copy may differ from what its primary believes: it was away for a while, or
 * the primary lost power, or died with a batch that no copy has. Its first part
 * shows it: the copy refuses it with -ESTALE, for names_log_refused(). So one
 * that might be whole may always be tried as such first.
 *
 * Units    bytes.
 * Threads  the reactor. What the names thread appends is behind a lock.
 * Failure  without memory for it a part is put off: names_log_next() is false.
 */
#ifndef CAPSTAN_SERVER_COPIES_NAMES_LOG_H
#define CAPSTAN_SERVER_COPIES_NAMES_LOG_H

#include "meta/names_position.h"

#include <stddef.h>
#include <stdint.h>

#define NAMES_LOG_COPIES 4                /* a copy's number is below this */
#define NAMES_PART_BYTES (1u << 20)       /* of a part with several batches */
#define NAMES_PART_MAX ((size_t)64 << 20) /* of one with a single batch */

struct names_log;

/**
 * Create an empty log, without copies.
 *
 * @param run  not 0, and never the same at two openings of a primary, of this
 *             target or another copy of it; such as a hash of term and boot.
 * @return 0 or -ENOMEM.
 */
int names_log_create(uint64_t run, struct names_log **log_out);
/** Free *log_p and set it to NULL. A NULL *log_p is allowed. */
void names_log_destroy(struct names_log **log_p);

/**
 * Add a copy. From now on it gets every committed batch; unless is_whole, it is
 * also filled with the store's contents.
 */
void names_log_join(struct names_log *log, unsigned copy, bool is_whole);

/**
 * Let a copy rejoin that has refused a part with -ESTALE and reported its
 * position (names_apply_op.at). It gets the batches since then if they are
 * still in memory, else everything. In either case it is not whole before
 * names_log_is_whole() says so.
 */
void names_log_refused(struct names_log *log, unsigned copy,
                       const struct names_position *at);

/**
 * True if a copy at this position can catch up from the batches in memory.
 * Otherwise its names must be filled, and it is unusable meanwhile.
 */
bool names_log_reaches(const struct names_log *log,
                       const struct names_position *at);

/**
 * Remove a failed copy, so that no result waits for it. Harmless if it had not
 * joined.
 */
void names_log_leave(struct names_log *log, unsigned copy);

/** True if the copy durably holds every change that a client may have seen. */
bool names_log_is_whole(const struct names_log *log, unsigned copy);

/**
 * Return the error that stopped a copy's fill, or 0: the store could not be
 * read, or a commit failed. The copy must then leave and join again.
 */
int names_log_failure(const struct names_log *log, unsigned copy);

/* The next part for a copy. */
struct names_part {
    const uint8_t *bytes; /* until it is acknowledged or the copy leaves */
    size_t len;
    uint64_t number; /* of the part; differs from all others of this log */
    bool wants_sync; /* the copy knows that from the bytes */
};

/**
 * Get the next part to send; the same one until it is acknowledged.
 * @return false if there is none now; ask again after each names_exec_poll().
 */
bool names_log_next(struct names_log *log, unsigned copy,
                    struct names_part *part_out);

/** Record that the copy has applied a part. An older part is ignored. */
void names_log_acked(struct names_log *log, unsigned copy,
                     const struct names_part *part);

/** True if the device of the primary's name store has failed. */
bool names_log_has_failed(const struct names_log *log);

/** Return the bytes that the copy has not acknowledged. */
uint64_t names_log_behind(const struct names_log *log, unsigned copy);

#endif
