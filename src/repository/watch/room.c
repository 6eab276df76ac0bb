/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An export to a full repository fails, and the repository keeps its commits. The one
 * exception is --delete in a file system that is too small for the history, and whose
 * figures show that the new commit fits without it. A quota that they hide never counts.
 */
#include <inttypes.h>
#include <sys/statvfs.h>

#include "repository/watch/commit.h"

static uint64_t count_needed(const struct inventory *tree)
{
    uint64_t bytes = 0;

    for (const struct item *item = tree->items;
         item < tree->items + tree->count; item++)
        if (item->change != NULL && item->change->entry.step != STEP_LIST)
            bytes += item->change->entry.size - item->known;
    return bytes;
}

static uint64_t count_kept(const struct commits *commits)
{
    uint64_t bytes = 0;
    char key[PATH_MAX];

    for (size_t i = 0; i < commits->kept.count; i++) {
        struct fs_entry kept = {.key = key};

        tool_path(key, COMMITS_KEPT, commits->kept.all[i]);
        bytes += commits_stat(commits->repo, &kept) == 0 ? kept.size : 0;
    }
    return bytes;
}

/* The bytes that the cut removes; 0 unless as many newer ones stay as they are. So the
 * program has kept a newer checkpoint, which the repository has. */
static uint64_t count_outdated(const struct pass *pass)
{
    uint64_t removed = 0, newer = 0;
    int64_t newest_ns = INT64_MIN;

    for (const struct item *item = pass->there.items;
         item < pass->there.items + pass->there.count; item++)
        if (item->state == ITEM_DUE && item->entry.type == FS_FILE) {
            removed += item->entry.size;
            if (item->entry.mtime_ns > newest_ns)
                newest_ns = item->entry.mtime_ns;
        }
    for (const struct item *item = pass->source->items;
         item < pass->source->items + pass->source->count; item++)
        if (item->state == ITEM_DONE && item->entry.type == FS_FILE &&
            item->change == NULL && !item->is_open &&
            item->entry.mtime_ns > newest_ns)
            newer += item->entry.size;
    return newer >= removed ? removed : 0;
}

enum commit_room commit_find_room(struct export *export)
{
    const struct commits *commits = &export->committer->commits;
    uint64_t needed = count_needed(&export->cut->tree), room;
    struct statvfs space;

    if (!export->pass.is_deleting ||
        !commit_kind_is_clean(commits->last.kind) ||
        !commit_kind_is_clean(export->cut->kind) ||
        statvfs(commits->repo->top, &space) != 0 ||
        (room = (uint64_t)space.f_bavail * space.f_frsize) >= needed)
        return ROOM_NONE;
    room += count_kept(commits);
    if (room >= needed)
        return commits->manifests.count > 1 ? ROOM_HISTORY : ROOM_NONE;
    return room + count_outdated(&export->pass) >= needed ? ROOM_REMOVALS
                                                          : ROOM_NONE;
}
