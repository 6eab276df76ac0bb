/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan import: a pass of `capstan sync` that makes absent files (stubs whose
 * bytes are fetched later) instead of copies. It replaces and deletes imported
 * files only: any other may be the only copy.
 *
 * Units    bytes.
 * Threads  the caller's, and the pass's workers.
 * Failure  said on stderr and counted; the other files go on.
 */
#ifndef CAPSTAN_REPOSITORY_SYNC_IMPORT_H
#define CAPSTAN_REPOSITORY_SYNC_IMPORT_H

#include "repository/sync/pass.h"

struct import_options {
    struct sync_options
        sync; /* its source as origin_repository_name() names it */
    struct fs_options how;
    const char *typed;                               /* the source */
    const char *manifest;                            /* may be NULL */
    int (*command)(struct sync *sync, int ready_fd); /* runs the sync */
};

/** Import, and print the summary. @return the exit status. */
int import_run(const struct import_options *options,
               struct sync_counts *counts_out);

/** Make an item's file absent, under a soft seal, for sync --on-demand. Count it.
 *  @param ino_out  0 if somebody else has taken the name. @return 0 or -1. */
int import_output(struct worker *worker, const struct item *item,
                  const struct sync_rights *rights, uint64_t *ino_out);

#endif
