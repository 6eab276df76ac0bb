/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/excerpt.h"

#include "base/format.h"
#include "console/tool.h"

void excerpt_add(struct excerpt *excerpt, const char *name)
{
    if (excerpt->count < EXCERPT_NAMES)
        excerpt->names[excerpt->count] = name;
    excerpt->count++;
}

void excerpt_say(const struct excerpt *excerpt, const char *object,
                 const char *what, const char *why)
{
    char names[EXCERPT_NAMES * PATH_MAX] = "";

    if (excerpt->count == 0)
        return;
    for (size_t i = 0; i < excerpt->count && i < EXCERPT_NAMES; i++)
        format_item(names, sizeof(names), excerpt->names[i]);
    if (excerpt->count > EXCERPT_NAMES)
        format_append(names, sizeof(names), " and %zu more",
                      excerpt->count - EXCERPT_NAMES);
    tool_error(object, "%s: %s: %s", what, names, why);
}
