/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/dataset.h"

#include "dataset/classes.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PART ".part"

bool dataset_is_part(const char *name)
{
    size_t length = strlen(name), suffix = strlen(PART);

    return length > suffix && strcmp(name + length - suffix, PART) == 0;
}

void dataset_progress(struct dataset *dataset, uint64_t bytes)
{
    pthread_mutex_lock(&dataset->lock);
    progress_add(&dataset->progress, bytes);
    pthread_mutex_unlock(&dataset->lock);
}

int dataset_take_row(void *context, const struct index_row *row)
{
    return index_add_row(context, row);
}

static char *part_name(const struct dataset_file *file)
{
    char *name;

    if (asprintf(&name, "%s" PART, file->name) >= 0)
        return name;
    tool_error(file->name, "%s", strerror(ENOMEM));
    return NULL;
}

/* How long the data file is. @return 0, -ENOENT or -1. */
static int size_of(const struct place *place, const char *name,
                   uint64_t *size_out)
{
    struct place_file file;
    int rc = place_read_open(place, name, &file);

    if (rc != 0)
        return rc;
    *size_out = file.size;
    return place_file_close(&file);
}

/* Is a data file of a part still as that says? */
static bool is_same(const struct place *place, const struct index *part,
                    uint32_t i, const struct place_entry *member)
{
    uint64_t size = member->size;

    return strcmp(index_name(part, i), member->name) == 0 &&
           (member->has_size || size_of(place, member->name, &size) == 0) &&
           part->files[i].size == size;
}

static bool is_right(const struct dataset *dataset, const struct place *place,
                     const struct dataset_file *file, const struct index *part)
{
    struct place_entry own = {.name = file->name};
    const struct place_entry *members =
        file->nmembers > 0 ? file->members : &own;
    size_t count = file->nmembers > 0 ? file->nmembers : 1;

    if (part->format != dataset->format || part->record != dataset->record ||
        part->origin != file->origin || part->nfiles != count)
        return false;
    for (uint32_t i = 0; i < count; i++)
        if (!is_same(place, part, i, &members[i]))
            return false;
    return true;
}

/* Is there a part that was made of the same? */
static bool find_part(const struct dataset *dataset, const struct place *place,
                      struct dataset_file *file)
{
    char *name = part_name(file);
    struct index part;
    void *data;
    size_t size;
    bool is_found = false;

    if (name != NULL && place_load(place, name, &data, &size) == 0) {
        if (index_decode(data, size, &part) == 0) {
            is_found = is_right(dataset, place, file, &part);
            if (is_found)
                file->part = part;
            else
                index_fini(&part);
        }
        free(data);
    }
    free(name);
    return is_found;
}

static int save(const struct place *place, const char *name,
                const struct index *index)
{
    void *data;
    size_t size;
    int rc = -1;

    if (index_encode(index, &data, &size) != 0)
        return tool_fail_memory(name);
    rc = place_save(place, name, data, size);
    free(data);
    return rc;
}

static int make_part(struct dataset *dataset, const struct place *place,
                     struct dataset_file *file)
{
    char *name = part_name(file);
    int rc = -1;

    index_init(&file->part, dataset->format);
    file->part.record = dataset->record;
    file->part.origin = file->origin;
    if (name != NULL)
        rc = dataset->make(dataset, place, file);
    if (rc == 0)
        rc = save(place, name, &file->part);
    free(name);
    return rc;
}

static int do_file(struct dataset *dataset, const struct place *place,
                   struct dataset_file *file)
{
    if (!find_part(dataset, place, file))
        return make_part(dataset, place, file);
    dataset_progress(dataset, file->bytes);
    pthread_mutex_lock(&dataset->lock);
    dataset->skipped++;
    pthread_mutex_unlock(&dataset->lock);
    return 0;
}

/* The next file for a thread, NULL if there is none or something failed. */
static struct dataset_file *take(struct dataset *dataset)
{
    struct dataset_file *file = NULL;

    pthread_mutex_lock(&dataset->lock);
    if (!dataset->has_failed && !tool_interrupted() &&
        dataset->next < dataset->count)
        file = &dataset->files[dataset->next++];
    pthread_mutex_unlock(&dataset->lock);
    return file;
}

static void *work(void *argument)
{
    struct dataset *dataset = argument;
    struct dataset_file *file;
    struct place place;
    int rc = place_open(&place, dataset->directory, dataset->cluster);

    if (rc == 0) {
        place.origins = &dataset->origins;
        while (rc == 0 && (file = take(dataset)) != NULL)
            rc = do_file(dataset, &place, file);
        place_close(&place);
    }
    if (rc != 0) {
        pthread_mutex_lock(&dataset->lock);
        dataset->has_failed = true;
        pthread_mutex_unlock(&dataset->lock);
    }
    return NULL;
}

static void run_threads(struct dataset *dataset)
{
    unsigned count = 0;
    pthread_t threads[64];

    /* This one works too. */
    while (count + 1 < dataset->threads && count + 1 < dataset->count &&
           count < sizeof(threads) / sizeof(threads[0]) &&
           pthread_create(&threads[count], NULL, work, dataset) == 0)
        count++;
    work(dataset);
    while (count > 0)
        pthread_join(threads[--count], NULL);
}

/* A dataset has samples of one type. */
static int check_type(const struct dataset *dataset, const struct index *total,
                      const struct index *part)
{
    const char *type = part->type != NULL ? part->type : "bytes";

    if (total->nfiles == 0 ||
        strcmp(type, total->type != NULL ? total->type : "bytes") == 0)
        return 0;
    return tool_fail(
        dataset->directory,
        "samples of %s are %s, those of %s %s: make an index of each, by "
        "naming the files and --output",
        index_name(total, 0), total->type != NULL ? total->type : "bytes",
        index_name(part, 0), type);
}

/* Parts go as they are taken, for they take as much memory as the whole. */
static int merge(const struct dataset *dataset, struct index *total)
{
    int rc = 0;

    index_init(total, dataset->format);
    total->record = dataset->record;
    for (size_t i = 0; rc == 0 && i < dataset->count; i++) {
        struct index *part = &dataset->files[i].part;

        rc = check_type(dataset, total, part);
        if (rc == 0) {
            rc = index_append(total, part);
            if (rc != 0)
                tool_error(dataset->directory, "index: %s", strerror(-rc));
        }
        index_fini(part);
    }
    if (rc == 0 && index_append(total, &dataset->records) != 0)
        rc = tool_fail_memory(dataset->directory);
    if (rc == 0)
        return 0;
    index_fini(total);
    return -1;
}

static void remove_parts(const struct dataset *dataset,
                         const struct place *place)
{
    for (size_t i = 0; i < dataset->count; i++) {
        char *name = part_name(&dataset->files[i]);

        if (name != NULL)
            place_remove(place, name);
        free(name);
    }
}

static const char *sample_name(const void *context, size_t i)
{
    return index_file_count(context, (uint32_t)i) > 0
               ? index_name(context, (uint32_t)i)
               : NULL;
}

static int find_classes(const struct dataset *dataset,
                        const struct place *place, const struct index *total,
                        char **text_out)
{
    struct classes_tree tree = {.object = dataset->directory,
                                .name = sample_name,
                                .context = total,
                                .count = total->nfiles,
                                .root = dataset->root,
                                .place = place,
                                .is_selection = dataset->has_operands,
                                .list = dataset->class_list};
    char directory[INDEX_NAME_MAX + 1];

    if (!index_samples_are_files(total) || total->nrows == 0) {
        if (tree.list == NULL)
            return 0;
        return tool_fail("--classes", "goes with samples that are a file each");
    }
    if ((dataset->has_operands || dataset->split != NULL) &&
        dataset->format != INDEX_RAW)
        tree.root = classes_common_root(sample_name, total, total->nfiles);
    snprintf(directory, sizeof(directory), "%.*s", (int)tree.root,
             index_name(total, index_file_of(total, 0)));
    tree.directory = directory;
    return classes_find(&tree, text_out);
}

/* What was packed is known to have these, or none. Of data that are there we
 * only know them where each sample is a file. */
static int save_classes(const struct dataset *dataset,
                        const struct place *place, const struct index *total)
{
    char *text = dataset->classes, *name;
    int rc = 0;

    if (asprintf(&name, "%s" CLASSES_SUFFIX, dataset->index) < 0)
        return tool_fail_memory(dataset->directory);
    if (!dataset->is_packed)
        rc = find_classes(dataset, place, total, &text);
    if (rc == 0 && text != NULL)
        rc = place_save(place, name, text, strlen(text));
    else if (dataset->is_packed)
        rc = place_remove(place, name);
    if (text != dataset->classes)
        free(text);
    free(name);
    return rc;
}

/* All parts are there: the index, then nothing else is needed. */
static int finish(struct dataset *dataset, struct index *total)
{
    struct place place;
    int rc;

    if (place_open(&place, dataset->directory, dataset->cluster) != 0)
        return -1;
    place.origins = &dataset->origins;
    rc = merge(dataset, total);
    if (rc == 0) {
        rc = save_classes(dataset, &place, total);
        if (rc == 0)
            rc = save(&place, dataset->index, total);
        place.origins = NULL; /* the parts are this command's own */
        if (rc == 0)
            remove_parts(dataset, &place);
        else
            index_fini(total);
    }
    place_close(&place);
    return rc;
}

int dataset_run(struct dataset *dataset, struct index *total_out)
{
    uint64_t bytes = 0;
    int rc;

    for (size_t i = 0; i < dataset->count; i++)
        bytes += dataset->files[i].bytes;
    pthread_mutex_init(&dataset->lock, NULL);
    dataset->origins = ORIGIN_INDEX_INIT;
    progress_start(&dataset->progress, bytes);
    run_threads(dataset);
    progress_stop(&dataset->progress);
    if (tool_interrupted())
        tool_error(dataset->directory,
                   "interrupted; the same command goes on from here");
    rc = dataset->has_failed || tool_interrupted() ? -1 : 0;
    if (rc == 0)
        rc = finish(dataset, total_out);
    origin_index_fini(&dataset->origins);
    pthread_mutex_destroy(&dataset->lock);
    return rc;
}

void dataset_fini(struct dataset *dataset)
{
    size_t members = 0;

    for (size_t i = 0; i < dataset->count; i++) {
        index_fini(&dataset->files[i].part);
        members += dataset->files[i].nmembers;
        if (dataset->files[i].nmembers == 0)
            free(dataset->files[i].name);
    }
    for (size_t i = 0; i < members; i++) {
        free(dataset->members[i].name);
        free(dataset->members[i].labels);
    }
    for (size_t i = 0; dataset->splits != NULL && dataset->splits[i] != NULL;
         i++)
        free(dataset->splits[i]);
    free(dataset->splits);
    index_fini(&dataset->records);
    free(dataset->members);
    free(dataset->files);
}
