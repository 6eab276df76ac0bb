/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A target's part in the trash (meta/names_trash.h). It answers the requests,
 * measures and expires what it keeps, and asks all homes for their oldest files
 * on its disk while that is too full.
 *
 * All of that runs from one timer, target->trash_due_ns, which stays unset
 * until the trash has been turned on.
 *
 * Units    bytes, nanoseconds.
 * Threads  the target's reactor.
 * Failure  background work that fails is tried again a second later.
 */
#ifndef CAPSTAN_SERVER_TRASH_TRASH_H
#define CAPSTAN_SERVER_TRASH_TRASH_H

#include "server/server.h"

/** Create target->trash. @return 0 or -ENOMEM. */
int trash_create(struct srv_target *target);
void trash_destroy(struct trash **trash_p);

/** Start the expiry pass and the disk check, if due. @return things done. */
int trash_poll(struct srv_target *target, uint64_t now);

/**
 * Ask the trash, the movers and the homes of removed files for room that a
 * request lacks.
 * @return -ERR_BUSY (room may come: repeat the request) or -ENOSPC.
 */
int trash_ask_room(struct srv_target *target, const struct rpc_request *request,
                   uint64_t bytes);

op_fn op_trash_state, op_trash_purge; /* expiry.c */
op_fn op_trash_evict;                 /* op_evict.c */
op_fn op_trash_list, op_trash_stat;   /* op_list.c */
op_fn op_undelete_dir;                /* op_undelete_dir.c */
op_fn op_obj_usage;                   /* measure.c */

#endif
