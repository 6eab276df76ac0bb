/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Applies the primary's names log (log.h) to a secondary's bare key-value
 * store. Nothing here interprets names, and no inode counter runs.
 *
 * The happy path: submit each part as it arrives, and acknowledge it when
 * done() is called with rc 0. A repeated part is recognised and acknowledged
 * again.
 *
 * To promote the copy: close it, and open the same store as a primary does.
 * That refuses a store that was being filled.
 *
 * Threads  the reactor, which owns it; the store has a thread of its own unless
 *          is_inline.
 * Failure  a part takes effect atomically, except in a copy that is being
 *          filled, where it must be repeated. After an error other than
 *          -ERR_CORRUPT (repeat the part) the copy must leave the primary's
 *          log.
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

/** Open or create the store. @return as kv_open(), or -EAGAIN (no thread). */
int names_apply_open(const struct kv_driver *driver,
                     const struct kv_config *config, bool is_inline,
                     struct names_apply **apply_out);

/** Close the store; pending parts get no done(). A NULL *apply_p is allowed. */
void names_apply_close(struct names_apply **apply_p);

/** Queue a part to be applied. Cannot fail. */
void names_apply_submit(struct names_apply *apply, struct names_apply_op *op);

/** Start queued parts, and complete finished ones. @return how many of both. */
int names_apply_poll(struct names_apply *apply);

/** Return the number of parts that are not complete yet. */
unsigned names_apply_pending(const struct names_apply *apply);

/** Return the descriptor to wait on, as names_exec_wait_fd(). */
int names_apply_wait_fd(struct names_apply *apply);

/**
 * True if the store has everything up to its last part; false during a fill.
 */
bool names_apply_is_whole(const struct names_apply *apply);

#endif
