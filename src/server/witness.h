/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Witnesses: other targets remember that a target has held data, so that an
 * empty directory in its place, as below a missing mount, is never served.
 *
 * The names of a target have a lineage: a generation and a random id, made with
 * the store and copied with it. A few other targets keep it as a record in their
 * own names (RECORD_PUT).
 *
 * - A new store serves once all its witnesses have said that they know no other
 *   lineage, and have taken its own.
 * - A store in use serves at once, and renews the records meanwhile. Without
 *   copies it first gives its witnesses a moment to object.
 * - A store counts its starts, and its witnesses keep the count. One that knows
 *   of a later start objects: the store was put back from an earlier time than
 *   the witness's.
 * - A store that a witness objects to serves nothing and fills no copy, until
 *   an administrator promotes it by force. That begins a later generation, to
 *   which the data that were given up then yield.
 *
 * The only target of a cluster has no witness.
 *
 * Threads  the target's reactor.
 * Failure  requests are refused with the reason and the remedy.
 */
#ifndef CAPSTAN_SERVER_WITNESS_H
#define CAPSTAN_SERVER_WITNESS_H

#include "meta/names_upkeep.h"

#include <stdint.h>

struct cluster;
struct rpc_request;
struct srv_target;
struct witness;

/**
 * Build the lineage record for a new store, or for a later generation.
 * @param is_forced  an administrator has told this copy to serve.
 */
void witness_seed(const struct srv_target *target, bool is_forced,
                  struct names_seed *seed_out);

/**
 * Start checking the target's lineage with its witnesses.
 * @param seed       as names_seed() has left it.
 * @param is_forced  as above.
 * @return 0 or -ENOMEM.
 */
int witness_create(struct srv_target *target, const struct names_seed *seed,
                   bool is_forced, struct witness **witness_out);
void witness_destroy(struct witness **witness_p);

/** True if the target may serve, and fill copies. True for NULL. */
bool witness_admits(const struct witness *witness);

/** Refuse a request while the target may not serve; a forced COPY_LEAD
 *  overrules the witnesses. @return false if it may be served. */
bool witness_refuse(struct witness *witness, struct rpc_request *request);

/** Choose the witnesses again, for a new map. */
void witness_follow(struct witness *witness, const struct cluster *next);

/** True if the target must be reopened with a later generation, by force. */
bool witness_is_overruled(const struct witness *witness);

/** Make the calls to witnesses that are due. @return things done. */
int witness_poll(struct witness *witness, uint64_t now);
uint64_t witness_next_timer(const struct witness *witness);

#endif
