/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A request that is one step in the metadata executor: what the handlers of
 * such requests share.
 *
 * Units    none.
 * Threads  run() on the names thread, with names_task_is_decided() and
 *          names_task_keep(); everything else on the reactor.
 * Failure  op->rc is what the request is answered with.
 */
#ifndef CAPSTAN_SERVER_NAMES_TASK_H
#define CAPSTAN_SERVER_NAMES_TASK_H

#include "server/names/own_part.h"
#include "server/server.h"

#define NAMES_RECORD_BYTES 1024 /* roughly the space that a new name takes */

struct names_task {
    struct names_op op; /* first */
    struct srv_target *target;
    struct rpc_request *request;
    names_run_fn *run; /* the plan's */
    union proto_rep rep;
    union proto_rep first_rep; /* as the first run found it, if has_run */
    bool has_run;
    struct obj_io stat;
    const char *text; /* with a failure: more words, or NULL */
    const char *over_quota; /* why it may make no file, or NULL */
    struct own_part own;    /* in which the request names an entry */
    uint64_t leased_ns;     /* end of a lease on the reply's directory; or 0 */
    uint64_t held_ns;       /* the answer waits until then; or 0 */
    bool is_fresh;          /* run() made a file, with a number of its own */
    /* That the reply's byte fields point to. */
    alignas(uint64_t) uint8_t data[PROTO_INLINE_MAX];
    uint8_t extent[PROTO_EXTENT_SIZE]; /* for names_task_sends_bytes() */
    struct names_task *next;
};

/* How a handler wants its operation run. */
struct names_plan {
    names_run_fn *run;
    names_done_fn *done; /* NULL: names_task_finish() */
    bool is_write;
    bool wants_sync;
    bool is_short;
    bool is_repeatable;
};

/** Take a task for a request; the caller submits it. */
struct names_task *names_task_take(struct srv_target *target,
                                   struct rpc_request *request,
                                   const struct names_plan *plan);

/** Take a task for a request and submit it. */
void names_task_submit(struct srv_target *target, struct rpc_request *request,
                       const struct names_plan *plan);

/** The same for an inode that must be ours; else it answers -ESTALE. */
void names_task_submit_home(struct srv_target *target,
                            struct rpc_request *request, uint64_t ino,
                            const struct names_plan *plan);

/** The same for a name that must be valid and ours. */
void names_task_submit_owned(struct srv_target *target, struct rpc_request *request,
                             uint64_t parent, const struct proto_bytes *text,
                             const struct names_plan *plan);

/** Give a task back without an answer. */
void names_task_put(struct names_task *task);

/** Answer the task's request and give the task back. */
void names_task_finish(struct names_op *op);

/** True if an opener gets its whole file. The task is then finished once more. */
bool names_task_sends_bytes(struct names_task *task);

/** Is it a retry, or can that not be told? Then op->rc is the end of it. */
bool names_task_is_decided(struct names_task *task, struct names *names);

/** The same for a reply with an inode. A user's pass is made from that inode, so
 *  a kept reply gets today's owner and mode. */
bool names_task_is_decided_for(struct names_task *task, struct names *names,
                               struct inode *inode_inout);

/** The effect is in the transaction: see that its answer is too. */
void names_task_keep(struct names_task *task, struct names *names);

#endif
