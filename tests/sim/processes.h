/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What src/server/process does, for the machines of a simulated cluster. Each
 * takes the map from the registry at times of its own, opens and ends copies, and
 * answers the roll call. Machine n has the server s(n + 1).
 *
 * Threads  one.
 * Failure  abort().
 */
#ifndef CAPSTAN_TESTS_SIM_PROCESSES_H
#define CAPSTAN_TESTS_SIM_PROCESSES_H

#include "sim/sim_cluster.h"

struct process {
    const struct cluster *map;
    atomic_ullong seen; /* its version in the registry */
    uint64_t answered;  /* roll call */
    uint64_t due_ns;
};

struct processes {
    struct sim_cluster *sim;
    struct registry *registry; /* late requests arrive only if one is polled */
    struct process list[SIM_TARGETS_MAX];
};

void processes_start(struct processes *self, struct sim_cluster *sim);
void processes_stop(struct processes *self);

/** Have all machines taken up the registry's map, and ended what it lacks? */
bool processes_are_settled(const struct processes *self);

#endif
