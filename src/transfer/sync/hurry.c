/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Exports from a program that saves so often that no two looks agree.
 *
 *   1. Hold the files of a listing.
 *   2. A moment later, see that all names still have their inodes.
 *   3. After the usual rest, see that those inodes are unchanged.
 *
 * The moment may lie between two files of a save. So replaced files go only if
 * a younger marker covers each of them, or if there is just one, and it changes
 * all the time. That one may also be a checkpoint file with a save under way.
 */
#include <unistd.h>

#include <capstan/inode.h>

#include "transfer/fs/directory.h"
#include "transfer/sync/hold.h"
#include "transfer/sync/watch.h"

#define MOMENT_US 200000
#define TICK_US 20000 /* within which a write may leave the time as it is */

static bool matters(const struct item *item)
{
    const char *key = item->entry.key;

    return item->entry.type != FS_DIRECTORY && !fs_is_temporary(key) &&
           !publish_is_log(key) && !publish_is_rows(key);
}

static bool is_waiting(const struct item *item)
{
    return item->state == ITEM_WAITING && matters(item);
}

static bool is_covered(const struct inventory *all, const struct item *item)
{
    for (size_t at = item->parent; at != SIZE_MAX;
         at = inventory_above(all, at)) {
        struct item *behind, *marker = inventory_below(all, at, &behind);

        for (; marker != behind; marker++)
            if (marker->parent == at && marker->state == ITEM_WAITING &&
                marker->entry.mtime_ns >= item->entry.mtime_ns &&
                publish_is_marker(marker->entry.key))
                return true;
    }
    return false;
}

/* The only file that waits, if it changes all the time; else NULL. */
static struct item *find_sole(const struct inventory *all)
{
    struct item *sole = NULL;
    size_t count = 0;

    for (size_t i = 0; i < all->count; i++)
        if (is_waiting(&all->items[i]) && count++ == 0)
            sole = &all->items[i];
    return count == 1 && sole->history.streak > WATCH_HURRY_LOOKS ? sole : NULL;
}

static bool has_all(const struct inventory *all, const struct inventory *other)
{
    for (size_t i = 0; i < other->count; i++) {
        const struct item *item = &other->items[i];
        const struct item *same = inventory_find(all, item->entry.key);

        if (matters(item) &&
            (same == NULL || same->entry.ino != item->entry.ino))
            return false;
        if (same != NULL && item->held != NULL && item->held->bytes != NULL &&
            !fs_is_same_version(&same->entry, &item->entry))
            return false;
    }
    return true;
}

bool hurry_begin(struct sync *sync)
{
    const struct inventory *known = &sync->watch->known;
    const struct item *sole = find_sole(known);
    struct inventory now = {.count = 0};
    bool is_steady;

    for (size_t i = 0; sole == NULL && i < known->count; i++) {
        const struct item *item = &known->items[i];

        if (is_waiting(item) && item->history.is_replaced &&
            !is_covered(known, item))
            return false;
    }
    usleep(TICK_US);
    hold_take(sync, ITEM_WAITING);
    usleep(MOMENT_US);
    is_steady = sync_list(sync, &now) == 0 && has_all(&now, known) &&
                has_all(known, &now);
    inventory_fini(&now);
    return is_steady;
}

/* Hold a file's last commit, unless it was exported. */
static bool take_commit(struct sync *sync, struct item *item,
                        struct fs_entry now)
{
    struct held *held = item->held;

    now.is_held = true;
    usleep(TICK_US);
    held->commit = fs_commit_find(sync->from, &now, true);
    if (!held->commit.outlives_save ||
        commit_record_decode(held->commit.record).generation ==
            item->history.generation)
        return false;
    held->source = item->entry = now;
    held->bytes = NULL;
    return true;
}

static bool has_rested(struct sync *sync, struct item *item, bool is_sole)
{
    struct capstan_stat st;
    struct fs_entry now;

    if (item->entry.type != FS_FILE)
        return true;
    if (item->held == NULL ||
        capstan_inode_stat(sync->session, item->entry.ino, &st) != 0)
        return false;
    now = directory_entry(item->entry.key, &st, item->entry.is_followed);
    return fs_is_same_version(&item->entry, &now) ||
           (is_sole && take_commit(sync, item, now)) ||
           (item->held->bytes != NULL &&
            newest_target(sync, &sync->watch->known, item) != 0);
}

bool hurry_end(struct sync *sync)
{
    const struct inventory *known = &sync->watch->known;
    const struct item *sole = find_sole(known);

    for (size_t i = 0; i < known->count; i++)
        if (is_waiting(&known->items[i]) &&
            !has_rested(sync, &known->items[i], &known->items[i] == sole))
            return false;
    for (size_t i = 0; i < known->count; i++)
        if (is_waiting(&known->items[i])) {
            known->items[i].state = ITEM_DUE;
            known->items[i].history.changes = 1;
        }
    return true;
}
