/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Leases on a directory's owner, mode and ACLs, kept at its home. Clients cache
 * these to resolve paths, and targets to admit requests (server/dir_rights.h). A
 * change takes effect at once, but is answered only when the leases of all other
 * holders have ended. So no call that begins later goes by the old rights.
 *
 * The owner's leases are kept apart from other users'. A chmod therefore waits for
 * the owner's own programs only if it changes what the owner may do.
 *
 * Units    nanoseconds.
 * Threads  the names thread gives and awaits leases; the reactor holds answers.
 * Failure  none.
 */
#ifndef CAPSTAN_SERVER_NAMES_DIR_LEASES_H
#define CAPSTAN_SERVER_NAMES_DIR_LEASES_H

#include "server/names/task.h"

#define DIR_LEASE_NS (PROTO_ENTRY_LEASE_MS * NS_PER_MS)

/** Give a request's sender a lease. @return its end. */
uint64_t dir_leases_grant(struct srv_target *target,
                          const struct rpc_request *request,
                          const struct inode *dir);

/** Give a lease if somebody caches the inode that a task answers with. */
void dir_leases_note(struct names_task *task);

/**
 * Make a task's answer wait, if its inode is a directory whose rights have changed.
 * @param before  NULL: anything may have changed.
 */
void dir_leases_await(struct names_task *task, const struct inode *before);

/** True if the answer must wait. dir_leases_poll() then finishes the task. */
bool dir_leases_hold(struct names_task *task);

/** Finish the tasks whose wait is over. @return how many. */
int dir_leases_poll(struct srv_target *target, uint64_t now);
uint64_t dir_leases_next_timer(const struct srv_target *target);

#endif
