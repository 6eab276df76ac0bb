/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/record.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/crc32c.h"
#include "loader/format/provenance.h"
#include "loader/format/splits.h"
#include "loader/format/tar.h"
#include "dataset/filetype.h"

constexpr size_t EXTENSIONS_SIZE = 1024;
constexpr size_t READ_SIZE = 1 << 20;

static int add(struct dataset *dataset, enum provenance_kind kind,
               const char *text)
{
    return provenance_add_text(&dataset->records, kind, text) == 0
               ? 0
               : tool_fail_memory(dataset->directory);
}

int record_command(struct dataset *dataset, const char *command)
{
    return add(dataset, PROVENANCE_COMMAND, command);
}

int record_operand(struct dataset *dataset, const char *name, bool is_directory)
{
    int rc = add(dataset, PROVENANCE_OPERAND, name);

    return rc == 0 && is_directory ? add(dataset, PROVENANCE_TREE,
                                         strcmp(name, ".") == 0 ? "" : name)
                                   : rc;
}

static void add_extension(char all[EXTENSIONS_SIZE], const char *name)
{
    char own[PROVENANCE_EXTENSION_SIZE];
    size_t used = strlen(all);

    provenance_extension(name, own);
    if (strstr(all, own) == nullptr && used + sizeof(own) < EXTENSIONS_SIZE)
        snprintf(all + used, EXTENSIONS_SIZE - used, "%s", own + 1);
}

/* The extensions of the data, and those that stand for the same. */
static void find_extensions(const struct dataset *dataset,
                            const struct candidates *all,
                            char extensions[EXTENSIONS_SIZE])
{
    bool has_pictures = false;

    snprintf(extensions, EXTENSIONS_SIZE, "%s",
             dataset->format == INDEX_JSONL ? "/jsonl/ndjson/" : "/");
    for (size_t i = 0; i < all->count; i++)
        if (all->list[i].is_data) {
            add_extension(extensions, all->list[i].entry.name);
            has_pictures |=
                filetype_of(all->list[i].entry.name) == FILETYPE_PICTURE;
        }
    for (const char *at = filetype_pictures; has_pictures && *at != '\0';
         at += strcspn(at, " ") + 1) {
        char name[PROVENANCE_EXTENSION_SIZE];

        snprintf(name, sizeof(name), ".%.*s", (int)strcspn(at, " "), at);
        add_extension(extensions, name);
    }
}

/* The split that the path of each data file names by itself.
 * @return false: they differ. */
static bool find_split(const struct candidates *all,
                       char name_out[NAME_MAX + 1])
{
    bool is_first = true;

    for (size_t i = 0; i < all->count; i++) {
        struct split split;

        if (!all->list[i].is_data)
            continue;
        split = splits_of_path(all->list[i].entry.name);
        if (is_first)
            snprintf(name_out, NAME_MAX + 1, "%.*s", (int)split.length,
                     split.name);
        if (!splits_is_named(&split, name_out))
            return false;
        is_first = false;
    }
    return !is_first;
}

static int add_rule(struct dataset *dataset, const struct candidates *all)
{
    char extensions[EXTENSIONS_SIZE], split[NAME_MAX + 1];
    struct provenance_rule rule = {.extensions = extensions};
    int rc;

    find_extensions(dataset, all, extensions);
    rc = add(dataset, PROVENANCE_EXTENSIONS, extensions);
    if (rc == 0 && dataset->split != nullptr && find_split(all, split))
        rc = add(dataset, PROVENANCE_SPLIT, rule.split = split);
    for (size_t i = 0; rc == 0 && i < all->count; i++) {
        const struct candidate *file = &all->list[i];

        if (!file->is_data && !file->entry.is_directory &&
            !file->content.is_index && provenance_fits(&rule, file->entry.name))
            rc = add(dataset, PROVENANCE_OTHER, file->entry.name);
    }
    return rc;
}

/* MDS shards are those that index.json lists. */
static int add_manifests(struct dataset *dataset, const struct place *place,
                         const struct candidates *all)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < all->count; i++) {
        const char *name = all->list[i].entry.name;
        struct place_file file;

        if (!all->list[i].content.is_index ||
            strcmp(basename(name), "index.json") != 0)
            continue;
        rc = place_read_open(place, name, &file);
        if (rc == -ENOENT)
            return tool_fail(name, "%s", strerror(ENOENT));
        if (rc == 0) {
            rc = record_whole(&dataset->records, &file, name);
            place_file_close(&file);
        }
    }
    return rc;
}

int record_choice(struct dataset *dataset, const struct place *place,
                  const struct candidates *all, bool is_deep)
{
    int rc =
        dataset->format == INDEX_MDS ? add_manifests(dataset, place, all) : 0;

    if (rc == 0 && !dataset->has_operands)
        rc = add(dataset, is_deep ? PROVENANCE_TREE : PROVENANCE_DIRECTORY, "");
    return rc == 0 ? add_rule(dataset, all) : rc;
}

static int by_name(const void *name, const void *file)
{
    return strcmp(name, ((const struct dataset_file *)file)->name);
}

int record_packed(struct dataset *dataset, const struct place *place)
{
    char extensions[EXTENSIONS_SIZE] = "/";
    const struct provenance_rule rule = {.extensions = extensions};
    struct place_entries entries = {};
    bool has_others = false;
    int rc;

    if (dataset->format == INDEX_RAW) /* only pack knows where samples end */
        return 0;
    add_extension(extensions, dataset->files[0].name);
    rc = place_list(place, "", false, &entries);
    for (size_t i = 0; i < entries.count; i++)
        has_others |=
            provenance_fits(&rule, entries.list[i].name) &&
            bsearch(entries.list[i].name, dataset->files, dataset->count,
                    sizeof(*dataset->files), by_name) == nullptr;
    place_entries_fini(&entries);
    if (rc == 0)
        rc = record_command(dataset, "capstan index");
    /* The shards of an earlier pack must stay out of a new index. */
    for (size_t i = 0; rc == 0 && has_others && i < dataset->count; i++)
        rc = add(dataset, PROVENANCE_OPERAND, dataset->files[i].name);
    if (rc == 0 && !has_others)
        rc = add(dataset, PROVENANCE_DIRECTORY, "");
    return rc == 0 ? add(dataset, PROVENANCE_EXTENSIONS, extensions) : rc;
}

static int add_summed(struct index *part, struct place_file *file,
                      enum provenance_kind kind, const char *name)
{
    struct provenance record = {.kind = kind, .text = name, .size = file->size};
    char *buffer = malloc(READ_SIZE);
    int rc = buffer != nullptr ? 0 : tool_fail_memory(name);

    for (uint64_t at = provenance_summed_from(&record);
         rc == 0 && at < file->size; at += READ_SIZE) {
        size_t length =
            file->size - at < READ_SIZE ? file->size - at : READ_SIZE;

        rc = place_read(file, at, buffer, length);
        if (rc == 0)
            record.crc32c = crc32c(record.crc32c, buffer, length);
    }
    free(buffer);
    if (rc == 0 && provenance_add(part, &record) != 0)
        return tool_fail_memory(name);
    return rc;
}

int record_whole(struct index *part, struct place_file *file, const char *name)
{
    return add_summed(part, file, PROVENANCE_WHOLE, name);
}

int record_end(struct index *part, struct place_file *file)
{
    uint32_t last = part->nfiles - 1;

    if (index_file_count(part, last) > 0) {
        const struct index_row *row = &part->rows[part->nrows - 1];

        if (index_pieces(part, row) == nullptr &&
            file->size <= tar_padded(row->offset + row->length) + 2 * TAR_BLOCK)
            return 0;
    }
    return add_summed(part, file, PROVENANCE_END, index_name(part, last));
}
