/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Catches a moment of a tree whose names never rest for as long as a cut takes. The
 * names alone are listed much faster, with the files as the last look has them. If all
 * directories still have their times afterwards, the tree had those names at once.
 * The cut then shows that no file has changed since it was looked at.
 */
#include <errno.h>

#include "repository/watch/cut.h"
#include "transfer/fs/walk.h"

constexpr unsigned TRIES = 20;

struct catcher {
    struct cutter *cutter;
    struct inventory now;
    bool has_failed;
};

static void note_failure(void *ctx, const char *path, int code)
{
    ((struct catcher *)ctx)->has_failed = true;
}

static int take_name(void *ctx, const struct walk_entry *found)
{
    struct catcher *catcher = ctx;
    const struct cutter *cutter = catcher->cutter;
    struct fs *from = cutter->sync->from;
    struct fs_entry entry = {
        .key = found->depth > 0 ? found->path + strlen(from->top) + 1 : ""};
    const struct item *old = inventory_find(&cutter->seen, entry.key);
    bool is_directory = found->stat->type == CAPSTAN_DIRECTORY;

    if (found->depth == 0)
        return 0;
    if (fs_is_staged(entry.key) || fs_key_is_of_commits(entry.key) ||
        patterns_exclude(&cutter->sync->options.patterns, entry.key,
                         is_directory))
        return -1;
    if (old != NULL && old->entry.ino == found->stat->ino && !is_directory &&
        (old->entry.type != FS_FILE ||
         (old->history.changed_ns != cutter->look_ns &&
          old->history.mark == 0)))
        entry = old->entry;
    else if (from->ops->stat(from, &entry) != 0 || entry.type == FS_SYMLINK)
        catcher->has_failed = true;
    catcher->has_failed |= entry.ino != found->stat->ino ||
                           inventory_add(&catcher->now, &entry) == NULL;
    return catcher->has_failed ? -1 : 0;
}

static bool has_same_directories(struct fs *from, const struct inventory *tree)
{
    for (size_t i = 0; i < tree->count; i++) {
        const struct fs_entry *was = &tree->items[i].entry;
        struct fs_entry now = {.key = was->key};

        if (was->type == FS_DIRECTORY && (from->ops->stat(from, &now) != 0 ||
                                          !fs_is_same_version(was, &now)))
            return false;
    }
    return true;
}

int catch_moment(struct cutter *cutter)
{
    struct sync *sync = cutter->sync;
    char top[PATH_MAX];

    tool_path(top, "%s/", sync->from->top);
    for (unsigned i = 0; i < TRIES && !sync->from->is_following; i++) {
        struct catcher catcher = {.cutter = cutter};
        int64_t top_ns = cut_top_time(sync);

        walk_tree(&(struct walk){.session = sync->session,
                                 .depth_max = UINT_MAX,
                                 .skips_sizes = true,
                                 .found = take_name,
                                 .failed = note_failure,
                                 .ctx = &catcher},
                  top);
        if (!catcher.has_failed && !tool_interrupted() &&
            has_same_directories(sync->from, &catcher.now) &&
            cut_top_time(sync) == top_ns) {
            inventory_sort(&catcher.now);
            choose_take_look(cutter, catcher.now);
            cutter->is_caught = true;
            return 0;
        }
        inventory_fini(&catcher.now);
    }
    return -EAGAIN;
}
