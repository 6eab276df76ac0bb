/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps the listed versions of files while --watch exports them, without making
 * their program wait. A hold may fail: each copy still checks its source.
 *
 * Units    bytes.
 * Threads  the watcher's; a thread of its own renews the leases.
 * Failure  the file is exported without a hold.
 */
#ifndef CAPSTAN_TRANSFER_SYNC_HOLD_H
#define CAPSTAN_TRANSFER_SYNC_HOLD_H

#include "transfer/sync/pass.h"

/* What is exported for an item. */
struct held {
    struct fs_entry source; /* its inode, or a snapshot of it */
    struct fs_commit commit;
    char *bytes; /* a small marker's, with a NUL; else NULL */
};

/** Hold the watcher's files that are in this state, and set their `held`. */
void hold_take(struct sync *sync, enum item_state state);

/** Make snapshots of the held files that their program rewrites in place. */
void hold_snapshot(struct pass *pass);

/** End all holds, before the source is listed again. */
void hold_release(struct sync *sync);

#endif
