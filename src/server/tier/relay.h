/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Relays pieces of absent files from movers to readers, in a column's memory.
 *
 * A reader's PULL of missing bytes makes a piece, or finds that of another
 * reader. A mover's PIECE_TAKE gets the piece, and PIECE_PUT brings its bytes.
 * It stays for a moment after it has been read, for late readers, and until
 * its mover has written it to the object.
 *
 * A column knows no inodes, so readers name owner, repository and geometry. Only
 * readers that name the same share a piece. The mover checks all of it at the
 * file's home, and only the file's owner can put bytes.
 *
 * Units    bytes, nanoseconds of the monotonic clock. Offsets are an object's.
 * Threads  the target's reactor.
 * Failure  pieces, their bytes and held requests are bounded; beyond that,
 *          readers are told to ask later. A restart loses nothing but time.
 */
#ifndef CAPSTAN_SERVER_TIER_RELAY_H
#define CAPSTAN_SERVER_TIER_RELAY_H

#include "server/data/uses.h"
#include "server/server.h"

/** @param uses  borrowed, for the readers' bytes. @return 0 or -ENOMEM. */
int relay_create(struct srv_target *target, struct uses *uses,
                 struct relay **relay_out);
/** Free *relay_p, if not NULL, and clear it. Held requests get no answer. */
void relay_destroy(struct relay **relay_p);

/** End holds that are over, and drop old pieces. @return things done. */
int relay_poll(struct relay *relay, uint64_t now);
uint64_t relay_next_timer(const struct relay *relay);

/** Answer a PULL, now or later. @param missing  bytes from its offset on that
 *  the object lacks; they may reach into the rest of the last block. */
void relay_pull(struct relay *relay, struct rpc_request *request,
                uint32_t missing);

/** Answer a PULL with the first of `ready` bytes. */
void relay_answer(struct srv_target *target, struct rpc_request *request,
                  enum proto_pulled answer, const void *bytes, uint32_t ready);

bool relay_has_mover(const struct relay *relay, uint32_t uid,
                     uint64_t repository);

/** True if a piece of the file is here that is to be kept. */
bool relay_has_piece(const struct relay *relay, uint64_t ino);

/** True if a mover writes a piece that has been here for age_ns or longer. */
bool relay_is_keeping(const struct relay *relay, uint64_t ino, uint64_t age_ns);

/** Add the pieces for which readers wait to a summary of fetches. */
void relay_summarize(const struct relay *relay,
                     struct proto_rep_tier_summary *rep);

/** Drop the pieces of a file that have arrived. */
void relay_forget(struct relay *relay, uint64_t ino);

/** On the names thread: give a file the turn of parts, unless it has that. */
int tier_begin_parts(struct names *names, struct inode *inode,
                     struct origin *origin);

#endif
