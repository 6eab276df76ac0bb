/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Helpers for requests about erasure-coded files, at the file's home target.
 * op_ec.c serves readers, owners and administrators, and op_look.c and
 * op_claim.c serve workers (client/ec/worker.h).
 *
 * All state is in the file's record (base/ec.h), so a restart or a takeover
 * loses nothing.
 *
 * Units    nanoseconds since the epoch.
 * Threads  as server/names/task.h.
 * Failure  a request that is refused changes nothing.
 */
#ifndef CAPSTAN_SERVER_EC_H
#define CAPSTAN_SERVER_EC_H

#include "meta/names_ec.h"
#include "server/names/task.h"

/* The state of a request, in its task's data. */
struct ec_task {
    const struct cluster *cluster; /* the newest map when the request came */
    struct inode inode;
    struct ec_record record;
    uint8_t bytes[EC_RECORD_MAX];
};

static inline struct ec_task *ec_task_of(struct names_task *task)
{
    return (struct ec_task *)(void *)task->data;
}

/** Submit a names task; reply -ESTALE unless this target is `number`'s home. */
void ec_task_submit(struct srv_target *target, struct rpc_request *request,
                    uint64_t number, const struct names_plan *plan);

/** Read a file's inode and record into the task. @return 0, -ESTALE or -EIO. */
int ec_task_load(struct names_task *task, struct names *names, uint64_t ino);

/** Store the task's record, and its inode if `with_inode`. */
int ec_task_store(struct names_task *task, struct names *names,
                  bool with_inode);

/** Put inode and record into the reply, which is like that of EC_GET. */
void ec_task_reply(struct names_task *task);

/** Answer a request that may have dropped slices, and wake the reaper. */
void ec_task_finish(struct names_op *op);

/** Flag the slices in a bit mask as lost or moving, for a worker to replace. */
void ec_order_replace(struct ec_record *record, uint32_t slices, bool is_lost);

/** End the claim, if there is one, and drop its drafts. */
void ec_end_claim(struct ec_record *record);

#endif
