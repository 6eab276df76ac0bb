/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lets --watch export the newest of several checkpoints first. The names in one
 * directory that have the same step number, such as step-7/ or epoch=1.ckpt,
 * count as a checkpoint. Older ones are put off to a later pass.
 *
 * That is a guess, and must cost only time. So nothing is put off if a file that
 * could be a marker for it would overtake it, other than a pointer such as
 * `latest` that names a later step.
 */
#include <ctype.h>
#include <fnmatch.h>
#include <stdlib.h>

#include "transfer/sync/hold.h"

#define POINTER_MAX 4096
#define MARKER_MAX (1u << 20) /* a larger file of an unknown name is data */

/* The numbers behind words such as "step", as one that rises; 0: none. */
static uint64_t step_in(const char *name)
{
    static const char *const words[] = {"step",      "epoch",      "iter",
                                        "iteration", "checkpoint", "ckpt"};
    uint64_t step = 0;

    for (; *name != '\0' && *name != '\n'; name++)
        for (size_t i = 0; i < sizeof(words) / sizeof(*words); i++) {
            const char *rest;

            if (strncasecmp(name, words[i], strlen(words[i])) != 0)
                continue;
            rest = name + strlen(words[i]);
            rest += strspn(rest, "-_=");
            if (isdigit((unsigned char)*rest))
                step = (step << 32) + strtoull(rest, NULL, 10) + 1;
        }
    return step;
}

/* The step of the name in `directory` at or below which an item lies. */
static uint64_t step_of(const struct inventory *all, const struct item *item,
                        size_t directory)
{
    while (item->parent != directory && item->parent < all->count)
        item = &all->items[item->parent];
    return item->parent == directory ? step_in(basename(item->entry.key)) : 0;
}

uint64_t newest_target(struct sync *sync, const struct inventory *all,
                       struct item *pointer)
{
    struct item *behind, *item = inventory_below(all, pointer->parent, &behind);
    struct fs_entry *entry = &pointer->entry;
    char bytes[POINTER_MAX + 1] = "";
    const char *text = bytes;
    uint64_t step;

    if (entry->type == FS_SYMLINK)
        text = basename(entry->text);
    else if (!publish_is_pointer(entry->key) || entry->size > POINTER_MAX)
        return 0;
    else if (pointer->held != NULL && pointer->held->bytes != NULL)
        text = pointer->held->bytes;
    else if (fs_read(sync->from, entry, 0, bytes, entry->size) != 0)
        return 0;
    step = isdigit((unsigned char)*text) ? strtoull(text, NULL, 10) + 1
                                         : step_in(text);
    for (; item != behind; item++)
        if (item->parent == pointer->parent &&
            step_in(basename(item->entry.key)) == step)
            return step;
    return 0;
}

/* The checkpoints of one directory. */
struct series {
    size_t directory;
    uint64_t newest, marked; /* the highest steps to copy: any; with a marker */
    uint64_t pointed; /* the lowest that a pointer names; 0: put off none */
    int64_t oldest_ns;
};

/* Find the directory of the largest file to copy that has a step in its path. */
static size_t find_directory(const struct inventory *all)
{
    size_t directory = SIZE_MAX;
    uint64_t size = 0;

    for (size_t i = 0; i < all->count; i++) {
        if (all->items[i].state != ITEM_COPY || all->items[i].entry.size < size)
            continue;
        for (size_t at = i; at < all->count; at = all->items[at].parent)
            if (step_in(basename(all->items[at].entry.key)) != 0) {
                directory = all->items[at].parent;
                size = all->items[i].entry.size;
            }
    }
    return directory;
}

/* Survey the steps before the first one that is still being written. */
static void survey(const struct inventory *all, struct series *series)
{
    uint64_t limit = UINT64_MAX, step;

    for (size_t i = 0; i < all->count; i++)
        if (all->items[i].state == ITEM_WAITING &&
            all->items[i].hold != HOLD_NOTHING &&
            (step = step_of(all, &all->items[i], series->directory)) != 0 &&
            step < limit)
            limit = step;
    for (size_t i = 0; i < all->count; i++) {
        const struct item *item = &all->items[i];

        if (item->state != ITEM_COPY ||
            (step = step_of(all, item, series->directory)) == 0 ||
            step >= limit)
            continue;
        if (publish_is_rewrite(
                item)) /* a name that is used again is no step's */
            series->pointed = 0;
        if (step > series->newest)
            series->newest = step;
        if (step > series->marked && publish_is_marker(item->entry.key))
            series->marked = step;
        if (item->entry.mtime_ns < series->oldest_ns)
            series->oldest_ns = item->entry.mtime_ns;
    }
}

static bool may_cover(const struct inventory *all, const struct series *series,
                      const struct item *item)
{
    const struct fs_entry *entry = &item->entry;
    size_t at = series->directory;

    while (at != SIZE_MAX && at != item->parent)
        at = inventory_above(all, at);
    return at != SIZE_MAX && item->state == ITEM_COPY &&
           entry->mtime_ns >= series->oldest_ns &&
           step_of(all, item, series->directory) == 0 &&
           !publish_is_log(entry->key) && !publish_is_rows(entry->key) &&
           (entry->size <= MARKER_MAX || publish_is_marker(entry->key));
}

bool newest_put_off_older(struct pass *pass)
{
    const struct inventory *all = pass->source;
    struct series series = {find_directory(all), 0, 0, UINT64_MAX, INT64_MAX};
    bool has_put_off = false;
    uint64_t first, step;

    survey(all, &series);
    for (size_t i = 0; i < all->count && series.pointed != 0; i++) {
        struct item *item = &all->items[i];

        if (!may_cover(all, &series, item))
            continue;
        step = item->parent == series.directory
                   ? newest_target(pass->sync, all, item)
                   : 0;
        series.pointed = step < series.pointed ? step : series.pointed;
    }
    /* --delete may count only on a checkpoint that its program calls whole. */
    first = series.marked != 0                                   ? series.marked
            : !pass->is_deleting || series.pointed != UINT64_MAX ? series.newest
                                                                 : 0;
    first = series.pointed < first ? series.pointed : first;
    for (size_t i = 0; i < all->count; i++) {
        struct item *item = &all->items[i];

        if (item->state == ITEM_COPY &&
            (step = step_of(all, item, series.directory)) != 0 &&
            step < first) {
            item->state = ITEM_LATER;
            has_put_off = true;
        }
    }
    return has_put_off;
}

/* True for a file that seems to be a checkpoint by itself. */
static bool is_checkpoint(const struct item *item)
{
    const char *key = item->entry.key, *name = basename(key);

    return step_in(key) == step_in(name) &&
           (item->history.generation != 0 ||
            fnmatch("*.@(ckpt|pt|pth)", name, FNM_EXTMATCH) == 0 ||
            (step_in(name) != 0 && strchr(name, '.') == NULL));
}

/* The key of the checkpoint that a marker declares whole. */
static const char *key_of_marked(struct pass *pass, struct item *marker)
{
    const struct inventory *all = pass->source;
    uint64_t step = newest_target(pass->sync, all, marker);

    for (size_t i = 0; step != 0 && i < all->count; i++)
        if (step_of(all, &all->items[i], marker->parent) == step)
            return all->items[i].entry.key;
    if (publish_is_pointer(marker->entry.key))
        return marker->entry.key;
    return marker->parent < all->count ? all->items[marker->parent].entry.key
                                       : ".";
}

void newest_note_exported(struct pass *pass)
{
    struct sync *sync = pass->sync;
    struct item *newest = NULL;

    for (size_t i = 0; i < pass->source->count; i++) {
        struct item *item = &pass->source->items[i];

        if (item->state == ITEM_DONE && item->entry.type != FS_DIRECTORY &&
            item->entry.mtime_ns >= sync->report.checkpoint_ns &&
            (publish_is_marker(item->entry.key) || is_checkpoint(item))) {
            sync->report.checkpoint_ns = item->entry.mtime_ns;
            newest = item;
        }
    }
    if (newest != NULL)
        tool_path(sync->report.checkpoint, "%s",
                  publish_is_marker(newest->entry.key)
                      ? key_of_marked(pass, newest)
                      : newest->entry.key);
}
