/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A plain sync fills a new directory as FS_NEW "NAME", and renames it when it is
 * whole. Only the outermost new directory is hidden. The rest of a pass sees it
 * under its final key, which fs_path() translates. So do the hosts of --hosts, and
 * the next sync after a kill or failure, which goes on where this one has stopped.
 *
 * Syncs that run at the same time share a hidden directory. When one of them renames
 * it, the others are overtaken: they list both sides again (sync_once()). A hidden
 * directory whose final name is taken has only spare copies, and is removed.
 */
#include <errno.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>

#include "transfer/fs/walk.h"
#include "repository/sync/pass.h"

int hidden_add(struct pass *pass, const char *key)
{
    const struct fs *to = pass->self.to;
    char *copy;

    if (to->hidden == NULL || fs_hidden_above(to, key) != NULL ||
        strlen(FS_NEW) + strlen(basename(key)) > NAME_MAX)
        return 0;
    if ((copy = strdup(key)) != NULL &&
        tsearch(copy, to->hidden, fs_key_compare_below) != NULL)
        return 0;
    free(copy);
    return tool_fail_memory("sync");
}

const char *hidden_final_key(void *pass_p, const struct fs_entry *entry,
                             char *key)
{
    const char *name = strstr(entry->key, FS_NEW);
    struct pass *pass = pass_p;
    struct fs *to = pass->self.to;

    if (name == NULL || (name > entry->key && name[-1] != '/'))
        return entry->key;
    tool_path(key, "%.*s%s", (int)(name - entry->key), entry->key,
              name + strlen(FS_NEW));
    if (strchr(name, '/') != NULL ||
        (entry->type == FS_DIRECTORY &&
         inventory_find_kind(pass->source, key, false) == NULL &&
         to->ops->stat(to, &(struct fs_entry){.key = key}) == -ENOENT &&
         hidden_add(pass, key) == 0))
        return key;
    return entry->key;
}

static int remove_file(void *side, const struct walk_entry *entry)
{
    if (entry->stat->type != CAPSTAN_DIRECTORY)
        side_unlink(side, entry->path);
    return 0;
}

static int remove_directory(void *side, const struct walk_entry *entry)
{
    side_rmdir(side, entry->path);
    return 0;
}

void hidden_sweep(struct pass *pass)
{
    struct fs *to = pass->self.to;
    const struct walk walk = {.session = to->session,
                              .depth_max = UINT_MAX,
                              .may_miss = true,
                              .found = remove_file,
                              .leave = remove_directory,
                              .ctx = &(struct side){to->session}};
    char path[PATH_MAX];

    for (size_t i = 0; to->hidden != NULL && i < pass->there.count; i++) {
        const struct fs_entry *entry = &pass->there.items[i].entry;

        if (entry->type == FS_DIRECTORY &&
            strncmp(basename(entry->key), FS_NEW, strlen(FS_NEW)) == 0 &&
            fs_path(to, entry->key, path) == 0)
            walk_tree(&walk, path);
    }
}

static int reveal(struct pass *pass, const char *key)
{
    char hidden[PATH_MAX], path[PATH_MAX];
    struct fs *to = pass->self.to;
    const struct side side = {to->session};
    int rc = fs_path(to, key, hidden);

    tool_path(path, "%s/%s", to->top, key);
    if (rc == 0 && (rc = file_rename(&side, hidden, path, true)) == 0)
        rc = file_sync_name(&side, path);
    if (rc == 0) {
        char *stored = fs_hidden_above(to, key);

        tdelete(key, to->hidden, fs_key_compare_below);
        free(stored);
        return 0;
    }
    fs_fail(to, rc == -EEXIST || rc == -ENOTEMPTY ? -ESTALE : rc, key, "%s",
            side_cause(&side, rc));
    return sync_fail(pass->sync, to);
}

int hidden_reveal_all(struct pass *pass)
{
    struct inventory *source = pass->source;
    struct item *top = source->items, *behind;
    int rc = 0;

    for (; top < source->items + source->count; top = behind) {
        const struct item *item = top;

        behind = top + 1;
        if (top->state != ITEM_DONE ||
            fs_hidden_above(pass->self.to, top->entry.key) == NULL)
            continue;
        behind = inventory_behind(source, top);
        while (item < behind && !item->has_gap &&
               (item->state == ITEM_DONE || item->state == ITEM_LEFT))
            item++;
        if (top->parent < source->count)
            source->items[top->parent].is_written = true;
        if (item == behind)
            rc |= reveal(pass, top->entry.key);
        else
            sync_tell(pass->sync, pass->self.to, top->entry.key,
                      "held back as " FS_NEW "%s, since %s was not copied "
                      "whole; repeat the command, or --exclude what fails",
                      basename(top->entry.key), item->entry.key);
    }
    return rc;
}
