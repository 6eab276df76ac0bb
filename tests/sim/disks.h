/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A cluster of one or two copies whose servers all restart, with etcd emptied or
 * not, and with disks that are missing. A target that has none of its disks must
 * serve nothing; with them back, everything must be as the model says.
 *
 * Threads  one.
 * Failure  player_fail().
 */
#ifndef CAPSTAN_TESTS_SIM_DISKS_H
#define CAPSTAN_TESTS_SIM_DISKS_H

#include "sim/player.h"

/** Make a cluster, play it, and end it. */
void disks_play(struct player *p, uint64_t seed);

/** Print what was drawn, over all seeds. */
void disks_report(void);

#endif
