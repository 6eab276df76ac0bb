/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Makes clients of a simulated cluster the sessions of mounts, with grants.
 *
 * After each commit of names it asserts that no mount could answer otherwise than
 * the store: link with -Wl,--wrap=names_committed.
 *
 * Threads  one.
 * Failure  abort(), but a stale answer is only counted.
 */
#ifndef CAPSTAN_TESTS_SIM_MOUNTS_H
#define CAPSTAN_TESTS_SIM_MOUNTS_H

#include "sim/programs.h"

/** Make a mount of `count` new clients from `first` on, and run its listener on another. */
void mounts_add(struct sim_cluster *sim, unsigned first, unsigned count,
                unsigned listener, size_t cache_bytes);

/** End the listeners. */
void mounts_stop(void);

/** Free the caches, after sim_fini(). @return how often one was found stale. */
unsigned mounts_free(void);

#endif
