/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Faults for test_tiers.c. They strike when a request of some step of a seal,
 * clone, fetch or release has come to a server, or a few of its turns later.
 *
 * Threads  one.
 */
#ifndef CAPSTAN_TESTS_SIM_TIER_FAULTS_H
#define CAPSTAN_TESTS_SIM_TIER_FAULTS_H

#include "sim/programs.h"

/* Mistakes that the test must find. The linker puts them between the product's
 * files (module.am), so no installed program has them. */
enum planted {
    PLANTED_NOTHING,
    PLANTED_NO_SEAL,   /* sealed objects take writes */
    PLANTED_NO_TURNS,  /* objects take the writes of any fetch */
    PLANTED_NO_ABSENT, /* absent objects are read as if they were sealed */
    PLANTED_NO_EPOCHS, /* a mover does not notice that a column lost power */
    PLANTED_COUNT
};

extern enum planted planted;

/** From now on faults strike; with NULL no more. */
void tier_faults_start(struct sim_cluster *sim, bool is_verbose);

/** When the last cut of the network has ended or will end. */
uint64_t tier_faults_cut_until(void);

/** How often each has struck at each step. */
void tier_faults_report(void);

#endif
