/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Other targets that this one needs and does not reach, as when the link
 * between two servers is cut while clients reach both.
 *
 * Such a target is pinged until it answers, and the counters name it for
 * `capstan status`. Its copies are asked to serve it (COPY_LEAD as a plea): one
 * that is reached tells its primary, which gives way.
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  none: what is not answered is sent again.
 */
#ifndef CAPSTAN_SERVER_UNREACHED_H
#define CAPSTAN_SERVER_UNREACHED_H

#include "rpc/rpc.h"

struct srv_target;

/* A zeroed one is ready; its calls end with the target's rpc. */
struct unreached {
    uint16_t target; /* the one that is tried now; 0: all are reached */
    uint64_t next_ns;
    unsigned ncalls;                       /* under way */
    struct rpc_call calls[1 + COPIES_MAX]; /* by place */
    struct proto_req_copy_lead pleas[COPIES_MAX];
    struct proto_req_ping ping;
};

/** @return things done. */
int unreached_poll(struct srv_target *target, uint64_t now);

#endif
