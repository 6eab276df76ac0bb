/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Spreads copies and primaries evenly over servers; adds and removes servers.
 *
 * The work is done in rounds: finish the replacements recorded in the map;
 * survey the servers; have them delete the copies that were moved away; plan;
 * move. When a plan has no move, targets are handed over to even out the
 * primaries. All state is in the map, so a killed command can be repeated.
 *
 * Possible failure modes are: a server or etcd does not answer, no disk has room
 * for a copy of a leaving server, a move fails, an interrupt.
 *
 * Threads  one.
 * Failure  said on stderr; TOOL_FAILED.
 */
#ifndef CAPSTAN_ADMIN_PLACEMENT_BALANCE_H
#define CAPSTAN_ADMIN_PLACEMENT_BALANCE_H

#include "admin/placement/move.h"

#define BALANCE_AT_ONCE 8

/* Called before a move begins, also in a dry run. */
typedef void balance_move_fn(void *ctx, const struct move *move,
                             const char *from, uint64_t bytes);

struct balance {
    struct shared_map *map;
    const char *const *leaves; /* servers to be emptied, and a NULL; or NULL */
    unsigned at_once;          /* moves; not 0 */
    uint32_t mib_s;            /* of all moves together; 0: no limit */
    bool is_dry, is_quiet;
    balance_move_fn *tell; /* or NULL */
    void *ctx;
    /* For the slices of servers that leave, before and after their copies move;
     * or NULL. They return 0 or -1. */
    int (*may_leave)(struct shared_map *map);
    int (*drain)(struct shared_map *map, const char *const *leaves);

    struct placement_plan
        plan;        /* as it is at the end, or would be; for plan_fini() */
    bool has_silent; /* a remaining server is silent: wait for it only once */
    unsigned handovers;
};

int balance_run(struct balance *balance);

/** Move all copies off the servers `leaves`, and remove these from the map.
 *  Those that are not in the map count as removed. */
int balance_remove(struct balance *balance);

/** Put a server into the map, or give one that is there another disk. */
int balance_add(struct shared_map *map, const struct cluster_edit *server);

#endif
