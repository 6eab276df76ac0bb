/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/excerpt.h"

#include <stdio.h>

void excerpt_add(struct excerpt *excerpt, const char *name)
{
    if (excerpt->count < EXCERPT_NAMES)
        excerpt->names[excerpt->count] = name;
    excerpt->count++;
}

void excerpt_say(const struct excerpt *excerpt, const char *object,
                 const char *what, const char *why)
{
    if (excerpt->count == 0)
        return;
    fprintf(stderr, "capstan: %s: %s: ", object, what);
    for (size_t i = 0; i < excerpt->count && i < EXCERPT_NAMES; i++)
        fprintf(stderr, "%s%s", i > 0 ? ", " : "", excerpt->names[i]);
    if (excerpt->count > EXCERPT_NAMES)
        fprintf(stderr, " and %zu more", excerpt->count - EXCERPT_NAMES);
    fprintf(stderr, ": %s\n", why);
}
