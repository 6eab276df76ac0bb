/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/classes.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/array.h"
#include "base/mem.h"
#include "transfer/fs/listing.h"
#include "dataset/excerpt.h"
#include "dataset/filetype.h"
#include "dataset/lists.h"
#include "dataset/sources.h"

struct names {
    char **list;
    size_t count;
    size_t room;
};

static int add(struct names *names, const char *name, size_t length)
{
    if (mem_reserve(&names->list, &names->room, names->count + 1,
                    sizeof(*names->list)) != 0 ||
        (names->list[names->count] = strndup(name, length)) == NULL)
        return tool_fail_memory(name);
    names->count++;
    return 0;
}

static void names_fini(struct names *names)
{
    while (names->count > 0)
        free(names->list[--names->count]);
    free(names->list);
}

/* Sort, and keep each name once. */
static void sort(struct names *names)
{
    size_t kept = 0;

    ARRAY_SORT(names->list, names->count, array_by_text);
    for (size_t i = 0; i < names->count; i++)
        if (kept > 0 && strcmp(names->list[kept - 1], names->list[i]) == 0)
            free(names->list[i]);
        else
            names->list[kept++] = names->list[i];
    names->count = kept;
}

static bool has(const struct names *sorted, const char *name)
{
    return ARRAY_FIND(&name, sorted->list, sorted->count, array_by_text) !=
           NULL;
}

static int add_all(struct names *names, const struct names *from)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < from->count; i++)
        rc = add(names, from->list[i], strlen(from->list[i]));
    return rc;
}

size_t classes_common_root(classes_name_fn name, const void *context,
                           size_t count)
{
    const char *first = NULL;
    size_t root = 0;

    for (size_t i = 0; i < count; i++) {
        const char *own = name(context, i);
        size_t same = 0;

        if (own == NULL)
            continue;
        if (first == NULL) {
            first = own;
            root = strlen(own);
        }
        while (same < root && own[same] == first[same])
            same++;
        for (root = same; root > 0 && first[root - 1] != '/';)
            root--;
    }
    return root;
}

static int compare_prefixes(const char *a, size_t a_length, const char *b,
                            size_t b_length)
{
    int order = memcmp(a, b, a_length < b_length ? a_length : b_length);

    return order != 0 ? order : (a_length > b_length) - (a_length < b_length);
}

static size_t directory_length(const char *name)
{
    const char *slash = strrchr(name, '/');

    return slash != NULL ? (size_t)(slash - name) : 0;
}

int classes_compare(const char *a, const char *b)
{
    int order = compare_prefixes(a, strcspn(a, "/"), b, strcspn(b, "/"));

    if (order == 0)
        order =
            compare_prefixes(a, directory_length(a), b, directory_length(b));
    return order != 0 ? order : strcmp(a, b);
}

/* List the classes that have samples.
 * @param outside  gets the samples without a class. */
static int find_used(const struct classes_tree *tree, struct names *used,
                     struct excerpt *outside)
{
    const char *last = "";
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < tree->count; i++) {
        const char *name = tree->name(tree->context, i), *own;
        size_t length;

        if (name == NULL)
            continue;
        own = name + tree->root;
        length = strcspn(own, "/\n");
        if (length == 0 || own[length] != '/') {
            excerpt_add(outside, name);
        } else if (strncmp(last, own, length + 1) != 0) {
            rc = add(used, own, length);
            last = own;
        }
    }
    sort(used);
    return rc;
}

/* True if a directory has no samples: only readmes, hidden files and at most
 * one other stray. */
static bool is_empty(const struct place *place, const char *directory)
{
    struct place_entries entries = {.list = NULL};
    bool is_it = place_list(place, directory, false, &entries) == 0;
    size_t strays = 0;

    for (size_t i = 0; is_it && i < entries.count; i++) {
        const char *name = basename(entries.list[i].name);
        enum filetype type = filetype_of(name);

        if (*name != '.' && !sources_is_system(name) && type != FILETYPE_README)
            is_it = !entries.list[i].is_directory && type != FILETYPE_PICTURE &&
                    strays++ == 0;
    }
    place_entries_fini(&entries);
    return is_it;
}

static bool is_target(const struct classes_tree *tree, const char *directory)
{
    char *path = tree->target != NULL
                     ? listing_join(tree->place->directory, directory)
                     : NULL;
    struct stat own, target;
    bool is_it = path != NULL && stat(path, &own) == 0 &&
                 stat(tree->target, &target) == 0 &&
                 own.st_dev == target.st_dev && own.st_ino == target.st_ino;

    free(path);
    return is_it;
}

/* Add the directories without samples as classes; in a selection, if empty. */
static int add_unused(const struct classes_tree *tree, const struct names *used,
                      struct names *all)
{
    struct place_entries entries = {.list = NULL};
    struct excerpt others = {.count = 0};
    int rc = place_list(tree->place, tree->directory, false, &entries);

    for (size_t i = 0; rc == 0 && i < entries.count; i++) {
        const char *path = entries.list[i].name, *name = basename(path);

        if (!entries.list[i].is_directory || has(used, name) ||
            sources_is_system(name) || strchr(name, '\n') != NULL ||
            is_target(tree, path))
            continue;
        if (!tree->is_selection || is_empty(tree->place, path))
            rc = add(all, name, strlen(name));
        else
            excerpt_add(&others, name);
    }
    excerpt_say(&others, tree->object, "no classes",
                "none of their files was named; to count them, name all "
                "classes by --classes");
    place_entries_fini(&entries);
    sort(all);
    return rc;
}

struct listed {
    const struct names *used;
    struct names composed; /* the same names, in the same order */
    struct names *all;
    size_t foreign_line; /* the first that is neither a class nor UTF-8 */
};

static int add_composed(struct names *names, const char *name)
{
    char *composed = names_composed(name);
    int rc = composed != NULL ? add(names, composed, strlen(composed))
                              : tool_fail_memory(name);

    free(composed);
    return rc;
}

/* Strip the blanks around a line, and all but the name of its last directory. */
static char *class_of(char *line, const char *endings)
{
    size_t length = strlen(line);

    while (length > 1 && strchr(endings, line[length - 1]) != NULL)
        line[--length] = '\0';
    return basename(line);
}

/* A class with samples is spelled as its directory is. */
static int take_listed(void *context, char *line, size_t number)
{
    struct listed *listed = context;
    struct names *all = listed->all;
    char *name = class_of(line, "/");
    int rc;

    if (!has(listed->used, name))
        name = class_of(line + strspn(line, " \t"), "/ \t");
    if (has(listed->used, name))
        return add(all, name, strlen(name));
    if (listed->foreign_line == 0 && !names_is_utf8(name))
        listed->foreign_line = number;
    rc = add_composed(all, name);
    for (size_t i = 0; rc == 0 && i < listed->composed.count; i++)
        if (strcmp(listed->composed.list[i], all->list[all->count - 1]) == 0) {
            free(all->list[--all->count]);
            return add(all, listed->used->list[i],
                       strlen(listed->used->list[i]));
        }
    return rc;
}

/* Read the classes from a list, in its order, and check that none is
 * missing. */
static int read_listed(const struct classes_tree *tree,
                       const struct names *used, struct names *all)
{
    struct names sorted = {.list = NULL};
    struct excerpt missing = {.count = 0};
    struct listed listed = {.used = used, .all = all};
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < used->count; i++)
        rc = add_composed(&listed.composed, used->list[i]);
    if (rc == 0)
        rc = names_read(tree->list, take_listed, &listed);
    if (rc == 0)
        rc = add_all(&sorted, all);
    sort(&sorted);
    if (rc == 0 && sorted.count < all->count) {
        tool_error(tree->list, "names a class twice");
        rc = -1;
    }
    for (size_t i = 0; rc == 0 && i < used->count; i++)
        if (!has(&sorted, used->list[i]))
            excerpt_add(&missing, used->list[i]);
    excerpt_say(&missing, tree->list, "lacks classes", "they have samples");
    if (missing.count > 0 && listed.foreign_line > 0)
        tool_error(tree->list, "line %zu: is not UTF-8: save the list as UTF-8",
                   listed.foreign_line);
    names_fini(&listed.composed);
    names_fini(&sorted);
    return missing.count > 0 ? -1 : rc;
}

static int write_lines(const struct classes_tree *tree, const struct names *all,
                       char **text_out)
{
    const char *root = NULL;
    size_t size;
    FILE *out = open_memstream(text_out, &size);

    for (size_t i = 0; root == NULL; i++)
        root = tree->name(tree->context, i);
    for (size_t i = 0; out != NULL && i < all->count; i++)
        fprintf(out, "%.*s%s\n", (int)tree->root, root, all->list[i]);
    if (out != NULL && fclose(out) == 0)
        return 0;
    return tool_fail_memory(tree->object);
}

static void say_unused(const struct classes_tree *tree,
                       const struct names *used, const struct names *all)
{
    struct excerpt unused = {.count = 0};

    for (size_t i = 0; i < all->count; i++)
        if (!has(used, all->list[i]))
            excerpt_add(&unused, all->list[i]);
    excerpt_say(&unused, tree->object, "classes without samples",
                "they keep their numbers");
    if (all->count == 1)
        tool_error(tree->object, "all samples are of one class, %s",
                   all->list[0]);
}

int classes_find(const struct classes_tree *tree, char **text_out)
{
    struct names used = {.list = NULL}, all = {.list = NULL};
    struct excerpt outside = {.count = 0};
    int rc = find_used(tree, &used, &outside);

    *text_out = NULL;
    if (used.count > 0 || tree->list != NULL)
        excerpt_say(&outside, tree->object, "no labels, because of",
                    "not in the directory of a class");
    if (outside.count > 0 && tree->list != NULL)
        rc = -1;
    if (rc == 0 && outside.count == 0 && used.count > 0) {
        if (tree->list != NULL)
            rc = read_listed(tree, &used, &all);
        else if ((rc = add_all(&all, &used)) == 0)
            rc = add_unused(tree, &used, &all);
        if (rc == 0) {
            say_unused(tree, &used, &all);
            rc = write_lines(tree, &all, text_out);
        }
    }
    names_fini(&used);
    names_fini(&all);
    return rc;
}
