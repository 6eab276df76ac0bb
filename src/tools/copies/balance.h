/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Spread the copies over the servers, and add and remove servers.
 *
 * The happy path is rounds of: end the replacements that the map holds; survey
 * the servers; have them delete what was moved away; plan; move. When a plan has
 * no move, targets are handed over to even out the primaries. All that a round
 * leaves is in the map, so a command that was killed is given again.
 *
 * Possible failure modes are: a server or etcd does not answer, no disk has room
 * for a copy of a leaving server, a move fails, an interrupt.
 *
 * Threads  one.
 * Failure  said on stderr; TOOL_FAILED.
 */
#ifndef CAPSTAN_TOOLS_COPIES_BALANCE_H
#define CAPSTAN_TOOLS_COPIES_BALANCE_H

#include "tools/copies/move.h"

#define BALANCE_AT_ONCE 8

/* A move is about to begin, or would. */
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

    struct plan plan; /* as it is at the end, or would be; for plan_fini() */
    bool has_silent; /* a server that stays: it is waited for only once */
    unsigned handovers;
};

int balance_run(struct balance *balance);

/** The same, and take the servers `leaves` out of the map then. Those that it
 *  does not have are gone already. */
int balance_remove(struct balance *balance);

/** Put a server into the map, or give one that is there another disk. */
int balance_add(struct shared_map *map, const struct cluster_edit *server);

#endif
