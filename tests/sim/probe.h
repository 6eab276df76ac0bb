/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Probes of a simulated device, which wait in its queue as other operations do.
 *
 * Threads  one.
 * Failure  as server/device/probe.h.
 */
#ifndef CAPSTAN_TESTS_SIM_PROBE_H
#define CAPSTAN_TESTS_SIM_PROBE_H

#include "sim/sim_cluster.h"

/** Have a running copy watch its disk, as srv_target_run() does. */
void sim_start_probes(struct sim_server *server);

#endif
