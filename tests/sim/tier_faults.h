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
    PLANTED_COUNT,
    PLANTED_SLICE_HOLES, /* for test_ec.c: slices need no seal */
};

extern enum planted planted;

#define TIER_FAULTS_ANY 0xffu

/* Requests at which a fault may strike. Frequent ones are struck less often. */
struct fault_step {
    const char *name;
    uint16_t opcode;
    uint8_t what; /* its kind, mark, or whether a mover or worker sends it */
    unsigned per_mille;
};

/** Strike at other steps than those of tiers. @param table  borrowed. */
void tier_faults_use(const struct fault_step *table, size_t count);

/** Let only losses of power strike, or only stalls. */
void tier_faults_only(bool power, bool stalls);

/** From now on faults strike; with NULL no more. */
void tier_faults_start(struct sim_cluster *sim, bool is_verbose);

/** When the last cut of the network has ended or will end. */
uint64_t tier_faults_cut_until(void);

/** How often each has struck at each step. */
void tier_faults_report(void);

#endif
