/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A copy of a target's names: the bare store, which takes what the primary's
 * log (log.h) sends. Nothing here looks at names, and no inode counter
 * runs.
 *
 * The happy path: submit each part as it came, and acknowledge it when done()
 * is called with rc 0. A part that comes again is recognised and acknowledged
 * again.
 *
 * To promote the copy: close it, and open the same store as a primary does. One
 * that was being filled is refused there.
 *
 * Threads  the reactor, which owns it; the store has a thread of its own unless
 *          is_inline.
 * Failure  a part takes effect as a whole or not at all, except in a copy that
 * is being filled, where it is to be repeated. After an error other than
 *          -ERR_CORRUPT (repeat it) the copy must leave the primary's log.
 */
#ifndef CAPSTAN_SERVER_COPIES_NAMES_APPLY_H
#define CAPSTAN_SERVER_COPIES_NAMES_APPLY_H

#include "meta/names_position.h"
#include "server/names/exec.h"

struct names_apply;
struct names_apply_op;

typedef void names_applied_fn(struct names_apply_op *op);

struct names_apply_op {
    struct names_op op; /* first; the executor's */
    struct names_apply *apply;

    /* To be set. */
    const uint8_t *bytes; /* one whole part; lives until done() */
    size_t len;
    names_applied_fn *done; /* inside names_apply_poll() */

    /* 0; -ESTALE: the part does not fit what the store holds; -ERR_CORRUPT: its
     * sum is wrong; -ERR_PROTOCOL: it is no part; -EIO, -ENOSPC, -ENOMEM. */
    int rc;
    struct names_position
        at; /* where the store is now, if rc is 0 or -ESTALE */
};

/** Open the store, or make it. @return as kv_open(), or -EAGAIN (no thread). */
int names_apply_open(const struct kv_driver *driver,
                     const struct kv_config *config, bool is_inline,
                     struct names_apply **apply_out);

/**
 * Let a copy that was whole, and then was being filled anew, be opened as a
 * primary's with what it has: some pairs are of an earlier time than others.
 * A last resort for administrators; run fsck afterwards. The store must
 * be closed. One that never was whole is refused when it is opened.
 *
 * @return as kv_open() and kv_commit().
 */
int names_apply_accept(const struct kv_driver *driver,
                       const struct kv_config *config);

/** End what is under way, without its done(). A NULL *apply_p is allowed. */
void names_apply_close(struct names_apply **apply_p);

/** Take a part. Cannot fail. */
void names_apply_submit(struct names_apply *apply, struct names_apply_op *op);

/** Begin what came, complete what has ended. @return how many of both. */
int names_apply_poll(struct names_apply *apply);

/** How many have not ended. */
unsigned names_apply_pending(const struct names_apply *apply);

/** As names_exec_wait_fd(). */
int names_apply_wait_fd(struct names_apply *apply);

/** Does it hold everything up to its last part? False while it is filled. */
bool names_apply_is_whole(const struct names_apply *apply);

#endif
