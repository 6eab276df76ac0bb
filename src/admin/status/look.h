/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads the targets' counters, and computes growth and rates between two
 * samples.
 *
 * Units    as the counters; rates a second, by the servers' clocks.
 * Threads  one.
 * Failure  a target that did not answer has no counters: they read as 0.
 */
#ifndef CAPSTAN_ADMIN_STATUS_LOOK_H
#define CAPSTAN_ADMIN_STATUS_LOOK_H

#include <stddef.h>
#include <stdint.h>

#include <capstan/cluster.h>

/** Allocate an answer for each of the first `count` targets, with its id set.
 *  The caller frees them.
 *  @return NULL: no memory. */
struct capstan_answer *look_create(const struct capstan_session *session,
                                   size_t count);

/** The value of a counter; 0 if the answer lacks it. */
uint64_t look_value(const struct capstan_answer *answer, const char *name);

/** How much a counter has grown; after a restart, its new value. */
uint64_t look_growth(const struct capstan_answer *before,
                     const struct capstan_answer *after, const char *name);

double look_rate(const struct capstan_answer *before,
                 const struct capstan_answer *after, const char *name);

#endif
