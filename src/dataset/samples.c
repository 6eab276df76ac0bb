/* SPDX-License-Identifier: BSD-3-Clause */
/*
 *   1. Files that no reader of such shards would see are left out.
 *   2. All are sorted by what is before the first dot.
 *   3. Where another dot ends the key, the files are renamed, and sorted again.
 *   4. A sample with a file beyond --max-sample is left out.
 *   5. So are strays.
 *
 * Possible failures: a renamed file meets one that has that name already, or
 * names differ in upper and lower case alone.
 */
#include "dataset/samples.h"

#include <stdlib.h>
#include <string.h>

#include "loader/format/tar.h"
#include "dataset/classes.h"
#include "dataset/excerpt.h"
#include "dataset/pictures.h"
#include "console/tool.h"

static void drop_nameless(struct sources *sources)
{
    size_t kept = 0;

    for (size_t i = 0; i < sources->count; i++)
        if (!tar_is_field(sources->list[i].name,
                          strlen(sources->list[i].name))) {
            source_fini(&sources->list[i]);
            sources->nameless++;
        } else {
            sources->list[kept++] = sources->list[i];
        }
    sources->count = kept;
}

/* The offset of ".EXT" in KEY.NUMBER.EXT; 0: the name has another form. */
static size_t number_end(const struct source *source)
{
    const char *number = source->name + source->key + 1;
    size_t digits = strspn(number, "0123456789");

    return digits > 0 && number[digits] == '.' ? source->key + 1 + digits : 0;
}

/* True if all files of a key are named KEY.NUMBER.EXT, with the same EXT. */
static bool is_numbered(const struct source *files, size_t count)
{
    const char *extension = files[0].name + number_end(&files[0]);

    for (size_t i = 0; i < count; i++) {
        size_t end = number_end(&files[i]);

        if (end == 0 || strcasecmp(files[i].name + end, extension) != 0)
            return false;
    }
    return true;
}

static int split_numbered(struct sources *sources)
{
    size_t end;
    int rc = 0;

    for (size_t first = 0; rc == 0 && first < sources->count; first = end) {
        end = sources_key_end(sources, first);
        if (!is_numbered(&sources->list[first], end - first))
            continue;
        sources->numbered += end - first;
        for (size_t i = first; rc == 0 && i < end; i++)
            rc = source_set_key(&sources->list[i],
                                number_end(&sources->list[i]), "");
    }
    return rc;
}

static int split_at_last(struct sources *sources)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < sources->count; i++) {
        struct source *source = &sources->list[i];
        size_t last = (size_t)(strrchr(source->name, '.') - source->name);

        if (last != source->key)
            rc = source_set_key(source, last, "");
    }
    return rc;
}

/* Check that two neighbouring files of one key can be in one sample. */
static int check_pair(const struct source *a, const struct source *b)
{
    if (strcmp(a->path, b->path) == 0)
        tool_error(b->path, "is named twice");
    else if (strcasecmp(a->name + a->key, b->name + b->key) == 0)
        tool_error(
            b->path,
            "would be the field %s of the sample %.*s, as %s: rename one "
            "of them",
            b->name + b->key + 1, (int)b->key, b->name, a->path);
    else if (!sources_had_same_key(a, b))
        tool_error(
            b->path,
            "would be in the sample %.*s with %s: rename one of them, or "
            "give --key first",
            (int)b->key, b->name, a->path);
    else
        return 0;
    return -1;
}

static int check_names(const struct sources *sources)
{
    int rc = 0;

    for (size_t i = 1; rc == 0 && i < sources->count; i++)
        if (sources_is_same_key(&sources->list[i - 1], &sources->list[i]))
            rc = check_pair(&sources->list[i - 1], &sources->list[i]);
    return rc;
}

static void drop_torn(struct sources *sources)
{
    size_t kept = 0, end;

    for (size_t first = 0; first < sources->count; first = end) {
        size_t left = 0;

        end = sources_key_end(sources, first);
        for (size_t i = first; i < end; i++)
            left += sources->list[i].is_left;
        for (size_t i = first; i < end; i++)
            if (left > 0)
                source_fini(&sources->list[i]);
            else
                sources->list[kept++] = sources->list[i];
        sources->torn += left > 0 ? end - first - left : 0;
    }
    sources->count = kept;
}

/* Warn of a sample with very many files, as names like "v1.5_0001.wav" make. */
static void warn_of_large(const struct sources *sources)
{
    size_t end;

    for (size_t first = 0; first < sources->count; first = end) {
        const struct source *source = &sources->list[first];

        end = sources_key_end(sources, first);
        if (end - first < SOURCES_FILES_MANY)
            continue;
        tool_error(
            source->path,
            "is in one sample, %.*s, with %zu other files: names are cut "
            "at the first dot; --key last cuts them at the last",
            (int)source->key, source->name, end - first - 1);
        return;
    }
}

/* List the samples for strays_mark().
 * @param samples  room for all.
 * @return their number. */
static size_t list_samples(const struct sources *sources,
                           struct strays_sample *samples)
{
    size_t count = 0, end;

    for (size_t first = 0; first < sources->count; first = end, count++) {
        end = sources_key_end(sources, first);
        samples[count].name = sources->list[first].name + sources->root;
        for (size_t i = first; i < end; i++) {
            enum filetype type = filetype_of(sources->list[i].original);

            if (type > samples[count].type)
                samples[count].type = type;
        }
    }
    return count;
}

static int drop_strays(struct sources *sources, const char *from,
                       enum strays_select select)
{
    struct strays_sample *samples =
        calloc(sources->count + 1, sizeof(*samples));
    struct excerpt names = {.count = 0};
    size_t kept = 0;

    if (samples == NULL)
        return tool_fail_memory(from);
    strays_mark(samples, list_samples(sources, samples), select);
    for (size_t i = 0, sample = 0; i < sources->count; i++) {
        struct source *source = &sources->list[i];

        sample += i > 0 && !sources_is_same_key(source - 1, source);
        source->is_left = samples[sample].is_stray;
        if (source->is_left)
            excerpt_add(&names, source->original);
    }
    free(samples);
    excerpt_say(&names, from, "left out", STRAYS_WHY);
    sources->strays = names.count;
    for (size_t i = 0; i < sources->count; i++)
        if (sources->list[i].is_left)
            source_fini(&sources->list[i]);
        else
            sources->list[kept++] = sources->list[i];
    sources->count = kept;
    return 0;
}

int samples_form(struct sources *sources, const char *from,
                 const struct sources_limits *limits)
{
    enum sources_key key = limits->key;
    int rc = 0;

    drop_nameless(sources);
    if (sources->is_list)
        sources->root =
            classes_common_root(sources_name, sources, sources->count);
    sources_sort(sources);
    if (key == SOURCES_KEY_AUTO)
        rc = split_numbered(sources);
    else if (key == SOURCES_KEY_LAST)
        rc = split_at_last(sources);
    sources_sort(sources);
    if (rc == 0 && key == SOURCES_KEY_AUTO)
        rc = pictures_split(sources, limits->select == STRAYS_PICTURES);
    if (rc == 0)
        rc = check_names(sources);
    if (rc != 0)
        return rc;
    drop_torn(sources);
    if (key == SOURCES_KEY_AUTO)
        warn_of_large(sources);
    return drop_strays(sources, from, limits->select);
}
