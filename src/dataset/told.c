/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/told.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "console/tool.h"

int told_add(struct told *told, const struct group_counts *counts,
             const struct group_keys *keys)
{
    struct group_counts *all = &told->counts;
    int rc = 0;

    all->left_out += counts->left_out;
    all->apart += counts->apart;
    all->replaced += counts->replaced;
    all->again += counts->again;
    for (uint64_t i = 0; rc == 0 && i < keys->count; i++)
        rc = group_add_key(&told->keys, &keys->list[i]);
    return rc;
}

void told_fini(struct told *told)
{
    free(told->keys.list);
    told->keys = (struct group_keys){.list = NULL};
}

static int by_key(const void *left, const void *right)
{
    const struct group_key *a = left, *b = right;

    return (a->key > b->key) - (a->key < b->key);
}

/* Count the samples that share a key with another, but no field: in one file
 * they would have been put together. */
static uint64_t count_torn(struct group_keys *keys)
{
    uint64_t torn = 0, fields = 0;

    ARRAY_SORT(keys->list, keys->count, by_key);
    for (uint64_t i = 0; i < keys->count; i++) {
        if (i == 0 || keys->list[i].key != keys->list[i - 1].key)
            fields = 0;
        torn += fields != 0 && (fields & keys->list[i].fields) == 0;
        fields |= keys->list[i].fields;
    }
    return torn;
}

/* Print the harmless notes: nothing is lost, or it was not meant as data. */
static void say_what_is_well(const struct group_counts *counts)
{
    if (counts->left_out > 0)
        printf("left out %" PRIu64 " members that are no fields: their names "
               "begin with a dot, have no extension, or are __like this__\n",
               counts->left_out);
    if (counts->apart > 0)
        printf("put together %" PRIu64 " samples whose members lie apart, and "
               "are read in pieces: `tar --sort=name' stores them together\n",
               counts->apart);
}

void told_say(struct told *told, const char *directory)
{
    const struct group_counts *counts = &told->counts;
    uint64_t torn = count_torn(&told->keys);

    say_what_is_well(counts);
    if (told->fortran > 0)
        printf("%" PRIu64 " files are stored column by column, so each number "
               "is a read: numpy.ascontiguousarray() makes rows load faster\n",
               told->fortran);
    if (counts->replaced > 0)
        tool_error(directory,
                   "%" PRIu64 " members were stored more than once: the last "
                   "counts, as when tar extracts them",
                   counts->replaced);
    if (counts->again > 0)
        tool_error(directory,
                   "%" PRIu64
                   " samples have the key of an earlier one, and are "
                   "samples of their own, as for WebDataset: if the earlier "
                   "ones are old, make the archive anew",
                   counts->again);
    if (torn > 0)
        tool_error(directory,
                   "%" PRIu64 " samples have a key that a sample in another "
                   "file has, and other fields: if they belong together, store "
                   "them in one file",
                   torn);
}
