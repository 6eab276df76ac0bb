/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What sim_cluster.c needs of host_clocks.c and host_links.c. The calls for tests
 * are in sim_cluster.h.
 */
#ifndef CAPSTAN_TESTS_SIM_HOSTS_H
#define CAPSTAN_TESTS_SIM_HOSTS_H

#include "sim/sim_cluster.h"

void sim_init_clocks(struct sim_cluster *sim);
void sim_step_some_wall(struct sim_cluster *sim);

/** Repair all links. */
void sim_unite(struct sim_cluster *sim);

#endif
