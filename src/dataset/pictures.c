/* SPDX-License-Identifier: BSD-3-Clause */
/*
 *   1. Of the keys in doubt, find the fields that recur.
 *   2. Cut the names of all other keys in doubt at their last dot.
 *   3. Pictures that still share a key (a.jpg and a.png; a.b.jpg and a_b.jpg)
 *      get a number behind it, "~2".
 */
#include "dataset/pictures.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "dataset/classes.h"
#include "dataset/filetype.h"
#include "console/tool.h"

/* A field recurs if half of all keys with pictures have it; or so many keys, */
#define KEYS_MANY 8
/* which are one in so many of all. */
#define KEYS_PART 10

static const char *field_of(const struct source *source)
{
    return source->name + source->key + 1;
}

static bool is_dotted(const struct source *source)
{
    return strchr(field_of(source), '.') != NULL;
}

static bool is_picture(const struct source *source)
{
    return filetype_of(source->name) == FILETYPE_PICTURE;
}

static size_t count_pictures(const struct source *files, size_t count)
{
    size_t pictures = 0;

    for (size_t i = 0; i < count; i++)
        pictures += is_picture(&files[i]);
    return pictures;
}

static bool is_in_doubt(const struct source *files, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (is_dotted(&files[i]) && is_picture(&files[i]))
            return true;
    return count > 1 && count_pictures(files, count) > 1;
}

/* A file of a key in doubt. */
struct use {
    struct source *source;
    const char *base; /* the last component of its name */
};

static int by_field(const void *left, const void *right)
{
    const struct use *a = left, *b = right;
    int order = strcasecmp(field_of(a->source), field_of(b->source));

    return order != 0 ? order : strcasecmp(a->base, b->base);
}

/* True if a field recurs under enough keys. The same names in each class's
 * directory do not count, and nor does the rest of a number. */
static bool recurs(const struct use *uses, size_t count, size_t keys)
{
    return !isdigit((unsigned char)*field_of(uses[0].source)) &&
           strcasecmp(uses[0].base, uses[count - 1].base) != 0 &&
           (count * 2 > keys ||
            (count >= KEYS_MANY && count * KEYS_PART >= keys));
}

/* Step 1: set `is_field` where the part of a name behind its key recurs under
 * many keys. @param uses  room for all sources. */
static void find_fields(struct sources *sources, struct use *uses)
{
    size_t count = 0, keys = 0, end;

    for (size_t first = 0; first < sources->count; first = end) {
        struct source *files = &sources->list[first];

        end = sources_key_end(sources, first);
        keys += count_pictures(files, end - first) > 0;
        if (!is_in_doubt(files, end - first))
            continue;
        for (size_t i = 0; i < end - first; i++)
            uses[count++] = (struct use){&files[i], basename(files[i].name)};
    }
    qsort(uses, count, sizeof(*uses), by_field);
    for (size_t first = 0; first < count; first = end) {
        const char *field = field_of(uses[first].source);
        bool is_field;

        for (end = first + 1; end < count; end++)
            if (strcasecmp(field, field_of(uses[end].source)) != 0)
                break;
        is_field = recurs(&uses[first], end - first, keys);
        for (size_t i = first; i < end; i++)
            uses[i].source->is_field = is_field;
    }
}

/* True if pictures that share a key are fields of one sample, not one each. */
static bool is_one_sample(const struct source *files, size_t count)
{
    size_t dotted = 0, dotted_others = 0, plain_others = 0, plain_fields = 0;

    for (size_t i = 0; i < count; i++) {
        if (is_dotted(&files[i]) && files[i].is_field)
            return true;
        dotted += is_dotted(&files[i]);
        if (is_picture(&files[i]))
            plain_fields += files[i].is_field;
        else if (is_dotted(&files[i]))
            dotted_others++;
        else
            plain_others++;
    }
    if (plain_others > 0 && dotted_others == 0)
        return count < SOURCES_FILES_MANY;
    return dotted == 0 && plain_fields == count;
}

/* The length of a key that ends at the last dot; x.jpg.json belongs to
 * x.jpg. */
static size_t key_of(const struct source *source)
{
    const char *name = source->name, *last = strrchr(name, '.');
    const char *before =
        memrchr(name + source->key, '.', (size_t)(last - name) - source->key);

    if (before != NULL && !is_picture(source) &&
        filetype_is_picture(before + 1, (size_t)(last - before - 1)))
        last = before;
    return (size_t)(last - name);
}

/* Step 2: give each picture that is not a field its own key. */
static int cut_names(struct sources *sources, bool is_each)
{
    size_t end;
    int rc = 0;

    for (size_t first = 0; rc == 0 && first < sources->count; first = end) {
        struct source *files = &sources->list[first];
        size_t count, pictures;

        end = sources_key_end(sources, first);
        count = end - first;
        if (!is_in_doubt(files, count))
            continue;
        pictures = count_pictures(files, count);
        if (!is_each && is_one_sample(files, count)) {
            sources->with_pictures += pictures > 1;
            continue;
        }
        sources->split += pictures;
        for (size_t i = 0; rc == 0 && i < count; i++)
            rc = source_set_key(&files[i], key_of(&files[i]), "");
    }
    return rc;
}

/* Append a number to the key of a picture, and of the other files of its name
 * unless `first` has that name too. */
static int number_picture(struct source *files, size_t count,
                          struct source *picture, const struct source *first)
{
    char suffix[24];
    size_t number = 1;
    int rc = 0;

    for (const struct source *at = first; at < picture; at++)
        number += is_picture(at);
    snprintf(suffix, sizeof(suffix), "~%zu", number);
    for (size_t i = 0; rc == 0 && i < count; i++)
        if (!is_picture(&files[i]) && files[i].key == picture->key &&
            sources_had_same_key(&files[i], picture) &&
            !sources_had_same_key(first, picture))
            rc = source_set_key(&files[i], files[i].key, suffix);
    return rc == 0 ? source_set_key(picture, picture->key, suffix) : rc;
}

/* True if renaming has given one key to pictures of different samples. */
static bool is_clash(const struct source *files, size_t count)
{
    bool is_changed = false;

    for (size_t i = 0; i < count; i++) {
        if (i > 0 && strcmp(files[i].path, files[i - 1].path) == 0)
            return false; /* named twice, which is an error */
        is_changed |= files[i].renamed != NULL && !is_dotted(&files[i]) &&
                      is_picture(&files[i]);
    }
    return is_changed;
}

/* Step 3: number the pictures that still share a key. */
static int number_clashes(struct sources *sources)
{
    size_t end;
    int rc = 0;

    for (size_t at = 0; rc == 0 && at < sources->count; at = end) {
        struct source *files = &sources->list[at];
        const struct source *first = NULL;

        end = sources_key_end(sources, at);
        if (!is_clash(files, end - at))
            continue;
        for (size_t i = 0; rc == 0 && i < end - at; i++) {
            if (!is_picture(&files[i]))
                continue;
            if (first == NULL)
                first = &files[i];
            else
                rc = number_picture(files, end - at, &files[i], first);
        }
    }
    return rc;
}

int pictures_split(struct sources *sources, bool is_each)
{
    struct use *uses = calloc(sources->count + 1, sizeof(*uses));
    int rc;

    if (uses == NULL)
        return tool_fail_memory("pack");
    find_fields(sources, uses);
    free(uses);
    rc = cut_names(sources, is_each);
    if (rc != 0 || sources->split + sources->numbered == 0)
        return rc;
    sources_sort(sources);
    rc = number_clashes(sources);
    sources_sort(sources);
    return rc;
}

/* The files of a sample. */
struct file_range {
    const char *picture; /* its first one's original name, below the root */
    size_t first, end;
};

static int by_picture(const void *left, const void *right)
{
    const struct file_range *a = left, *b = right;
    int order = classes_compare(a->picture, b->picture);

    return order != 0 ? order : (a->first > b->first) - (a->first < b->first);
}

/* List the samples with their first pictures.
 * @return their number; 0 if one has no picture in a directory. */
static size_t find_runs(const struct sources *sources, bool has_keys,
                        struct file_range *runs)
{
    size_t count = 0;

    for (size_t first = 0, end; first < sources->count; first = end) {
        size_t i = first;

        end = has_keys ? sources_key_end(sources, first) : first + 1;
        while (i < end && !is_picture(&sources->list[i]))
            i++;
        if (i == end ||
            strchr(sources->list[i].original + sources->root, '/') == NULL)
            return 0;
        runs[count++] = (struct file_range){
            sources->list[i].original + sources->root, first, end};
    }
    return count;
}

int pictures_order(struct sources *sources, bool has_keys)
{
    struct file_range *runs = calloc(sources->count + 1, sizeof(*runs));
    struct source *ordered = calloc(sources->count + 1, sizeof(*ordered));
    size_t count, used = 0;

    if (runs == NULL || ordered == NULL) {
        tool_error("pack", "%s", strerror(ENOMEM));
        free(runs);
        free(ordered);
        return -1;
    }
    count = find_runs(sources, has_keys, runs);
    qsort(runs, count, sizeof(*runs), by_picture);
    for (size_t i = 0; i < count; i++)
        for (size_t file = runs[i].first; file < runs[i].end; file++)
            ordered[used++] = sources->list[file];
    if (used > 0)
        memcpy(sources->list, ordered, used * sizeof(*ordered));
    free(runs);
    free(ordered);
    return 0;
}
