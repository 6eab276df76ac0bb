/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A directory, read whole before anything is done with it: so removing entries
 * does not disturb the reading, and no directory stays open while its
 * subdirectories are walked.
 */
#include "transfer/fs/listing.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/mem.h"
#include "console/tool.h"

int listing_add(struct listing *listing, const struct capstan_dirent *dirent)
{
    struct listing_entry entry = {.stat = dirent->stat,
                                  .has_size = dirent->has_size};

    if (mem_reserve(&listing->entries, &listing->room, listing->count + 1,
                    sizeof(entry)) != 0 ||
        (entry.name = strdup(dirent->name)) == NULL)
        return -ENOMEM;
    listing->entries[listing->count++] = entry;
    return 0;
}

static int by_name(const void *a, const void *b)
{
    const struct listing_entry *x = a, *y = b;

    return strcmp(x->name, y->name);
}

void listing_sort(struct listing *listing)
{
    ARRAY_SORT(listing->entries, listing->count, by_name);
}

void listing_fini(struct listing *listing)
{
    for (size_t i = 0; i < listing->count; i++)
        free(listing->entries[i].name);
    free(listing->entries);
    *listing = (struct listing){.count = 0};
}

char *listing_join(const char *directory, const char *name)
{
    size_t len = strlen(directory);
    char *path;

    if (asprintf(&path, "%s%s%s", directory,
                 len > 0 && directory[len - 1] == '/' ? "" : "/", name) < 0) {
        tool_error(directory, "%s", strerror(ENOMEM));
        return NULL;
    }
    return path;
}

char *listing_basename(const char *path)
{
    size_t end = strlen(path), start;
    char *name;

    while (end > 0 && path[end - 1] == '/')
        end--;
    start = end;
    while (start > 0 && path[start - 1] != '/')
        start--;
    name = strndup(path + start, end - start);
    if (name == NULL)
        tool_error(path, "%s", strerror(ENOMEM));
    return name;
}
