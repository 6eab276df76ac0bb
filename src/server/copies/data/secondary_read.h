/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Serves COPY_READ at a secondary: reads a range of an object, and returns its
 * bytes, a checksum or digest of each block, or where the next data begins. The
 * primary compares the result with its own.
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

/** Start the read; the reply is sent in a later poll of `objects`. */
void secondary_read(struct srv_target *target, struct obj_store *objects,
                    struct rpc_request *request);

#endif
