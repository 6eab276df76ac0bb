/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Requests and grants (grants.h): reads that get one, and changes that are parked
 * until their recalls are answered.
 *
 * A change of an object is checked before its handler is called. A change of names is
 * checked by the name store, key by key, so none can be forgotten (names/batch.c).
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  a change that finds no room to be parked is "busy, later".
 */
#ifndef CAPSTAN_SERVER_MOUNTS_OP_GRANTS_H
#define CAPSTAN_SERVER_MOUNTS_OP_GRANTS_H

#include "server/server.h"

/**
 * Create target->grants, and let the executor mind them.
 * @param handle  serves a request that has waited.
 * @return 0 or -ENOMEM.
 */
int op_grants_init(struct srv_target *target, bool is_ungranted, op_fn *handle);
void op_grants_fini(struct srv_target *target);

/** Turn a GRANT_READ into the read inside it, whose answer is wrapped again.
 *  @return 0 or -EINVAL. */
int op_grants_unwrap(struct srv_target *target, struct rpc_request *request);

/** True if a request may go to its handler. Otherwise it was parked or answered. */
bool op_grants_admit(struct srv_target *target, struct rpc_request *request);

op_fn op_grant_confirm;

/** Send recalls, and resume parked changes. @return things done. */
int op_grants_poll(struct srv_target *target, uint64_t now);

#endif
