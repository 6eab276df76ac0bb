/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * --include and --exclude, with rclone's patterns: `*` and `?` within a name,
 * `**` across names, `[a-z]`, `{a,b}`, and a backslash to quote. A pattern
 * matches the end of a path, in whole names, or with a slash in front the whole
 * path. With a slash at its end it matches only directories. What matches a
 * directory matches all below it.
 *
 * The first pattern that matches decides, but `--exclude '*'` counts last. If
 * there is an --include, files that match nothing are left out.
 *
 * Units    -
 * Threads  any, once the command line is read.
 * Failure  a wrong pattern is explained on stderr.
 */
#ifndef CAPSTAN_TOOLS_PATTERNS_H
#define CAPSTAN_TOOLS_PATTERNS_H

#include <stdbool.h>
#include <stddef.h>

#include "tools/options.h"

struct pattern;

struct patterns {
    struct option_each option; /* first; its `take` is patterns_take() */
    struct pattern *first;
    bool has_include;
};

/** Add a pattern. @param name  "include" or "exclude". @param text  borrowed.
 *  @return 0 or -1. */
int patterns_take(struct option_each *each, const char *name, const char *text);
void patterns_fini(struct patterns *patterns);

/** A directory is excluded only if all below it is. */
bool patterns_exclude(const struct patterns *patterns, const char *key,
                      bool is_directory);

typedef void patterns_each_fn(void *ctx, const char *option, const char *text);

/** Pass on the patterns as they were given. */
void patterns_each(const struct patterns *patterns, patterns_each_fn *each,
                   void *ctx);

#endif
