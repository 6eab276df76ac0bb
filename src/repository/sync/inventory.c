/* SPDX-License-Identifier: BSD-3-Clause */
#include "repository/sync/inventory.h"

#include <errno.h>
#include <string.h>

#include "base/array.h"
#include "base/mem.h"
#include "console/tool.h"

struct reader {
    struct fs *repo;
    const struct inventory_options *options;
    struct inventory *inventory;
};

/* Give an entry its own key and text, in one allocation. */
static bool own_texts(struct fs_entry *entry)
{
    size_t key_size = strlen(entry->key) + 1,
           text_size = strlen(entry->text) + 1;
    char *texts = malloc(key_size + text_size);

    if (texts == NULL)
        return false;
    memcpy(texts, entry->key, key_size);
    memcpy(texts + key_size, entry->text, text_size);
    entry->key = texts;
    entry->text = texts + key_size;
    return true;
}

struct item *inventory_add(struct inventory *all, const struct fs_entry *entry)
{
    struct item item = {.entry = *entry};

    if (mem_reserve(&all->items, &all->room, all->count + 1, sizeof(item)) !=
            0 ||
        !own_texts(&item.entry))
        return NULL;
    all->items[all->count] = item;
    return &all->items[all->count++];
}

void inventory_set_text(struct item *item, const char *text)
{
    struct fs_entry entry = item->entry;

    entry.text = text;
    if (strcmp(text, item->entry.text) == 0 || !own_texts(&entry))
        return;
    free((char *)item->entry.key);
    item->entry = entry;
}

int inventory_copy(const struct inventory *all, struct inventory *copy)
{
    *copy = (struct inventory){.count = 0};
    if ((copy->items = mem_calloc(all->count + 1, sizeof(*copy->items))) ==
        NULL)
        return -ENOMEM;
    for (; copy->count < all->count; copy->count++) {
        copy->items[copy->count] = all->items[copy->count];
        if (!own_texts(&copy->items[copy->count].entry)) {
            inventory_fini(copy);
            return -ENOMEM;
        }
    }
    return 0;
}

static int add(const struct reader *reader, const struct fs_entry *entry)
{
    int skip = reader->repo->ops->is_flat ? 0 : FS_SKIP;
    bool is_excluded = fs_is_staged(entry->key) ||
                       patterns_exclude(reader->options->patterns, entry->key,
                                        entry->type == FS_DIRECTORY);
    struct item *item;

    if (tool_interrupted())
        return fs_fail(reader->repo, -ECANCELED, "", "interrupted");
    if (fs_key_is_of_commits(entry->key)) {
        reader->inventory->has_commits = true;
        return skip;
    }
    if (is_excluded && !reader->options->keeps_excluded)
        return skip;
    if ((item = inventory_add(reader->inventory, entry)) == NULL)
        return fs_fail_memory(reader->repo);
    item->is_excluded = is_excluded;
    return is_excluded ? skip : 0;
}

static int add_found(void *ctx, const struct fs_entry *found)
{
    const struct reader *reader = ctx;
    struct fs_entry entry = *found;
    char key[PATH_MAX];

    if (reader->options->key_of != NULL)
        entry.key = reader->options->key_of(reader->options->ctx, found, key);
    return add(reader, &entry);
}

static int compare_key(const void *key, const void *item)
{
    return fs_key_compare(key, ((const struct item *)item)->entry.key);
}

/* Compare items by key. S3 may have a directory and a file of one name: the
 * directory comes first. */
static int compare(const void *a_p, const void *b_p)
{
    const struct item *a = a_p, *b = b_p;
    int order = compare_key(a->entry.key, b);

    return order != 0 ? order : (int)a->entry.type - (int)b->entry.type;
}

static bool is_below(const struct item *item, const struct item *directory)
{
    return fs_key_compare_below(item->entry.key, directory->entry.key) == 0;
}

int inventory_by_age(const void *a_p, const void *b_p)
{
    const struct item *a = *(struct item *const *)a_p,
                      *b = *(struct item *const *)b_p;

    if (a->entry.mtime_ns != b->entry.mtime_ns)
        return a->entry.mtime_ns > b->entry.mtime_ns ? 1 : -1;
    return (a > b) - (a < b);
}

size_t inventory_directory_of(const struct inventory *all, const char *key)
{
    const char *slash = strrchr(key, '/');
    const struct item *directory;
    char path[PATH_MAX];

    if (slash == NULL)
        return all->count;
    tool_path(path, "%.*s", (int)(slash - key), key);
    directory = inventory_find_kind(all, path, true);
    return directory != NULL ? (size_t)(directory - all->items) : SIZE_MAX;
}

size_t inventory_count_in(const struct inventory *all, size_t directory)
{
    bool is_top = directory == all->count;
    size_t count = 0;

    for (size_t i = is_top ? 0 : directory + 1;
         i < all->count &&
         (is_top || is_below(&all->items[i], &all->items[directory]));
         i++)
        count += all->items[i].parent == directory;
    return count;
}

static void find_parents(struct inventory *all)
{
    size_t parent = all->count;

    for (size_t i = 0; i < all->count; i++) {
        struct item *item = &all->items[i];

        while (parent < all->count && !is_below(item, &all->items[parent]))
            parent = all->items[parent].parent;
        item->parent = parent;
        item->is_empty = true;
        if (parent < all->count)
            all->items[parent].is_empty = false;
        if (item->entry.type == FS_DIRECTORY)
            parent = i;
    }
}

void inventory_sort(struct inventory *all)
{
    ARRAY_SORT(all->items, all->count, compare);
    find_parents(all);
}

void inventory_drop_excluded(struct inventory *all)
{
    size_t count = 0;

    for (size_t i = 0; i < all->count; i++)
        if (all->items[i].is_excluded)
            free((char *)all->items[i].entry.key);
        else
            all->items[count++] = all->items[i];
    all->count = count;
    find_parents(all);
}

/* List only the name `only`; a directory of that name is not read.
 * @return as list(). */
static int list_one(struct reader *reader)
{
    struct fs *repo = reader->repo;
    struct fs_entry entry = {.key = reader->options->only,
                             .is_followed = repo->is_following};
    int rc = repo->ops->stat(repo, &entry);

    if (rc == 0)
        return add(reader, &entry) < 0 ? repo->code : 0;
    if (rc != -ENOENT || !reader->options->keeps_excluded || repo->ops->is_flat)
        return rc;
    entry = (struct fs_entry){.key = ""};
    return repo->ops->stat(repo, &entry);
}

int inventory_read(struct fs *repo, const struct inventory_options *options,
                   struct inventory *all)
{
    struct reader reader = {repo, options, all};
    int rc;

    *all = (struct inventory){.count = 0};
    rc = options->only != NULL ? list_one(&reader)
                               : repo->ops->list(repo, add_found, &reader);
    if (rc != 0)
        inventory_fini(all);
    inventory_sort(all);
    return rc;
}

void inventory_fini(struct inventory *inventory)
{
    for (size_t i = 0; i < inventory->count; i++)
        free((char *)inventory->items[i].entry.key);
    free(inventory->items);
    *inventory = (struct inventory){.count = 0};
}

struct item *inventory_find(const struct inventory *all, const char *key)
{
    struct item *item = array_find_next(
        key, all->items, all->count, sizeof(*item), compare_key, &all->finger);

    while (item != NULL && item + 1 < all->items + all->count &&
           compare_key(key, item + 1) == 0)
        item++;
    return item;
}

struct item *inventory_find_kind(const struct inventory *all, const char *key,
                                 bool is_directory)
{
    struct item *item = inventory_find(all, key);

    if (item != NULL && is_directory && item > all->items &&
        compare_key(key, item - 1) == 0)
        item--;
    return item != NULL && (item->entry.type == FS_DIRECTORY) == is_directory
               ? item
               : NULL;
}

struct item *inventory_behind(const struct inventory *all, struct item *top)
{
    struct item *item = top + 1;

    while (item < all->items + all->count && is_below(item, top))
        item++;
    return item;
}
