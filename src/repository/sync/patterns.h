/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Selects files by --include, --exclude, --exclude-from and --files-from.
 *
 * The first pattern (glob.h) that matches decides, but `--exclude '*'` counts
 * last. If there is an --include, files that match nothing are left out. So are
 * files that a list of names lacks. A listed directory stands for all below it,
 * unless a name below it is listed too, as by find(1).
 *
 * Units    -
 * Threads  any, after patterns_anchor().
 * Failure  a wrong pattern or list is explained on stderr.
 */
#ifndef CAPSTAN_REPOSITORY_SYNC_PATTERNS_H
#define CAPSTAN_REPOSITORY_SYNC_PATTERNS_H

#include <stddef.h>

#include "console/options.h"

struct pattern {
    char *text;
    bool is_include;
};

struct patterns {
    struct option_each option; /* first; its `take` is patterns_take() */
    struct pattern *rules;
    size_t count, room;
    bool has_include, has_list;
    char **names; /* of --files-from; keys after patterns_anchor() */
    size_t name_count, name_room;
    void *listed; /* those and the directories above them, for tsearch(3) */
};

/** Add the patterns or names of one option, such as --exclude.
 *  @param name  without its dashes.
 *  @return 0 or -1. */
int patterns_take(struct option_each *each, const char *name, const char *text);

/** Copy a path to `key` without empty names and "."; `key` may be its start. */
void patterns_normalize(const char *name, char *key);

/** Make --files-from's names relative to `source`, as typed.
 *  @return 0 or -1. */
int patterns_anchor(struct patterns *patterns, const char *source);
void patterns_fini(struct patterns *patterns);

/** True if the key is excluded. A directory is only if all below it is. */
bool patterns_exclude(const struct patterns *patterns, const char *key,
                      bool is_directory);

/** True if --delete keeps it: the patterns exclude it as git reads them. */
bool patterns_spare(const struct patterns *patterns, const char *key,
                    bool is_directory);

#endif
