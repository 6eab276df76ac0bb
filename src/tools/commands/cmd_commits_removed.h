/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The part of `capstan commits` that lists, restores and frees the files that programs
 * have removed from a repository's tree (repository/commits/history.h).
 *
 * Units    bytes.
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_TOOLS_CMD_COMMITS_REMOVED_H
#define CAPSTAN_TOOLS_CMD_COMMITS_REMOVED_H

#include "console/json.h"
#include "repository/commits/history.h"

struct removed_options {
    const char *restore; /* a name in the tree; may be NULL */
    bool is_listing, is_freeing;
    uint64_t before; /* freeing gives up the commits before this one; 0: none */
};

/** Do what the options say, and print how much room the removed files then take.
 *  @param json  NULL: print text. @return 0 or -1. */
int removed_command(struct commits *commits,
                    const struct removed_options *options, struct json *json);

#endif
