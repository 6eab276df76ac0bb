/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Chooses the files to fetch from cheap storage before they are read: those of
 * the next window, once the one before the current is finished. So a cluster
 * needs room for two windows. Without a shuffle, windows are files in the
 * index's order. A full shuffle has none: every step may touch every file.
 *
 * Units    files, by their number in the index.
 * Threads  one.
 * Failure  none.
 */
#ifndef CAPSTAN_LOADER_PREFETCH_H
#define CAPSTAN_LOADER_PREFETCH_H

#include "loader/plan/plan.h"

struct prefetch {
    uint32_t rank;        /* ranks take the files in turn */
    uint32_t lag;         /* steps before a started one that may still read */
    uint64_t first_epoch; /* as in the loader's options */
    uint64_t epochs;      /* the same */
    uint64_t epoch;       /* from whose first file `next` counts */
    uint64_t oldest;      /* its first step that may still read */
    uint64_t next;        /* 0: nothing was asked for yet */
};

/**
 * Get the next file to prefetch. Call it after starting a step of plan->epoch,
 * until it returns false.
 */
bool prefetch_next(struct prefetch *prefetch, const struct plan *plan,
                   uint64_t step, uint32_t *file_out);

#define PREFETCH_SAMPLES_MAX                                                   \
    8192u /* of a rank, in steps that are read at once */

/**
 * Return how many steps each of `depth` read-aheads may cover; at least 1.
 *
 * @param files_max  that one read may use; 0: any number.
 */
uint32_t prefetch_steps_max(const struct plan *plan, uint32_t depth,
                            uint32_t files_max);

#endif
