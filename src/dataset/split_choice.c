/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/split_choice.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/shell.h"
#include "loader/format/splits.h"
#include "dataset/excerpt.h"

constexpr size_t SPLITS_MAX = 256;

/* Paths with their splits. */
struct paths {
    const char **names;
    struct split *splits;
    size_t count;
    size_t firsts[SPLITS_MAX]; /* the first path of each split */
    size_t nsplits;
};

static int paths_init(struct paths *paths, size_t room, const char *object)
{
    *paths = (struct paths){.names = calloc(room + 1, sizeof(*paths->names)),
                            .splits = calloc(room + 1, sizeof(*paths->splits))};
    return paths->names != nullptr && paths->splits != nullptr
               ? 0
               : tool_fail_memory(object);
}

static void paths_fini(struct paths *paths)
{
    free(paths->names);
    free(paths->splits);
}

static bool is_same(const struct split *a, const struct split *b)
{
    return a->length == b->length && memcmp(a->name, b->name, a->length) == 0;
}

/* Note the first path of each split. */
static int find_firsts(struct paths *paths, const char *object)
{
    paths->nsplits = 0;
    for (size_t i = 0; i < paths->count; i++) {
        size_t k = 0;

        while (k < paths->nsplits &&
               !is_same(&paths->splits[paths->firsts[k]], &paths->splits[i]))
            k++;
        if (k == SPLITS_MAX)
            return tool_fail(object,
                             "its names show more than %zu splits; --splits "
                             "join takes all files together",
                             SPLITS_MAX);
        if (k == paths->nsplits)
            paths->firsts[paths->nsplits++] = i;
    }
    return 0;
}

static int refuse_doubt(const struct paths *paths, const char *object)
{
    for (size_t i = 0; i < paths->count; i++)
        if (paths->splits[i].rival != nullptr)
            return tool_fail(object,
                             "%s may be of the split %s or %.*s. Name the "
                             "files of one split, or give --splits join",
                             paths->names[i], paths->splits[i].rival,
                             (int)paths->splits[i].length,
                             paths->splits[i].name);
    return 0;
}

static int list_splits(struct dataset *dataset, const struct paths *paths)
{
    dataset->splits = calloc(paths->nsplits + 1, sizeof(*dataset->splits));
    for (size_t k = 0; dataset->splits != nullptr && k < paths->nsplits; k++) {
        const struct split *split = &paths->splits[paths->firsts[k]];

        if ((dataset->splits[k] = strndup(split->name, split->length)) ==
            nullptr)
            return tool_fail_memory(dataset->directory);
    }
    return dataset->splits != nullptr ? 0
                                      : tool_fail_memory(dataset->directory);
}

static int keep_split(const struct dataset *dataset, const struct paths *paths,
                      struct candidates *all)
{
    struct split usual = splits_of_path(dataset->split);
    size_t kept = 0;

    for (size_t i = 0, k = 0; i < all->count; i++) {
        const struct split *split;

        if (!all->list[i].is_data)
            continue;
        split = &paths->splits[k++];
        all->list[i].is_data =
            splits_is_named(split, dataset->split) ||
            (split->length == 0
                 ? strcmp(dataset->split, "other") == 0
                 : splits_is_word(dataset->split, strlen(dataset->split)) &&
                       is_same(split, &usual));
        kept += all->list[i].is_data;
    }
    return kept > 0 || paths->count == 0
               ? 0
               : tool_fail(dataset->directory, "no file is of the split %s",
                           dataset->split);
}

static const char *data_name(const void *context, size_t i)
{
    const struct candidate *file =
        &((const struct candidates *)context)->list[i];

    return file->is_data ? file->entry.name : nullptr;
}

static int check_raw(const struct dataset *dataset,
                     const struct candidates *all)
{
    char *directory = nullptr;
    int rc = split_choice_check_tree(
        &(struct classes_tree){.object = dataset->directory,
                               .name = data_name,
                               .context = all,
                               .count = all->count,
                               .root = dataset->root},
        &directory);

    if (directory != nullptr)
        tool_error(dataset->directory,
                   "index each split by itself, as in: capstan index --format "
                   "raw --output %s.index %s %s",
                   SHELL_WORD(basename(directory)),
                   SHELL_WORD(dataset->directory), SHELL_WORD(directory));
    else if (rc != 0)
        tool_error(dataset->directory,
                   "name the files of one split, and give --output");
    free(directory);
    return rc;
}

static bool has_named_file(const struct candidates *all)
{
    for (size_t i = 0; i < all->count; i++)
        if (all->list[i].entry.is_operand)
            return true;
    return false;
}

int split_choice_select(struct dataset *dataset, struct candidates *all)
{
    struct paths paths;
    int rc;

    if (dataset->split == nullptr &&
        (dataset->joins_splits || has_named_file(all)))
        return 0;
    if (dataset->format == INDEX_RAW)
        return check_raw(dataset, all);
    rc = paths_init(&paths, all->count, dataset->directory);
    for (size_t i = 0; rc == 0 && i < all->count; i++)
        if (all->list[i].is_data)
            paths.names[paths.count++] =
                all->list[i].entry.name + all->list[i].entry.below;
    if (rc == 0) {
        capstan_convert_splits(paths.names, paths.count, paths.splits);
        rc = find_firsts(&paths, dataset->directory);
    }
    if (rc == 0)
        rc = refuse_doubt(&paths, dataset->directory);
    if (rc == 0 && dataset->split != nullptr)
        rc = keep_split(dataset, &paths, all);
    else if (rc == 0 && paths.nsplits > 1)
        rc = list_splits(dataset, &paths);
    paths_fini(&paths);
    return rc;
}

/* True if a directory of the path has a split's word for its whole name. */
static bool is_below_word(const char *path)
{
    for (const char *slash; (slash = strchr(path, '/')) != nullptr;
         path = slash + 1)
        if (splits_is_word(path, (size_t)(slash - path)))
            return true;
    return false;
}

/* The split that a path's directories name, or else its last name. The two are
 * judged apart, and the first word counts: "test_tube/val_1.jpg" is a picture of
 * a class. */
static struct split split_in_tree(const char *path, bool is_by_directories)
{
    const char *base = basename(path);
    struct split split = {.name = ""};

    if (!is_by_directories)
        split = splits_of_path(base);
    else if (splits_has_word(path, (size_t)(base - path)))
        split = splits_of_path(path);
    return split.rival != nullptr ? splits_of_path(split.rival) : split;
}

/* True if two splits are named, and either hold most files or are directories
 * such as "train" and "val". @param examples  gets a path of each. */
static bool has_several(const struct paths *paths, struct excerpt *examples)
{
    size_t others = 0, plain = 0;

    *examples = (struct excerpt){};
    for (size_t k = 0; k < paths->nsplits; k++)
        if (paths->splits[paths->firsts[k]].length > 0) {
            excerpt_add(examples, paths->names[paths->firsts[k]]);
            plain += is_below_word(paths->names[paths->firsts[k]]);
        }
    for (size_t i = 0; i < paths->count; i++)
        others += paths->splits[i].length == 0;
    return examples->count > 1 && (plain > 1 || 2 * others < paths->count);
}

/* The top directory that has all paths of a path's split and no others, in
 * bytes; 0: there is none. */
static size_t own_directory(const struct paths *paths, size_t first)
{
    const char *name = paths->names[first];
    size_t length = strcspn(name, "/");

    for (size_t i = 0; name[length] == '/' && i < paths->count; i++)
        if (is_same(&paths->splits[i], &paths->splits[first]) !=
            (strncmp(paths->names[i], name, length + 1) == 0))
            return 0;
    return name[length] == '/' ? length : 0;
}

int split_choice_check_tree(const struct classes_tree *tree,
                            char **directory_out)
{
    struct excerpt examples = {};
    bool is_split = false;
    struct paths paths;
    int rc = paths_init(&paths, tree->count, tree->object);

    for (size_t i = 0; rc == 0 && i < tree->count; i++) {
        const char *name = tree->name(tree->context, i);

        if (name != nullptr)
            paths.names[paths.count++] = name + tree->root;
    }
    for (int pass = 0; rc == 0 && !is_split && pass < 2; pass++) {
        for (size_t i = 0; i < paths.count; i++)
            paths.splits[i] = split_in_tree(paths.names[i], pass == 0);
        rc = find_firsts(&paths, tree->object);
        is_split = rc == 0 && has_several(&paths, &examples);
    }
    if (is_split) {
        size_t first = 0, length;

        while (paths.names[first] != examples.names[0])
            first++;
        length = own_directory(&paths, first);
        excerpt_say(&examples, tree->object, "it has several splits",
                    "one dataset would mix them, unless --splits join asks for "
                    "that");
        if (length > 0)
            *directory_out =
                strndup(paths.names[first] - tree->root, tree->root + length);
        rc = -1;
    }
    paths_fini(&paths);
    return rc;
}
