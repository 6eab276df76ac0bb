/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Mistakes that test_ec.c must find: at least one for each invariant of
 * base/ec.h. The linker puts them between the product's files (module.am).
 * The same wrappers watch that only a claim's worker takes its steps.
 *
 * Threads  one.
 */
#ifndef CAPSTAN_TESTS_SIM_EC_PLANTED_H
#define CAPSTAN_TESTS_SIM_EC_PLANTED_H

#define EC_MISTAKES(X)                                                         \
    X(SAME_NUMBERS, "1: each claim writes the same objects")                   \
    X(HOLES, "2: a slice is read without its seal")                            \
    X(NO_ORPHANS, "3: dropped slices get no orphans")                          \
    X(NO_READ_BACK, "4: slices are committed unread")                          \
    X(NO_CLAIMS, "4: the home takes the steps of any worker")                  \
    X(NO_SYNC, "5: columns are emptied before the commit is durable")          \
    X(NO_SEAL, "5: slices are given up before the columns are sealed")

enum ec_mistake {
    EC_SOUND,
#define X(name, text) EC_##name,
    EC_MISTAKES(X)
#undef X
        EC_MISTAKE_COUNT
};

extern enum ec_mistake ec_mistake;

/** Forget the claims of the last cluster. */
void ec_planted_reset(void);

#endif
