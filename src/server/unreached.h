/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Works around targets that this one needs and cannot reach, as when the link
 * between two servers is cut while clients reach both.
 *
 * Such a target is pinged until it answers, and the counters name it for
 * `capstan status`. Its copies are asked to serve it (COPY_LEAD with is_plea):
 * one that is reached tells its primary, which steps down. If none is, this
 * target moves instead: its beacons name the other one, its copies ping that,
 * and one that gets an answer takes over (copies/election/step_down.c).
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  none: unanswered calls are sent again.
 */
#ifndef CAPSTAN_SERVER_UNREACHED_H
#define CAPSTAN_SERVER_UNREACHED_H

#include "rpc/rpc.h"

#define UNREACHED_PINGS 32u /* targets at once */

struct srv_target;

/* A zeroed one is ready; its calls end with the target's rpc. */
struct unreached {
    uint16_t target; /* whose copies are asked now; 0: all are reached */
    uint16_t
        reached; /* of a secondary: the one that has answered its last ping */
    uint64_t next_ns;
    unsigned ncalls; /* under way */
    struct rpc_call calls[UNREACHED_PINGS + COPIES_MAX];
    struct proto_req_copy_lead pleas[COPIES_MAX];
    struct proto_req_ping ping;
};

/**
 * Once a second, ping unreached targets and ask one's copies to serve it.
 * @return things done.
 */
int unreached_poll(struct srv_target *target, uint64_t now);

/** For a secondary: ping the target that a beacon names, if that is not 0.
 *  @return the target that has answered the last ping, or 0. */
uint16_t unreached_try(struct srv_target *target, uint16_t id);

/** Format "server s1 does not reach target 2 on server s2 or s3". */
void unreached_say(const struct srv_target *target, uint16_t id,
                   char text[PROTO_TEXT_MAX]);

#endif
