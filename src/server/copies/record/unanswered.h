/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lists objects that a primary has made while it could not answer anybody.
 *
 * If another copy takes over, that one lacks them, although their files have names.
 * It would take them for lost (data/size_check.h), and give the target back to a copy
 * that has just failed. But no client was told of any byte in them. So the former
 * primary calls them empty, and its fill removes them.
 *
 * Threads  the target's reactor.
 * Failure  an object counts as lost if the list is full, or the process has ended.
 *          That costs a takeover, and no data.
 */
#ifndef CAPSTAN_SERVER_COPIES_RECORD_UNANSWERED_H
#define CAPSTAN_SERVER_COPIES_RECORD_UNANSWERED_H

#include "server/copies/record/in_flight.h"

struct unanswered {
    unsigned count;
    uint64_t inos[IN_FLIGHT_MAX];
};

static inline bool unanswered_has(const struct unanswered *list, uint64_t ino)
{
    for (unsigned i = 0; i < list->count; i++)
        if (list->inos[i] == ino)
            return true;
    return false;
}

static inline void unanswered_add(struct unanswered *list, uint64_t ino)
{
    if (list->count < IN_FLIGHT_MAX)
        list->inos[list->count++] = ino;
}

static inline void unanswered_remove(struct unanswered *list, uint64_t ino)
{
    for (unsigned i = list->count; i-- > 0;)
        if (list->inos[i] == ino)
            list->inos[i] = list->inos[--list->count];
}

#endif
