/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Caches the passes (proofs of access rights) that servers have issued to this
 * program's user, by inode number, and picks those that each request carries.
 *
 * Inode numbers move between the sessions of a program (a mount has several),
 * so all sessions with the same cluster and user share a table. It keeps the
 * passes of open files, and those of the PASSES_MAX most recently used other
 * inodes.
 *
 * Threads  any; a lock is held during each lookup.
 * Failure  without memory a pass is not kept: the server refuses, and the name
 *          is looked up again.
 */
#ifndef CAPSTAN_CLIENT_PASSES_H
#define CAPSTAN_CLIENT_PASSES_H

#include "rpc/rpc.h"

#include <stdint.h>

#define PASSES_MAX 262144u

struct passes;

/** Get a reference to the table of a cluster and user. NULL: no memory. */
struct passes *passes_get(uint64_t cluster, uint32_t user);
void passes_put(struct passes **passes_p);

/** Pin an inode's passes until a matching passes_let_go(). */
void passes_hold(struct passes *passes, uint64_t ino);
void passes_let_go(struct passes *passes, uint64_t ino);

/** Find an inode's pass for these rights. @return false if there is none. */
bool passes_find(struct passes *passes, uint64_t ino, unsigned rights,
                 uint8_t pass_out[PASS_SIZE]);

/** For rpc_config; ctx is the table. */
rpc_show_fn passes_show;
rpc_keep_fn passes_keep;

#endif
