/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds out whether a mount shows one side of a sync inside the other. A mount
 * has the cluster's inode numbers, and reading changes no time: so number and
 * atime identify a directory on both sides.
 */
#include <string.h>

#include "fs/side.h"
#include "tools/sync/pass.h"

/* Find a directory that is not excluded, by inode and atime.
 * @return its key, or NULL. */
static const char *find_key(const struct inventory *inventory, uint64_t ino,
                            int64_t atime_ns)
{
    for (size_t i = 0; ino != 0 && i < inventory->count; i++) {
        const struct item *item = &inventory->items[i];

        if (item->entry.type == FS_DIRECTORY && !item->is_excluded &&
            item->entry.ino == ino && item->entry.atime_ns == atime_ns)
            return item->entry.key;
    }
    return NULL;
}

/* Stat the destination or, if it is missing, the last directory on its way.
 * @return the rest of its path, or NULL. */
static const char *stat_destination(const struct sync *sync,
                                    struct capstan_stat *stat_out)
{
    const struct side side = {sync->options.is_from_cluster ? NULL
                                                            : sync->session};
    const char *top = sync->to->top;
    char path[PATH_MAX];

    for (size_t length = strlen(top);; length--) {
        if (top[length] == '\0' || top[length] == '/' || length == 0) {
            tool_path(path, "%.*s%s", (int)length, top,
                      length > 0 || *top == '/' || side.session ? "/" : ".");
            if (side_stat(&side, path, true, stat_out) == 0)
                return top + length + strspn(top + length, "/");
        }
        if (length == 0)
            return NULL;
    }
}

static bool has_destination(const struct pass *pass,
                            const struct fs_entry *source)
{
    struct capstan_stat st;
    const char *rest = stat_destination(pass->sync, &st), *key;
    char path[PATH_MAX];

    if (rest == NULL)
        return false;
    key = st.ino == source->ino && st.atime_ns == source->atime_ns
              ? ""
              : find_key(pass->source, st.ino, st.atime_ns);
    if (key == NULL || *rest == '\0')
        return key != NULL;
    tool_path(path, "%s%s%s", key, *key != '\0' ? "/" : "", rest);
    return !patterns_exclude(&pass->sync->options.patterns, path, true);
}

/* Fail if one side contains the other. An import may have its source inside the
 * destination unless it deletes, since it only adds names. */
int overlap_check(struct pass *pass)
{
    struct sync *sync = pass->sync;
    struct fs_entry top = {.key = ""};

    if (sync->from->ops->is_flat || sync->to->ops->is_flat ||
        sync->only != NULL || sync->from->ops->stat(sync->from, &top) != 0)
        return 0;
    if (!has_destination(pass, &top) &&
        ((sync->import != NULL && !sync->options.is_deleting) ||
         find_key(&pass->there, top.ino, top.atime_ns) == NULL))
        return 0;
    tool_error(sync->options.destination,
               "one side lies inside the other, through a mount; --exclude "
               "leaves the inner one out");
    return -1;
}
