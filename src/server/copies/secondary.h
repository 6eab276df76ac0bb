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
 *          goes on without this copy.
 */
#ifndef CAPSTAN_SERVER_COPIES_SECONDARY_H
#define CAPSTAN_SERVER_COPIES_SECONDARY_H

#include "rpc/rpc.h"
#include "server/copies/record/record.h"

#include <stdint.h>

struct secondary;
struct srv_target;

/** Open the stores. @param record  borrowed. @return as srv_target_create(). */
int secondary_create(struct srv_target *target, struct copy_record *record,
                     struct secondary **secondary_out);

/**
 * Refuse all requests from now on, because the server stops. The primary then
 * goes on without this copy at once.
 */
void secondary_leave(struct secondary *secondary);

/** True once secondary_leave() is over: the primary was refused or silent. */
bool secondary_has_left(const struct secondary *secondary);

/** Close the stores, while rpc and net still live. */
void secondary_stop(struct secondary *secondary);

/**
 * Free *secondary_p and set it to NULL, after the net is closed. Allows NULL.
 */
void secondary_destroy(struct secondary **secondary_p);

/** Update the election's list of copies from the target's new map. */
void secondary_follow(struct secondary *secondary);

/** Get the descriptors that signal completed operations. */
void secondary_wait_fds(const struct secondary *secondary, int fds[2]);

/** Dispatch a request by opcode: rpc's serve callback; ctx is the target. */
void secondary_dispatch(void *ctx, struct rpc_request *request);

int secondary_poll(struct secondary *secondary, uint64_t now);
uint64_t secondary_next_timer(const struct secondary *secondary);

/** True if the names are a complete snapshot; false while they are filled. */
bool secondary_has_names(const struct secondary *secondary);

/** Return the number of unfinished operations. */
unsigned secondary_pending(const struct secondary *secondary);

/**
 * True if the device has failed. The copy is then closed, and reopened later.
 */
bool secondary_has_failed(const struct secondary *secondary);

/** Mark the device as failed if rc, a store's result, is -EIO or -EROFS. */
void secondary_note_failure(struct secondary *secondary, int rc);

/** True if this copy has won the election, and must be reopened as primary. */
bool secondary_is_over(const struct secondary *secondary);

/** True if this copy has claimed the next term, and was not refused. */
bool secondary_is_taking_over(const struct secondary *secondary);

#endif
