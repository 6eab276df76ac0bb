/* SPDX-License-Identifier: BSD-3-Clause */
#include "tools/sync/inventory.h"

#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "tools/tool.h"

struct reader {
    struct repo *repo;
    struct inventory *inventory;
};

static int add(void *ctx, const struct repo_entry *entry)
{
    const struct reader *reader = ctx;
    struct inventory *all = reader->inventory;
    size_t key_size = strlen(entry->key) + 1,
           text_size = strlen(entry->text) + 1;
    struct item item = {.entry = *entry};
    char *texts;

    if (tool_interrupted())
        return repo_fail(reader->repo, -ECANCELED, "", "interrupted");
    if (mem_reserve(&all->items, &all->room, all->count + 1, sizeof(item)) !=
            0 ||
        (texts = malloc(key_size + text_size)) == NULL)
        return repo_fail(reader->repo, -ENOMEM, "", "%s", strerror(ENOMEM));
    memcpy(texts, entry->key, key_size);
    memcpy(texts + key_size, entry->text, text_size);
    item.entry.key = texts;
    item.entry.text = texts + key_size;
    all->items[all->count++] = item;
    return 0;
}

/* A slash sorts before all other characters. */
static int rank(char c)
{
    return c == '\0' ? 0 : c == '/' ? 1 : (unsigned char)c + 1;
}

static int compare_key(const void *key, const void *item)
{
    const char *a = key, *b = ((const struct item *)item)->entry.key;

    for (; *a == *b && *a != '\0'; a++)
        b++;
    return rank(*a) - rank(*b);
}

/* S3 may have a directory and a file of one name: the directory comes first. */
static int compare(const void *a_p, const void *b_p)
{
    const struct item *a = a_p, *b = b_p;
    int order = compare_key(a->entry.key, b);

    return order != 0 ? order : (int)a->entry.type - (int)b->entry.type;
}

int inventory_read(struct repo *repo, struct inventory *all)
{
    struct reader reader = {repo, all};
    int rc;

    *all = (struct inventory){.count = 0};
    rc = repo->ops->list(repo, add, &reader);
    if (rc != 0)
        inventory_fini(all);
    else if (all->count > 0)
        qsort(all->items, all->count, sizeof(*all->items), compare);
    return rc;
}

void inventory_fini(struct inventory *inventory)
{
    for (size_t i = 0; i < inventory->count; i++)
        free((char *)inventory->items[i].entry.key);
    free(inventory->items);
    *inventory = (struct inventory){.count = 0};
}

/* Of two with one name, the file. */
struct item *inventory_find(const struct inventory *all, const char *key)
{
    struct item *item = all->count == 0 ? NULL
                                        : bsearch(key, all->items, all->count,
                                                  sizeof(*item), compare_key);

    while (item != NULL && item + 1 < all->items + all->count &&
           compare_key(key, item + 1) == 0)
        item++;
    return item;
}

struct item *inventory_behind(const struct inventory *all, struct item *item)
{
    const char *key = item->entry.key;
    size_t len = strlen(key);

    do
        item++;
    while (item < all->items + all->count &&
           strncmp(item->entry.key, key, len) == 0 &&
           rank(item->entry.key[len]) <= 1);
    return item;
}
