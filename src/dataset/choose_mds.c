/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * MosaicML's index.json lists the shards of its directory and of those below:
 *
 *     {"shards": [{"format": "mds", "samples": 1024,
 *                  "raw_data": {"basename": "shard.00000.mds", "bytes": 65536},
 *                  "zip_data": null or as raw_data}, ...]}
 *
 * Their own reader loads exactly these, so an index.json further down, and any
 * other shard, counts for nothing.
 *
 * Possible failures: index.json is damaged; a shard is missing, as after a
 * download that was cut off, is there only compressed, or has another size or
 * number of samples.
 */
#include "dataset/candidate.h"

#include <endian.h>
#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/textfile.h"
#include "dataset/excerpt.h"

#define MANIFEST "index.json"
#define REMEDY "; or name the shards that are to be indexed"

struct shard {
    char raw[INDEX_NAME_MAX], zip[INDEX_NAME_MAX]; /* "": there is none */
    uint64_t bytes, samples;
};

struct survey {
    const struct place *place;
    struct place_entries listed;
    struct excerpt missing, compressed, other;
};

static bool is_manifest(const struct candidate *candidate)
{
    return !candidate->entry.is_directory &&
           strcmp(basename(candidate->entry.name), MANIFEST) == 0;
}

/* The length of a manifest's directory, with the slash. */
static size_t directory_length(const char *manifest)
{
    return strlen(manifest) - strlen(MANIFEST);
}

/* Name a file of a shard. @return false: it has no name, or too long a one. */
static bool read_name(const json_t *file, const char *manifest, char *name)
{
    const char *base = json_string_value(json_object_get(file, "basename"));

    name[0] = '\0';
    return base != NULL && snprintf(name, INDEX_NAME_MAX, "%.*s%s",
                                    (int)directory_length(manifest), manifest,
                                    base) < (int)INDEX_NAME_MAX;
}

static bool read_shard(json_t *json, const char *manifest, struct shard *shard)
{
    json_int_t bytes, samples;
    const char *format;

    if (json_unpack(json, "{s:s, s:I, s:{s:I}}", "format", &format, "samples",
                    &samples, "raw_data", "bytes", &bytes) != 0)
        return false;
    shard->bytes = (uint64_t)bytes;
    shard->samples = (uint64_t)samples;
    read_name(json_object_get(json, "zip_data"), manifest, shard->zip);
    return read_name(json_object_get(json, "raw_data"), manifest, shard->raw) &&
           strcmp(format, "mds") == 0;
}

/* Add a shard to the survey; note if its file is missing, zipped or differs. */
static int take_shard(struct survey *survey, const struct shard *shard)
{
    struct place_entry entry = {.size = shard->bytes, .has_size = true};
    struct place_file file;
    const char *name;
    uint32_t samples = 0;
    int rc = place_entries_add(&survey->listed, shard->raw, &entry);

    if (rc != 0)
        return rc;
    name = survey->listed.list[survey->listed.count - 1].name;
    rc = place_read_open(survey->place, name, &file);
    if (rc == -ENOENT) {
        bool is_zipped = shard->zip[0] != '\0' &&
                         place_look(survey->place, shard->zip, &entry) == 0;

        excerpt_add(is_zipped ? &survey->compressed : &survey->missing, name);
        return 0;
    }
    if (rc != 0)
        return rc;
    if (file.size >= sizeof(samples))
        rc = place_read(&file, 0, &samples, sizeof(samples));
    if (file.size != shard->bytes || le32toh(samples) != shard->samples)
        excerpt_add(&survey->other, name);
    place_file_close(&file);
    return rc;
}

/* Add all shards of a manifest.
 * @return 0, -1, or -EPROTO, which is not printed. */
static int take_shards(struct survey *survey, const char *text,
                       const char *manifest)
{
    json_t *all = json_loads(text, 0, NULL);
    json_t *list = json_object_get(all, "shards");
    int rc = json_is_array(list) ? 0 : -EPROTO;
    struct shard shard;

    for (size_t i = 0; rc == 0 && i < json_array_size(list); i++)
        rc = read_shard(json_array_get(list, i), manifest, &shard)
                 ? take_shard(survey, &shard)
                 : -EPROTO;
    json_decref(all);
    return rc;
}

static int take_manifest(struct survey *survey, const char *manifest)
{
    size_t size;
    char *text = NULL;
    void *bytes;
    int rc = place_load(survey->place, manifest, &bytes, &size);

    if (rc == -ENOENT)
        tool_error(manifest, "%s", strerror(ENOENT));
    if (rc != 0)
        return -1;
    rc = textfile_decode(bytes, size, &text) >= 0
             ? take_shards(survey, text, manifest)
             : -EPROTO;
    free(bytes);
    if (rc == -EPROTO)
        tool_error(manifest,
                   "no list of MDS shards, or damaged: fetch it again" REMEDY);
    free(text);
    return rc != 0 ? -1 : 0;
}

static bool has(const struct place_entries *sorted, char *name)
{
    const struct place_entry key = {.name = name};

    return ARRAY_FIND(&key, sorted->list, sorted->count, place_entry_compare) !=
           NULL;
}

static void sort(struct place_entries *entries)
{
    ARRAY_SORT(entries->list, entries->count, place_entry_compare);
}

/* True if another manifest is in the directory of a name, or above it. */
static bool is_covered(const struct place_entries *manifests, const char *name)
{
    char path[INDEX_NAME_MAX + sizeof(MANIFEST)];

    for (size_t i = 0; i < INDEX_NAME_MAX && name[i] != '\0'; i++) {
        if (i > 0 && name[i - 1] != '/')
            continue;
        snprintf(path, sizeof(path), "%.*s" MANIFEST, (int)i, name);
        if (strcmp(path, name) != 0 && has(manifests, path))
            return true;
    }
    return false;
}

static int find_manifests(struct dataset *dataset, const struct place *place,
                          struct candidates *all, struct place_entries *found)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < all->count; i++) {
        struct candidate *candidate = &all->list[i];

        if (!is_manifest(candidate))
            continue;
        rc = candidate_look(place, candidate);
        if (rc != 0 ||
            (dataset->format != INDEX_MDS && !candidate->content.is_index))
            continue;
        dataset->format = INDEX_MDS;
        candidate->is_data = false;
        candidate->content.is_index = true;
        rc = place_entries_add(found, candidate->entry.name, &candidate->entry);
    }
    sort(found);
    return rc;
}

/* Report missing, compressed and differing shards.
 * @return true if there are any. */
static bool say_faults(const struct survey *survey, const char *directory)
{
    excerpt_say(&survey->missing, directory, "missing",
                MANIFEST " lists them: fetch them" REMEDY);
    excerpt_say(&survey->compressed, directory, "there only compressed",
                "first unpack them to these names, as by `unzstd <OLD >NEW'");
    excerpt_say(&survey->other, directory, "not as " MANIFEST " says",
                "their size or number of samples differs: fetch them "
                "again" REMEDY);
    return survey->missing.count > 0 || survey->compressed.count > 0 ||
           survey->other.count > 0;
}

/* Rebuild the candidates: the listed shards first, then all others. */
static int replace(struct candidates *all, struct place_entries *listed,
                   const struct place_entries *manifests)
{
    struct candidate *list = calloc(listed->count + all->count, sizeof(*list));
    size_t count = listed->count;

    if (list == NULL)
        return tool_fail_memory(MANIFEST);
    for (size_t i = 0; i < listed->count; i++)
        list[i] = (struct candidate){.entry = listed->list[i], .is_data = true};
    sort(listed);
    for (size_t i = 0; i < all->count; i++) {
        struct candidate *candidate = &all->list[i];

        /* Directories are not left out: their listed shards are taken. */
        if (has(listed, candidate->entry.name) ||
            candidate->entry.is_directory) {
            free(candidate->entry.name);
            continue;
        }
        if ((candidate->is_data ||
             strstr(candidate->entry.name, ".mds.") != NULL) &&
            is_covered(manifests, candidate->entry.name)) {
            candidate->is_data = false;
            candidate->why = MANIFEST " does not list it as a shard";
        }
        list[count++] = *candidate;
    }
    free(all->list);
    all->list = list;
    all->count = count;
    listed->count = 0; /* the names are the candidates' */
    return 0;
}

int choose_mds(struct dataset *dataset, const struct place *place,
               struct candidates *all)
{
    struct place_entries manifests = {.list = NULL};
    struct survey survey = {.place = place};
    int rc = find_manifests(dataset, place, all, &manifests);

    for (size_t i = 0; rc == 0 && i < manifests.count; i++)
        if (!is_covered(&manifests, manifests.list[i].name))
            rc = take_manifest(&survey, manifests.list[i].name);
    if (rc == 0 && say_faults(&survey, dataset->directory))
        rc = -1;
    if (rc == 0 && manifests.count > 0)
        rc = replace(all, &survey.listed, &manifests);
    place_entries_fini(&survey.listed);
    place_entries_fini(&manifests);
    return rc;
}
