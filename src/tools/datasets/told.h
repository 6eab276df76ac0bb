/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What `capstan index` has to tell of its files, in the end and of all
 * together.
 *
 * Units    members and samples.
 * Threads  one at a time.
 * Failure  -ENOMEM: then there is less to tell.
 */
#ifndef CAPSTAN_TOOLS_TOLD_H
#define CAPSTAN_TOOLS_TOLD_H

#include "loader/format/group.h"

struct told {
    struct group_counts counts;
    struct group_keys keys;
    uint64_t fortran; /* npy files in that order; atomic */
};

/** Add what was found in a file. @return 0 or -ENOMEM. */
int told_add(struct told *told, const struct group_counts *counts,
             const struct group_keys *keys);

/** What is as it should be goes to the output, the rest to stderr. */
void told_say(struct told *told, const char *directory);

void told_fini(struct told *told);

#endif
