/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides when a part of a directory splits: for its names, its bytes or its creators.
 *
 * Units    bytes.
 * Threads  the target's reactor.
 * Failure  none: a cause that is forgotten only delays a split.
 */
#ifndef CAPSTAN_SERVER_NAMES_SPLIT_CAUSES_H
#define CAPSTAN_SERVER_NAMES_SPLIT_CAUSES_H

#include "server/names/own_part.h"

/** Create target->split_causes; free() ends it. @return 0 or -ENOMEM. */
int split_causes_init(struct srv_target *target);

/** A request has added a name to a part. @param file  the new file, or NULL. */
void split_causes_note_name(struct srv_target *target,
                            const struct own_part *own, uint64_t creator,
                            const struct inode *file);

/** Bytes were written to an object. */
void split_causes_note_write(struct srv_target *target, uint64_t ino,
                             uint64_t bytes);

#endif
