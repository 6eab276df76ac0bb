/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What goes wrong when hosts boot. A hosted cluster (processes.h) with one or
 * two copies grows, shrinks and moves copies. After each change some or all of
 * its servers restart, and any of these may come together:
 *
 * - etcd has lost its data.
 * - Hosts have earlier cluster files: any map that the cluster has had, also
 * one without that host, or with a raised version.
 * - Disks are missing, or swapped: those of single copies, or all of a host.
 * One may lie at a path that the map lists as to be deleted.
 *
 * Meanwhile no copy may serve that lacks data, and no server may open the copy
 * of another. If every target is served, programs go on. Then the disks come
 * back. The cluster must find its map again by itself, have deleted no copy,
 * and hold what the model says.
 *
 * Threads  one.
 * Failure  player_fail().
 */
#ifndef CAPSTAN_TESTS_SIM_DISKS_H
#define CAPSTAN_TESTS_SIM_DISKS_H

#include "sim/nemesis.h"

/** Make a cluster, play it, and end it. */
void disks_play(struct player *p, struct nemesis *nemesis, uint64_t seed);

/** Print what has happened, over all seeds, with one copy and with two.
 *  @return has each kind of fault happened with both? */
bool disks_report(void);

#endif
