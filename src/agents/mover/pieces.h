/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Serves the pieces that readers pull from absent files (capstan/tier.h). One
 * thread takes them from the targets, and a pool reads them from the repository.
 *
 * Units    bytes, nanoseconds.
 * Threads  any.
 * Failure  logged; the piece's readers get the text.
 */
#ifndef CAPSTAN_AGENTS_MOVER_PIECES_H
#define CAPSTAN_AGENTS_MOVER_PIECES_H

#include "agents/mover/eviction.h"

struct pieces;

/** Start the threads, and wait a moment for the targets to hear of them.
 *  @return NULL on failure (printed). */
struct pieces *pieces_start(const struct mover_options *options,
                            struct eviction *eviction);

/** Wait for the threads, which a signal ends, and free all. */
void pieces_stop(struct pieces *pieces);

/** Count bytes that the repository has sent for a whole file. */
void pieces_count(struct pieces *pieces, uint64_t bytes);

/** True if readers have lately used this mover's link for most of the time. */
bool pieces_are_busy(struct pieces *pieces);

/** Return the bytes that the link has lately carried in so long a time, while it was
 *  in use; 0 before the first piece. The time is at least twice the latency, so
 *  requests of that size grow until they fill the link. */
uint64_t pieces_bytes_in(struct pieces *pieces, uint64_t ns);

#endif
