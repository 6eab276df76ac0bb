/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Serves COPY_READ at a secondary. The primary compares the result with its own
 * checksums.
 *
 * Threads  the target's reactor.
 * Failure  the request is answered with the device's code, or "busy" without
 *          memory.
 */
#ifndef CAPSTAN_SERVER_COPIES_DATA_SECONDARY_READ_H
#define CAPSTAN_SERVER_COPIES_DATA_SECONDARY_READ_H

#include "rpc/rpc.h"
#include "store/obj.h"

struct srv_target;

/** Answer the request, in a later poll of the objects. */
void secondary_read(struct srv_target *target, struct obj_store *objects,
                    struct rpc_request *request);

#endif
