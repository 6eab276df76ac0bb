/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sums up the oddities that `capstan index` finds in data files (skipped tar
 * members, repeated keys, column-major npy), and prints them at the end.
 *
 * Units    members and samples.
 * Threads  one at a time.
 * Failure  -ENOMEM: the report is incomplete then.
 */
#ifndef CAPSTAN_DATASET_TOLD_H
#define CAPSTAN_DATASET_TOLD_H

#include "loader/format/group.h"

struct told {
    struct group_counts counts;
    struct group_keys keys;
    uint64_t fortran; /* npy files in that order; atomic */
};

/** Add one tar file's counts and sample keys. @return 0 or -ENOMEM. */
int told_add(struct told *told, const struct group_counts *counts,
             const struct group_keys *keys);

/** Print the report: harmless notes on stdout, warnings on stderr. */
void told_say(struct told *told, const char *directory);

void told_fini(struct told *told);

#endif
