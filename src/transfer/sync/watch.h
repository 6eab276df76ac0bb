/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The state that `capstan sync --watch` keeps from one listing of its source (a
 * "look") to the next.
 *
 * Units    looks, which are two seconds and a pass apart.
 * Threads  one.
 * Failure  -
 */
#ifndef CAPSTAN_TRANSFER_SYNC_WATCH_H
#define CAPSTAN_TRANSFER_SYNC_WATCH_H

#include "transfer/sync/inventory.h"

/* How long files wait for another one that may or may not belong to them. */
#define WATCH_PATIENCE_LOOKS 30

struct watch {
    struct inventory known;
    char **lost; /* keys of markers that have left the source */
    size_t lost_count, lost_room;
    unsigned looks_since_failure;
    bool has_lost; /* a name has vanished since the previous look */
    bool is_behind, is_unreachable;
    bool is_last; /* `capstan down` has asked for this pass */
};

#endif
