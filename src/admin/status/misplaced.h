/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Detects disks that are mounted in the wrong place. A server does not open a
 * directory that is another copy's, so nothing answers for it, and only its own
 * host can see why.
 *
 * Threads  one.
 * Failure  a directory that cannot be read counts as in its place.
 */
#ifndef CAPSTAN_ADMIN_STATUS_MISPLACED_H
#define CAPSTAN_ADMIN_STATUS_MISPLACED_H

#include <capstan/cluster.h>
#include <capstan/copies.h>

/** Check who owns the directories of this host's silent copies. If another copy
 *  does, write that into the copy's `error`: see copies_is_misplaced().
 *  @param answers, list  from copies_ask(). */
void misplaced_find(const struct capstan_session *session,
                    const struct capstan_answer *answers,
                    struct capstan_copies *list, size_t count);

#endif
