/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lets a write pass on a full disk if its bytes have their storage already,
 * from an earlier write or from an allocation.
 *
 * Units    bytes.
 * Threads  the target's reactor.
 * Failure  the slot's job fails with -ENOSPC, -ENOMEM or the device's error.
 */
#ifndef CAPSTAN_SERVER_DATA_OVERWRITE_H
#define CAPSTAN_SERVER_DATA_OVERWRITE_H

#include "server/data/data.h"

/** Take a slot for which there is no room. Either set slot->has_storage and
 *  repeat its step, or fail its job. */
void overwrite_check(struct slot *slot);

#endif
