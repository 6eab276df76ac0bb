/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A secondary: a copy that does not serve its target. It applies what the
 * primary sends to the bare stores of objects and names.
 *
 * It also decides whether this copy is to serve: see election/election.h. Then
 * the secondary ends (secondary_is_over()), and the target is opened again as a
 * primary.
 *
 * Threads  the target's reactor.
 * Failure  a change that fails here is answered with its code, and the primary
 * goes on without this copy.
 */
#ifndef CAPSTAN_SERVER_COPIES_SECONDARY_H
#define CAPSTAN_SERVER_COPIES_SECONDARY_H

#include "rpc/rpc.h"
#include "server/copies/record/record.h"

#include <stdbool.h>
#include <stdint.h>

struct secondary;
struct srv_target;

/** Open the stores. @param record  borrowed. @return as srv_target_create(). */
int secondary_create(struct srv_target *target, struct record *record,
                     struct secondary **secondary_out);

/** Its server is to stop: refuse all requests, so that the primary goes on
 * without this copy at once. */
void secondary_leave(struct secondary *secondary);

/** Has the primary been refused, or is there none? */
bool secondary_has_left(const struct secondary *secondary);

/** Close the stores, while rpc and net still live. */
void secondary_stop(struct secondary *secondary);

/** Free it, when the net is closed. NULLs; allows NULL. */
void secondary_destroy(struct secondary **secondary_p);

/** The target's map has changed. */
void secondary_follow(struct secondary *secondary);

/** Descriptors that become readable when something has ended. */
int secondary_wait_fds(const struct secondary *secondary, int fds[2]);

/** Take a request: rpc's serve callback; ctx is the target. */
void secondary_dispatch(void *ctx, struct rpc_request *request);

int secondary_poll(struct secondary *secondary, uint64_t now);
uint64_t secondary_next_timer(const struct secondary *secondary);

/** Are its names complete, as of some moment? False while they are filled. */
bool secondary_has_names(const struct secondary *secondary);

/** Operations that have not ended. */
unsigned secondary_pending(const struct secondary *secondary);

/** Is its device broken? Then it is closed, and opened again later. */
bool secondary_has_failed(const struct secondary *secondary);

/** Take a store's result: after -EIO or -EROFS the device counts as failed. */
void secondary_note_failure(struct secondary *secondary, int rc);

/** Is this copy to serve the target? */
bool secondary_is_over(const struct secondary *secondary);

/** Has it claimed the next term, and not been refused? */
bool secondary_is_taking_over(const struct secondary *secondary);

#endif
