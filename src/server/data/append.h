/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The step of a WRITE with PROTO_FLAG_APPEND: its bytes go to the object's end,
 * or nowhere. So an appender that has lost its lock overwrites nothing, on
 * whichever target the file ends.
 *
 * Units    bytes.
 * Threads  the target's reactor.
 * Failure  the job fails with -EEXIST if the object ends elsewhere, or with
 *          -ESTALE if that shows after some of its bytes are written.
 */
#ifndef CAPSTAN_SERVER_DATA_APPEND_H
#define CAPSTAN_SERVER_DATA_APPEND_H

#include "server/data/data.h"

/** Wait for the job's earlier slots and for other appends to the object, and go
 *  on if the slot begins at the object's end. */
void slot_claim_end(struct slot *slot);

#endif
