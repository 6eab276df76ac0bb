/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/choose.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "dataset/candidate.h"
#include "dataset/classes.h"
#include "dataset/excerpt.h"
#include "dataset/labels.h"
#include "dataset/record.h"
#include "dataset/split_choice.h"

/* If names show which files are data, at most so many others are read, to say
 * why they are left out: there may be a million pictures beside some shards. */
#define LOOKS_MAX 100
/* If no name shows a format, at most so many files are read to find one. */
#define FORMAT_LOOKS_MAX 1000
#define WHY_SIZE 320
#define DIGITS "0123456789"
/* More files than these beside directories are no strays, but the data. */
#define STRAYS_MAX 100
#define REASONS_MAX 20 /* more than there are */

/* Small files share a part, since each part is written to the device. Each
 * thread gets a few parts, if there are enough files. */
#define PART_BYTES (64u << 20)
#define PART_FILES 1024u
#define PARTS_A_THREAD 4u
#define PART_BYTES_LEAST (1u << 20)
#define PART_FILES_LEAST 16u
#define SIZE_GUESSED (PART_BYTES / 16) /* of one that is not known */

static void free_all(struct candidates *all)
{
    for (size_t i = 0; i < all->count; i++) {
        free(all->list[i].entry.name);
        free(all->list[i].entry.labels);
    }
    free(all->list);
    *all = (struct candidates){.list = NULL};
}

int candidate_look(const struct place *place, struct candidate *candidate)
{
    const char *name = candidate->entry.name;
    struct place_file file;
    int rc;

    if (candidate->is_known || candidate->entry.is_directory)
        return 0;
    rc = place_read_open(place, name, &file);
    if (rc == -ENOENT)
        return 0;
    if (rc == 0) {
        candidate->entry.size = file.size;
        candidate->entry.has_size = true;
        rc = content_read(name, &file, &candidate->content);
        place_file_close(&file);
    }
    candidate->is_known = rc == 0;
    return rc;
}

/* True for files that are never data: hidden files, and our index's own. */
static bool is_ours(const struct dataset *dataset, const char *name)
{
    size_t length = strlen(dataset->index);

    name = basename(name);
    return *name == '.' || dataset_is_part(name) ||
           (strncmp(name, dataset->index, length) == 0 &&
            (name[length] == '\0' ||
             strcmp(name + length, CLASSES_SUFFIX) == 0));
}

static int list_below(const struct place *place, const char *operand,
                      struct place_entries *entries)
{
    const char *directory = strcmp(operand, ".") == 0 ? "" : operand;
    size_t first = entries->count, length = strlen(directory);
    int rc = place_list(place, directory, true, entries);

    for (size_t i = first; i < entries->count; i++)
        entries->list[i].below =
            length + (entries->list[i].name[length] == '/');
    return rc;
}

/* List the operands: files, and all files of directories. */
static int list_named(struct dataset *dataset, const struct place *place,
                      char **names, size_t count, struct place_entries *entries)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < count; i++) {
        struct place_entry entry = {.size = 0};

        rc = place_look(place, names[i], &entry);
        if (record_operand(dataset, names[i], entry.is_directory) != 0)
            return -1;
        if (rc == 0 && entry.is_directory) {
            rc = list_below(place, names[i], entries);
            continue;
        }
        if (rc == -ENOENT) /* it is told of later */
            entry.has_size = false;
        entry.is_operand = true;
        if (rc == 0 || rc == -ENOENT)
            rc = place_entries_add(entries, names[i], &entry);
    }
    return rc;
}

/* Move entries into `all`, dropping hidden and index files unless named. */
static int take_entries(struct candidates *all, const struct dataset *dataset,
                        struct place_entries *entries)
{
    all->list = calloc(entries->count + 1, sizeof(*all->list));
    if (all->list == NULL)
        return tool_fail_memory(dataset->directory);
    for (size_t i = 0; i < entries->count; i++) {
        struct place_entry *entry = &entries->list[i];

        if (!entry->is_operand && is_ours(dataset, entry->name))
            continue;
        all->list[all->count].named = entry->is_directory
                                          ? (enum index_format)0
                                          : content_of_name(entry->name);
        all->list[all->count++].entry = *entry;
        entry->name = NULL;
    }
    return 0;
}

/* Find the format: by the first name that shows one, else by the first file's
 * content that does. JSON Lines are skipped, since they often describe other
 * data or are their source: see fall_back(). */
static int find_format(struct dataset *dataset, const struct place *place,
                       struct candidates *all)
{
    int rc = 0;

    for (size_t i = 0; (int)dataset->format == 0 && i < all->count; i++)
        if (all->list[i].named != INDEX_JSONL)
            dataset->format = all->list[i].named;
    for (size_t i = 0; rc == 0 && (int)dataset->format == 0 && i < all->count &&
                       i < FORMAT_LOOKS_MAX;
         i++) {
        enum index_format format;

        if (all->list[i].named == INDEX_JSONL)
            continue;
        rc = candidate_look(place, &all->list[i]);
        format = all->list[i].content.format;
        if (format != INDEX_HDF5 && format != INDEX_JSONL)
            dataset->format = format;
    }
    return rc;
}

/* Mark the files of the dataset's format as data, and all named files. */
static int mark_by_format(const struct dataset *dataset,
                          const struct place *place, struct candidates *all)
{
    bool has_format = (int)dataset->format != 0, is_named = false;
    size_t looks = 0;
    int rc = 0;

    for (size_t i = 0; has_format && i < all->count; i++)
        is_named |= all->list[i].named == dataset->format;
    for (size_t i = 0; rc == 0 && i < all->count; i++) {
        struct candidate *candidate = &all->list[i];

        if (candidate->entry.is_directory)
            continue;
        candidate->is_data =
            has_format && (candidate->entry.is_operand ||
                           candidate->named == dataset->format);
        if (candidate->is_data)
            continue;
        if (!has_format || (is_named && !dataset->has_operands)) {
            if (looks++ < LOOKS_MAX) /* to say why it is left out */
                candidate_look(place, candidate);
            continue;
        }
        rc = candidate_look(place, candidate);
        candidate->is_data = candidate->content.format == dataset->format;
    }
    return rc;
}

/* True if two names differ only in their numbers. */
static bool is_same_series(const char *a, const char *b)
{
    for (;; a++, b++) {
        size_t a_digits = strspn(a, DIGITS), b_digits = strspn(b, DIGITS);

        a += a_digits;
        b += b_digits;
        if (*a != *b || (a_digits == 0) != (b_digits == 0))
            return false;
        if (*a == '\0')
            return true;
    }
}

/* A shard of one line looks like any JSON document. Mark the text files that
 * are numbered like the nearest data file before or after them. */
static void mark_series(struct candidates *all)
{
    const char *nearest = "";

    for (size_t i = 0; i < 2 * all->count; i++) {
        struct candidate *candidate =
            &all->list[i < all->count ? i : 2 * all->count - 1 - i];

        if (candidate->is_data)
            nearest = candidate->entry.name;
        else if (candidate->content.is_text)
            candidate->is_data = is_same_series(nearest, candidate->entry.name);
    }
}

static int mark(struct dataset *dataset, const struct place *place,
                struct candidates *all)
{
    int rc;

    if (dataset->format == INDEX_RAW)
        return choose_raw(dataset, all);
    if (dataset->format == INDEX_RECORDS)
        return choose_records(dataset, place, all);
    rc = mark_by_format(dataset, place, all);
    if (dataset->format == INDEX_JSONL)
        mark_series(all);
    if (rc == 0 && ((int)dataset->format == 0 || dataset->format == INDEX_MDS))
        rc = choose_mds(dataset, place, all);
    return rc;
}

/* List the candidates, and mark the data.
 * @param is_deep  also in subdirectories. */
static int choose(struct dataset *dataset, const struct place *place,
                  char **names, size_t count, bool is_deep,
                  struct candidates *all)
{
    struct place_entries entries = {.list = NULL};
    int rc = count == 0 ? place_list(place, "", is_deep, &entries)
                        : list_named(dataset, place, names, count, &entries);

    if (rc == 0)
        rc = take_entries(all, dataset, &entries);
    place_entries_fini(&entries);
    if (rc == 0)
        rc = find_format(dataset, place, all);
    return rc == 0 ? mark(dataset, place, all) : rc;
}

static const char *reason_of(const struct candidate *candidate,
                             const struct dataset *dataset, char text[WHY_SIZE])
{
    enum index_format format = candidate->content.format;

    if (candidate->entry.is_directory)
        return "a directory beside data: name it, to have what is in it, too";
    if (candidate->content.is_table)
        return CONTENT_TABLE;
    if (strcmp(candidate->entry.name, "convert.json") == 0)
        return "capstan.convert has made an index of each split here, and this "
               "one would take the shards of all splits";
    if (candidate->why != NULL)
        return candidate->why;
    if ((int)format == 0 && candidate->named == INDEX_JSONL)
        format = INDEX_JSONL;
    if (candidate->content.packed != NULL)
        snprintf(text, WHY_SIZE, CONTENT_PACKED, candidate->content.packed,
                 candidate->content.unpack);
    else if (format == INDEX_HDF5)
        return "HDF5, of which `capstan-index-hdf5' makes an index";
    else if ((int)format != 0 && format == dataset->format)
        return "data, though its name does not say so: name all files, or "
               "rename it";
    else if ((int)format != 0)
        snprintf(text, WHY_SIZE, "%s, and a dataset has one format",
                 index_format_name(format));
    else if (candidate->entry.has_size && candidate->entry.size == 0)
        return "empty";
    else if (content_is_csv(candidate->entry.name))
        return "CSV, of which " CONTENT_CONVERT " makes a dataset";
    else
        snprintf(text, WHY_SIZE, "not %s",
                 (int)dataset->format != 0 ? index_format_name(dataset->format)
                                           : "of a known format");
    return text;
}

/* Files that are left out for one reason. */
struct group {
    char why[WHY_SIZE];
    struct excerpt names;
};

static void say_left_out(const struct dataset *dataset,
                         const struct candidates *all)
{
    struct group groups[REASONS_MAX] = {{.why = ""}};
    char why[WHY_SIZE];

    for (size_t i = 0; i < all->count; i++) {
        struct group *group = groups;
        const char *reason;

        if (all->list[i].is_data || all->list[i].content.is_index)
            continue;
        reason = reason_of(&all->list[i], dataset, why);
        while (group->names.count > 0 && strcmp(group->why, reason) != 0 &&
               group < &groups[REASONS_MAX - 1])
            group++;
        if (group->names.count == 0)
            snprintf(group->why, sizeof(group->why), "%s", reason);
        excerpt_add(&group->names, all->list[i].entry.name);
    }
    for (size_t i = 0; i < REASONS_MAX; i++)
        excerpt_say(&groups[i].names, dataset->directory, "left out",
                    groups[i].why);
}

static uint64_t size_of(const struct candidate *candidate)
{
    return candidate->entry.has_size ? candidate->entry.size : SIZE_GUESSED;
}

static uint64_t clamp(uint64_t value, uint64_t least, uint64_t most)
{
    return value < least ? least : value > most ? most : value;
}

/* The largest size and number of files of a part. */
struct limits {
    uint64_t bytes, files;
};

static struct limits limits_of(const struct candidates *all, unsigned threads)
{
    struct limits limits = {.bytes = 0};

    for (size_t i = 0; i < all->count; i++)
        if (all->list[i].is_data) {
            limits.bytes += size_of(&all->list[i]);
            limits.files++;
        }
    limits.bytes = clamp(limits.bytes / (threads * PARTS_A_THREAD),
                         PART_BYTES_LEAST, PART_BYTES);
    limits.files = clamp(limits.files / (threads * PARTS_A_THREAD),
                         PART_FILES_LEAST, PART_FILES);
    return limits;
}

/* Move the data files into the dataset, grouped into parts. */
static int take(struct dataset *dataset, struct candidates *all)
{
    struct limits limits = limits_of(all, dataset->threads);
    struct dataset_file *part = NULL;
    size_t members = 0;

    dataset->files = calloc(all->count + 1, sizeof(*dataset->files));
    dataset->members = calloc(all->count + 1, sizeof(*dataset->members));
    if (dataset->files == NULL || dataset->members == NULL)
        return tool_fail_memory(dataset->directory);
    for (size_t i = 0; i < all->count; i++) {
        struct place_entry *entry = &all->list[i].entry;
        uint64_t size = size_of(&all->list[i]);

        if (!all->list[i].is_data)
            continue;
        if (part == NULL || part->nmembers == limits.files ||
            part->bytes + size > limits.bytes) {
            part = &dataset->files[dataset->count++];
            part->name = entry->name;
            part->members = &dataset->members[members];
        }
        dataset->members[members++] = *entry;
        part->nmembers++;
        part->bytes += size;
        entry->name = entry->labels = NULL;
    }
    return 0;
}

/* What a list of candidates contains. */
struct census {
    size_t data;
    bool has_data_at_top, has_directory, has_jsonl;
};

static struct census census_of(const struct candidates *all)
{
    struct census census = {.data = 0};

    for (size_t i = 0; i < all->count; i++) {
        const struct candidate *candidate = &all->list[i];

        census.data += candidate->is_data;
        census.has_data_at_top |=
            candidate->is_data && strchr(candidate->entry.name, '/') == NULL;
        census.has_directory |= candidate->entry.is_directory;
        census.has_jsonl |= candidate->named == INDEX_JSONL ||
                            candidate->content.format == INDEX_JSONL;
    }
    return census;
}

/* True if the subdirectories have to be searched for data. */
static bool may_be_deep(const struct dataset *dataset,
                        const struct candidates *top)
{
    struct census census = census_of(top);

    return census.has_directory &&
           (census.data == 0 ||
            (dataset->format == INDEX_RAW && census.data <= STRAYS_MAX));
}

/* Take JSON Lines as the data when no other format was found, preferably those
 * at the top.
 * @param chosen_out  set to `top` or `deep` if it has some. */
static int fall_back(struct dataset *dataset, const struct place *place,
                     struct candidates *top, struct candidates *deep,
                     struct candidates **chosen_out)
{
    struct candidates *all = census_of(top).has_jsonl ? top : deep;

    if (!census_of(all).has_jsonl)
        return 0;
    dataset->format = INDEX_JSONL;
    *chosen_out = all;
    return mark(dataset, place, all);
}

int choose_files(struct dataset *dataset, char **names, size_t count)
{
    struct candidates top = {.list = NULL}, deep = top, *chosen = &top;
    struct place place;
    int rc;

    if (place_open(&place, dataset->directory, dataset->cluster) != 0)
        return -1;
    dataset->has_operands = count > 0;
    rc = choose(dataset, &place, names, count, false, &top);
    if (rc == 0 && may_be_deep(dataset, &top)) {
        rc = choose(dataset, &place, names, count, true, &deep);
        if (census_of(&top).data == 0 || !census_of(&deep).has_data_at_top)
            chosen = &deep;
    }
    if (rc == 0 && (int)dataset->format == 0)
        rc = fall_back(dataset, &place, &top, &deep, &chosen);
    if (rc == 0) {
        if (!dataset->is_quiet)
            say_left_out(dataset, chosen);
        if (dataset->format == INDEX_NPY && dataset->may_have_labels)
            rc = labels_pair(dataset, chosen);
    }
    if (rc == 0)
        rc = split_choice_select(dataset, chosen);
    if (rc == 0)
        rc = record_choice(dataset, &place, chosen, chosen == &deep);
    if (rc == 0)
        rc = take(dataset, chosen);
    free_all(&top);
    free_all(&deep);
    place_close(&place);
    return rc;
}
