/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Caches users' present rights to directories, under leases of the directories'
 * homes (names/dir_leases.h).
 *
 * A pass tells the rights of up to a minute ago, but a directory's mode applies at
 * each access. So a target asks the home, once a second for each directory and user
 * that it serves. The home learns the rights from its own answers.
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  if the home cannot be asked, the request is answered with -ERR_BUSY.
 */
#ifndef CAPSTAN_SERVER_DIR_RIGHTS_H
#define CAPSTAN_SERVER_DIR_RIGHTS_H

#include "server/server.h"

struct dir_rights;

/**
 * Create a target's cache. free() ends it, after the target's names and rpc.
 * @param admit  gets each request again that has waited.
 * @return NULL: no memory.
 */
struct dir_rights *dir_rights_create(struct srv_target *target, op_fn *admit);

/** Keep a user's rights to a directory until a lease ends. */
void dir_rights_put(struct dir_rights *cache, const struct pass *pass,
                    uint64_t until_ns);

/**
 * Replace the rights in a directory's pass by the present ones. The right to read
 * stays, as in an open directory, and so does the pass of a removed directory.
 * @return false if they are not known.
 */
bool dir_rights_update(struct dir_rights *cache, struct pass *pass_inout);

/** Get the caller's rights from a directory's home, and then admit the request anew. */
void dir_rights_ask(struct dir_rights *cache, struct rpc_request *request,
                    const struct pass *pass);

#endif
