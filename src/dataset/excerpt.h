/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The first few of many names, for a message: "a, b, c, d, e and 4 more".
 *
 * Threads  one.
 * Failure  none.
 */
#ifndef CAPSTAN_DATASET_EXCERPT_H
#define CAPSTAN_DATASET_EXCERPT_H

#include <stddef.h>

#define EXCERPT_NAMES 5

struct excerpt {
    const char *names[EXCERPT_NAMES];
    size_t count;
};

/** Add a name. @param name  borrowed until excerpt_say(). */
void excerpt_add(struct excerpt *excerpt, const char *name);

/** Print "capstan: OBJECT: WHAT: NAMES: WHY" on stderr, if there are names. */
void excerpt_say(const struct excerpt *excerpt, const char *object,
                 const char *what, const char *why);

#endif
