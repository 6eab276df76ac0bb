/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Packs: a layer over a storage engine that keeps small objects' checksums
 * (their "second parts") in shared files, so each object costs one inode.
 *
 * A pack has a slot (slot.h) for each of 64 inode numbers in a row. A second part
 * that does not exist yet gets its slot by a write with `may_pack`, and moves to a
 * file of its own when it outgrows the slot. Stores above cannot tell where it
 * lies, so copies of a target may differ in that. Only obj_list() does not see
 * slots: `may_pack` is for objects that have a first part.
 *
 * A slot is one sector, which a device writes whole or not at all. So its changes
 * become durable in their order, and a SYNC that `is_barrier` has nothing to do.
 *
 * Units    bytes.
 * Threads  as the engine.
 * Failure  as obj.h.
 */
#ifndef CAPSTAN_STORE_PACKS_H
#define CAPSTAN_STORE_PACKS_H

#include "store/obj.h"

/** Open an engine, with packs over it. @return as obj_open(). */
int packs_open(const struct obj_driver *engine, const struct obj_config *config,
               struct obj_store **store_out);

#endif
