/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Adds the list of targets to a store of an earlier version, which kept none.
 *
 * The target adopts the cluster file's list once every other listed target has
 * confirmed it and has a store as old. Until then it serves nothing else: with
 * a wrong list it would hide names, and create others that no client finds.
 *
 * Threads  the target's reactor.
 * Failure  requests are refused with the reason: which target is waited for, or
 *          what does not match.
 */
#ifndef CAPSTAN_SERVER_ADOPT_H
#define CAPSTAN_SERVER_ADOPT_H

#include <stdint.h>

struct adopt;
struct rpc_request;
struct srv_target;

/** Start asking the other targets. @return 0 or -ENOMEM. */
int adopt_create(struct srv_target *target, struct adopt **adopt_out);
void adopt_destroy(struct adopt **adopt_p);

/**
 * Refuse a request that arrives before the list is adopted, with the reason.
 */
void adopt_refuse(const struct adopt *adopt, struct rpc_request *request);

/** Ask the next target, or retry, when that is due. @return things done. */
int adopt_poll(struct adopt *adopt, uint64_t now);
uint64_t adopt_next_timer(const struct adopt *adopt);

#endif
