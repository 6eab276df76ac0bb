/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Programs that run side by side on the clients of a simulated cluster, each on
 * a stack of its own. One gives way wherever it would wait: in a call of
 * libcapstan, or in sim_run(). Link with -Wl,--wrap=net_sim_step.
 *
 * Units    virtual nanoseconds.
 * Threads  one.
 * Failure  abort().
 */
#ifndef CAPSTAN_TESTS_SIM_PROGRAMS_H
#define CAPSTAN_TESTS_SIM_PROGRAMS_H

#include "sim/sim_cluster.h"

typedef void program_fn(struct capstan_session *session);

/** Start a program on a client that has none. It runs whenever the caller, who
 *  may use the other clients, waits. */
void program_start(struct sim_cluster *sim, unsigned client, program_fn *run);

/** Wait for its end. */
void program_join(unsigned client);

/** It stands still for so long, as after SIGSTOP. @return false: none runs. */
bool program_stall(unsigned client, uint64_t for_ns);

/** When its last stall has ended or will end; 0: it had none. */
uint64_t program_stalled_until(unsigned client);

#endif
