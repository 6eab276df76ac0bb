/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A target's process part that does not serve the target, but keeps a copy of
 * it: it applies what the primary sends, to the bare stores of objects and
 * names.
 *
 * It also decides whether this copy is to serve: see election/election.h. Then the part
 * ends (backup_is_over()) and is made again as a primary.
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

struct backup;
struct srv_target;

/** Open the stores. @param record  borrowed. @return as srv_target_create(). */
int backup_create(struct srv_target *target, struct record *record,
                  struct backup **backup_out);

/** Its server is to stop: refuse all from now on, so that the copy that serves
 * goes on without this one, at once. */
void backup_leave(struct backup *backup);

/** Has that copy been told, or is there none? */
bool backup_has_left(const struct backup *backup);

/** Close the stores, while rpc and net still live. */
void backup_stop(struct backup *backup);

/** Free it, when the net is closed. NULLs; allows NULL. */
void backup_destroy(struct backup **backup_p);

/** The target's map has changed. */
void backup_follow(struct backup *backup);

/** Descriptors that become readable when something has ended. */
int backup_wait_fds(const struct backup *backup, int fds[2]);

/** Take a request: rpc's serve callback; ctx is the target. */
void backup_dispatch(void *ctx, struct rpc_request *request);

int backup_poll(struct backup *backup, uint64_t now);
uint64_t backup_next_timer(const struct backup *backup);

/** Has it all names, up to some time? */
bool backup_has_names(const struct backup *backup);

/** Operations that have not ended. */
unsigned backup_pending(const struct backup *backup);

/** Is its device broken? Then it is closed, and opened again later. */
bool backup_has_failed(const struct backup *backup);

/** Is this copy to serve the target? */
bool backup_is_over(const struct backup *backup);

/** Has it claimed the next term, and not been refused? */
bool backup_is_taking_over(const struct backup *backup);

#endif
