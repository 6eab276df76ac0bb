/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Damage that nobody has noticed, under an administrator's acts. In a hosted
 * cluster (processes.h) bytes, checksums and headers rot, and objects lose
 * their end or their files, each on one copy. Then a copy is moved, a move is
 * finished or cancelled later, the target is handed over, or a backup is put
 * back.
 *
 * The invariant: while any copy had a block whole, no act makes it unreadable,
 * and no read returns bytes that were never written there.
 *
 * Threads  one.
 * Failure  player_fail().
 */
#ifndef CAPSTAN_TESTS_SIM_ROT_H
#define CAPSTAN_TESTS_SIM_ROT_H

#include "sim/nemesis.h"

/** Make a cluster, play it, and end it. */
void rot_play(struct player *p, struct nemesis *nemesis, uint64_t seed);

/** Print how often each act has met each kind of damage, over all seeds.
 *  @return has each act met some, and each kind been met? */
bool rot_report(void);

#endif
