/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A simulated cluster of two servers, with one copy or two, grows and shrinks by
 * the product's `server add`, `balance` and `server remove`, while operations go
 * on. Before and after each change of the map and each handover the command may
 * be killed, or a server, or any fault of nemesis.h may strike. It is given again
 * until it succeeds.
 *
 * Link with $(sim_growth_wraps): the commands' sleeps pass virtual time.
 *
 * Threads  one.
 * Failure  player_fail().
 */
#ifndef CAPSTAN_TESTS_SIM_GROWTH_H
#define CAPSTAN_TESTS_SIM_GROWTH_H

#include "sim/nemesis.h"

/** Make a cluster, play it, and end it. */
void growth_play(struct player *p, struct nemesis *nemesis, uint64_t seed);

/** Print how often each step was struck, over all seeds. */
void growth_report(void);

#endif
