/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Removes files and directory trees, several entries at a time. An entry that
 * cannot be removed is reported, and the directories above it stay; the rest is
 * still removed.
 *
 * Units    -
 * Threads  the caller's, and those of a pool, which end with removal_end().
 * Failure  said on stderr; removal_end() tells of any.
 */
#ifndef CAPSTAN_TRANSFER_TREES_REMOVAL_H
#define CAPSTAN_TRANSFER_TREES_REMOVAL_H

#include "console/tool.h"

struct removal_options {
    struct tool_place place;
    bool is_recursive;
    bool is_forced;  /* a missing path is no error */
    bool is_verbose; /* print each removed path */
    bool is_guarded; /* files that were imported from these are fetched first */
    uint64_t jobs;   /* entries at a time; 0: as many as are useful */
};

struct removal;

/** Open a session for removals.
 *  @param opts  borrowed until removal_end().
 *  @return TOOL_OK or the exit status of the failure. */
int removal_start(const struct removal_options *opts,
                  struct removal **removal_out);

/** Remove the file or tree at a path; it may still be there on return. */
void removal_add(struct removal *removal, const char *path);

/** Wait for all removals, and free.
 *  @return 0, or -1: something was not removed. */
int removal_end(struct removal **removal_p);

#endif
