/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Works on a listing of COMMITS_REMOVED_TOP, whose keys are NUMBER/NAME.
 */
#include "tools/commands/cmd_commits_removed.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "console/progress.h"
#include "console/show.h"
#include "console/tool.h"
#include "repository/sync/inventory.h"
#include "transfer/fs/directory.h"

static int fail(const struct fs *repo)
{
    tool_say("%s", repo->error);
    return -1;
}

static int read_removed(struct fs *repo, struct inventory *all_out)
{
    const struct patterns none = {.count = 0};
    struct fs_entry top = {.key = COMMITS_REMOVED_TOP};
    struct fs *below = directory_open_below(repo, top.key);
    int rc;

    *all_out = (struct inventory){.count = 0};
    if (below == NULL)
        return tool_fail_memory("commits");
    /* A link there could lead --free anywhere. */
    rc = repo->ops->is_flat ||
                 (commits_stat(repo, &top) == 0 && top.type == FS_DIRECTORY)
             ? inventory_read(below,
                              &(struct inventory_options){.patterns = &none},
                              all_out)
             : 0;
    rc = rc == 0 || rc == -ENOENT ? 0 : fail(below);
    fs_close(below);
    return rc;
}

static uint64_t number_of(const struct item *item)
{
    return strtoull(item->entry.key, NULL, 10);
}

static const char *name_of(const struct item *item)
{
    const char *slash = strchr(item->entry.key, '/');

    return slash != NULL ? slash + 1 : "";
}

/* The item's entry in the repository. @param key  PATH_MAX bytes. */
static struct fs_entry stored(const struct item *item, char *key)
{
    struct fs_entry entry = item->entry;

    tool_path(key, COMMITS_REMOVED_TOP "/%s", entry.key);
    entry.key = key;
    return entry;
}

/* Remove the directories that have become empty. */
static void tidy(struct fs *repo, struct item *first, struct item *behind)
{
    char key[PATH_MAX];

    while (!repo->ops->is_flat && behind-- > first) {
        struct fs_entry entry = stored(behind, key);

        if (entry.type == FS_DIRECTORY)
            repo->ops->remove(repo, &entry);
    }
}

static struct item *find_last_removed(const struct inventory *all,
                                      const char *name)
{
    struct item *found = NULL;

    for (size_t i = 0; i < all->count; i++)
        if (fs_key_is_valid(name) &&
            strcmp(name_of(&all->items[i]), name) == 0 &&
            (found == NULL || number_of(&all->items[i]) > number_of(found)))
            found = &all->items[i];
    return found;
}

static int restore(struct fs *repo, struct inventory *all, const char *typed)
{
    char name[PATH_MAX], key[PATH_MAX];
    struct item *top, *behind, *number;

    tool_path(name, "%s", typed);
    for (char *end = name + strlen(name); end > name && end[-1] == '/';)
        *--end = '\0';
    if ((top = number = find_last_removed(all, name)) == NULL)
        return tool_fail(typed, "is no removed name; --removed lists those");
    while (number->parent < all->count)
        number = &all->items[number->parent];
    behind = inventory_behind(all, top);
    for (const struct item *item = top; item < behind; item++) {
        struct fs_entry there = {.key = name_of(item)};
        int rc = item->entry.type == FS_DIRECTORY ? -ENOENT
                                                  : commits_stat(repo, &there);

        if (rc == 0)
            fs_fail(repo, -EEXIST, there.key,
                    "exists, so nothing is restored; rename it first");
        if (rc != -ENOENT)
            return fail(repo);
    }
    for (struct item *item = top; item < behind; item++) {
        struct fs_entry entry = stored(item, key);

        if (entry.type != FS_DIRECTORY &&
            commits_move(repo, &entry, name_of(item), number->entry.mode) != 0)
            return fail(repo);
        item->state = ITEM_REMOVED;
    }
    tidy(repo, number, behind);
    return 0;
}

/* Set the files that a commit needs to ITEM_DONE. */
static int spare_needed(struct commits *commits, uint64_t number,
                        struct inventory *all)
{
    struct commit commit = {.number = 0};
    int rc = commits_read(commits, number, &commit);
    char key[PATH_MAX];

    for (size_t i = 0; rc >= 0 && i < commit.names.count; i++) {
        const struct commit_entry *entry = &commit.names.entries[i],
                                  *later = commit_find(&commits->last.names,
                                                       entry->key);
        struct fs_entry found;
        struct item *item;

        if (entry->type == FS_FILE && !commits_has_kept(commits, entry->id) &&
            (later == NULL || later->id != entry->id) &&
            (rc = commits_find_removed(commits, number, entry, key, &found)) >
                0 &&
            (item = inventory_find(all, key + sizeof(COMMITS_REMOVED_TOP))))
            item->state = ITEM_DONE;
    }
    commit_fini(&commit);
    return rc >= 0 || rc == -EBADMSG ? 0 : fail(commits->repo);
}

static int free_unneeded(struct commits *commits, struct inventory *all,
                         uint64_t before)
{
    struct fs *repo = commits->repo;
    char key[PATH_MAX];

    if (before > commits->last.number)
        return tool_fail("--before", "the last commit is %" PRIu64,
                         commits->last.number);
    if (before != 0) {
        commits_prune(commits, before);
        if (commits_load(commits) != 0)
            return fail(repo);
    }
    for (size_t i = 0; i < commits->manifests.count; i++)
        if (spare_needed(commits, commits->manifests.all[i], all) != 0)
            return -1;
    for (struct item *item = all->items; item < all->items + all->count;
         item++) {
        struct fs_entry entry = stored(item, key);

        if (entry.type == FS_DIRECTORY || item->state == ITEM_DONE)
            continue;
        if (repo->ops->remove(repo, &entry) != 0)
            return fail(repo);
        item->state = ITEM_REMOVED;
    }
    tidy(repo, all->items, all->items + all->count);
    return 0;
}

static void print_file(const struct item *item, struct json *json)
{
    if (json == NULL) {
        printf("%6" PRIu64 "  %10s  ", number_of(item),
               SIZE_TEXT(item->entry.size));
        show_name(name_of(item), isatty(STDOUT_FILENO));
        putchar('\n');
        return;
    }
    json_open(json, NULL, '{');
    json_number(json, "commit", number_of(item));
    json_text(json, "path", name_of(item));
    json_number(json, "size", item->entry.size);
    json_close(json, '}');
}

static void print_rest(const struct commits *commits,
                       const struct inventory *all,
                       const struct removed_options *options, struct json *json)
{
    uint64_t files = 0, bytes = 0;

    if (options->is_listing && json != NULL)
        json_open(json, "removed", '[');
    else if (options->is_listing)
        printf("%6s  %10s  %s\n", "COMMIT", "SIZE", "NAME");
    for (const struct item *item = all->items; item < all->items + all->count;
         item++) {
        if (item->entry.type == FS_DIRECTORY || item->state == ITEM_REMOVED)
            continue;
        files++;
        bytes += item->entry.size;
        if (options->is_listing)
            print_file(item, json);
    }
    if (options->is_listing && json != NULL)
        json_close(json, ']');
    if (json != NULL) {
        json_number(json, "removed_files", files);
        json_number(json, "removed_bytes", bytes);
    } else if (files > 0 || options->is_freeing) {
        printf("removed: %" PRIu64 " file%s, %s", files, files == 1 ? "" : "s",
               SIZE_TEXT(bytes));
        if (options->is_freeing && commits->manifests.count > 1)
            printf("; --free --before %" PRIu64
                   " gives up the earlier commits too",
                   commits->last.number);
        putchar('\n');
    }
}

int removed_command(struct commits *commits,
                    const struct removed_options *options, struct json *json)
{
    struct inventory all;
    int rc = read_removed(commits->repo, &all);

    if (rc == 0 && options->restore != NULL)
        rc = restore(commits->repo, &all, options->restore);
    if (rc == 0 && options->is_freeing)
        rc = free_unneeded(commits, &all, options->before);
    if (rc == 0)
        print_rest(commits, &all, options, json);
    inventory_fini(&all);
    return rc;
}
