/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An administrator's commands on a hosted cluster (processes.h), by the
 * product's own code, while operations go on. Before and after each change of
 * the map and each handover the command may be killed, or a server, or any
 * fault of nemesis.h may strike.
 *
 * Link with $(sim_command_wraps): the commands' sleeps pass virtual time.
 *
 * Threads  one; there is one cluster at a time.
 * Failure  player_fail().
 */
#ifndef CAPSTAN_TESTS_SIM_COMMANDS_H
#define CAPSTAN_TESTS_SIM_COMMANDS_H

#include "sim/nemesis.h"
#include "admin/placement/move.h"

/* With nothing set: `capstan balance`. */
struct command {
    const char *added, *directory; /* server add */
    const char *removed;           /* server remove */
    const struct move *move;       /* target replace */
    bool is_left, is_cancel;       /* with `move`: --no-wait; target cancel */
    bool is_still;                 /* no program works meanwhile */
};

/** Start the servers of a player that was just begun, and wait for them. */
void commands_start(struct player *p, struct nemesis *nemesis);
void commands_stop(void);

/** Give a command again and again until it succeeds, then settle. */
void commands_insist(const struct command *command, bool with_faults);

/** Wait until all servers go by one map, and all copies are in sync and idle.
 */
void commands_settle(void);

/** Every target has its copies, on different machines. They are equal, and as
 * the model says. */
void commands_check_copies(void);

/** Print how often each step was struck, over all seeds. */
void commands_report(void);

#endif
