/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A simulated cluster of two servers, with one copy or two, grows and shrinks
 * by the product's `server add`, `balance` and `server remove`, while
 * operations go on and faults strike (commands.h).
 *
 * Threads  one.
 * Failure  player_fail().
 */
#ifndef CAPSTAN_TESTS_SIM_GROWTH_H
#define CAPSTAN_TESTS_SIM_GROWTH_H

#include "sim/nemesis.h"

/** Make a cluster, play it, and end it. */
void growth_play(struct player *p, struct nemesis *nemesis, uint64_t seed);

#endif
