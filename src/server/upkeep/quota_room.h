/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lets those requests pass a quota that take no new room: truncations, and writes
 * and allocations of bytes that have their storage. For a minute that includes the
 * bytes that a truncation has just freed, since editors save a file that way.
 *
 * Units    bytes of an object.
 * Threads  the target's reactor.
 * Failure  the request is answered with -EDQUOT, -ENOMEM or the device's error.
 */
#ifndef CAPSTAN_SERVER_QUOTA_ROOM_H
#define CAPSTAN_SERVER_QUOTA_ROOM_H

#include "server/server.h"

/**
 * Take a request that quota_admit() has refused with this text. Answer it so, or
 * hand it to `serve` later.
 */
void quota_room_check(struct srv_target *target, struct rpc_request *request,
                      const char *text, op_fn *serve);

#endif
