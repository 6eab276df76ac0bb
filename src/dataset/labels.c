/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Possible failures: the labels are no npy file or are damaged, have another
 * number of rows than the samples, or are too large for an index.
 */
#include "dataset/labels.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/crc32c.h"
#include "loader/format/npy.h"
#include "dataset/excerpt.h"
#include "dataset/record.h"

/* An index grows by twice this for each sample. */
#define LABEL_BYTES_MAX 4096u
#define NAME_SIZE (INDEX_NAME_MAX + 16)
#define APART "make an index of each, by naming the file and --output"

/* The word in the name of the samples, and that in the name of their labels. */
static const struct {
    const char *samples, *labels;
} words[] = {{"x", "y"},
             {"X", "y"},
             {"X", "Y"},
             {"images", "labels"},
             {"features", "labels"},
             {"data", "labels"},
             {"inputs", "targets"}};

/* True if `word` is a whole word at `at`: "x" is one in "x_train" and "x1", "X"
 * also in "trainX"; not in "max". */
static bool is_word_at(const char *base, const char *at, const char *word)
{
    size_t length = strlen(word);
    unsigned char before = at > base ? (unsigned char)at[-1] : '_';

    return strncmp(at, word, length) == 0 &&
           !isalpha((unsigned char)at[length]) &&
           (!isalpha(before) ||
            (islower(before) && isupper((unsigned char)*word)));
}

struct data_file {
    const char *name;
    struct candidate *candidate;
    struct data_file *labels;
    bool is_labels;
};

/* Sorted by name. */
struct data_files {
    struct data_file *list;
    size_t count;
};

static int by_name(const void *left, const void *right)
{
    return strcmp(((const struct data_file *)left)->name,
                  ((const struct data_file *)right)->name);
}

static struct data_file *find(const struct data_files *files, const char *name)
{
    const struct data_file key = {.name = name};

    return bsearch(&key, files->list, files->count, sizeof(key), by_name);
}

/* The file that has the labels of another; NULL: there is none. */
static struct data_file *find_labels(const struct data_files *files,
                                     const char *name)
{
    const char *base = basename(name);
    char labels[NAME_SIZE];

    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
        for (const char *at = base; *at != '\0'; at++) {
            struct data_file *found;

            if (!is_word_at(base, at, words[i].samples))
                continue;
            snprintf(labels, sizeof(labels), "%.*s%s%s", (int)(at - name), name,
                     words[i].labels, at + strlen(words[i].samples));
            found = find(files, labels);
            if (found != NULL)
                return found;
        }
    return NULL;
}

/* Pair files with their labels. @return true if each file is in a pair. */
static bool mark_pairs(const struct data_files *files)
{
    for (size_t i = 0; i < files->count; i++) {
        struct data_file *file = &files->list[i];

        file->labels = find_labels(files, file->name);
        if (file->labels != NULL)
            file->labels->is_labels = true;
    }
    for (size_t i = 0; i < files->count; i++)
        if ((files->list[i].labels != NULL) == files->list[i].is_labels)
            return false;
    return files->count > 0;
}

static void say_pairs(const struct dataset *dataset,
                      const struct data_files *files)
{
    struct excerpt labels = {.count = 0};

    for (size_t i = 0; i < files->count; i++)
        if (files->list[i].is_labels)
            excerpt_add(&labels, files->list[i].name);
    if (!dataset->has_labels)
        excerpt_say(&labels, dataset->directory, "not taken as labels",
                    "other files have none; name the pairs that belong "
                    "together");
    else
        excerpt_say(
            &labels, dataset->directory, "taken as labels",
            labels.count > 1
                ? "all pairs form one dataset for each split; to keep one "
                  "apart, name its two files and give --output"
                : "they are copied into the index");
}

int labels_pair(struct dataset *dataset, struct candidates *all)
{
    struct data_files files = {calloc(all->count + 1, sizeof(*files.list)), 0};
    int rc = 0;

    if (files.list == NULL)
        return tool_fail_memory(dataset->directory);
    for (size_t i = 0; i < all->count; i++)
        if (all->list[i].is_data)
            files.list[files.count++] = (struct data_file){
                .name = all->list[i].entry.name, .candidate = &all->list[i]};
    qsort(files.list, files.count, sizeof(*files.list), by_name);
    dataset->has_labels = mark_pairs(&files);
    if (!dataset->is_quiet)
        say_pairs(dataset, &files);
    for (size_t i = 0; dataset->has_labels && i < files.count; i++) {
        const struct data_file *labels = files.list[i].labels;
        struct candidate *candidate = files.list[i].candidate;

        candidate->is_data = labels != NULL;
        if (labels != NULL)
            candidate->entry.labels = strdup(labels->name);
        if (labels != NULL && candidate->entry.labels == NULL)
            rc = -1;
    }
    if (rc != 0)
        tool_error(dataset->directory, "%s", strerror(ENOMEM));
    free(files.list);
    return rc;
}

/* Read the bytes of all labels, row after row. @return 0, -EIO or -ENOMEM. */
static int read_rows(struct place_file *file, const struct npy *npy,
                     unsigned char **rows_out)
{
    size_t size = npy->rows * npy->length;
    unsigned char *stored = malloc(size + 1), *rows = stored;
    int rc = stored == NULL ? -ENOMEM : 0;

    if (rc == 0 && size > 0 && place_read(file, npy->begin, stored, size) != 0)
        rc = -EIO;
    if (rc == 0 && npy->is_fortran) {
        rows = npy_from_fortran(npy, stored);
        rc = rows == NULL ? -ENOMEM : 0;
    }
    if (rc != 0 || rows != stored)
        free(stored);
    if (rc == 0)
        *rows_out = rows;
    return rc;
}

/* Append a label to a sample's row, as literal pieces stored in the index. */
static int append(struct index *part, struct index_row *row,
                  const unsigned char *label, uint32_t length)
{
    const struct index_piece *own = index_pieces(part, row);
    uint64_t first = part->npieces;
    int rc = 0;

    if (row->length > INDEX_SAMPLE_MAX - length)
        return -E2BIG;
    if (own == NULL) {
        rc = index_add_piece(part,
                             &(struct index_piece){.offset = row->offset,
                                                   .length = row->length,
                                                   .kind = INDEX_PIECE_FILE});
    } else {
        uint64_t at = row->offset & ~INDEX_PIECED;
        uint64_t end = at + 1 + index_dimensions(part, own);

        while (rc == 0 && at < end) {
            struct index_piece piece = part->pieces[at++];

            rc = index_add_piece(part, &piece);
        }
    }
    for (uint32_t at = 0; rc == 0 && at < length;) {
        struct index_piece piece = {.kind = INDEX_PIECE_LITERAL};

        while (piece.length < sizeof(piece.offset) && at < length)
            piece.offset |= (uint64_t)label[at++] << 8 * piece.length++;
        rc = index_add_piece(part, &piece);
    }
    *row = (struct index_row){.offset = INDEX_PIECED | first,
                              .length = row->length + length,
                              .crc32c = crc32c(row->crc32c, label, length)};
    return rc;
}

static int append_all(struct place_file *file, const struct npy *npy,
                      struct index *part)
{
    uint64_t first = part->files[part->nfiles - 1].first;
    const char *name = index_name(part, part->nfiles - 1);
    unsigned char *rows = NULL;
    int rc;

    if (npy->rows != part->nrows - first) {
        tool_error(file->path,
                   "has %" PRIu64 " rows, and %s has %" PRIu64
                   ". If they are not its labels, " APART,
                   npy->rows, name, part->nrows - first);
        return -EIO;
    }
    if (npy->length > LABEL_BYTES_MAX) {
        tool_error(file->path,
                   "its rows have %" PRIu64 " bytes, and an index holds labels "
                   "of up to %u: " APART ". With one seed, both datasets give "
                   "their rows in the same order",
                   npy->length, LABEL_BYTES_MAX);
        return -EIO;
    }
    rc = read_rows(file, npy, &rows);
    for (uint64_t i = 0; rc == 0 && i < npy->rows; i++)
        rc = append(part, &part->rows[first + i], rows + i * npy->length,
                    (uint32_t)npy->length);
    free(rows);
    return rc;
}

static int attach_file(struct place_file *file, struct index *part,
                       char **type_inout)
{
    struct scan_source source = place_source(file);
    const char *why = NULL;
    struct window window;
    struct npy npy;
    char *type;
    int rc = window_init(&window, &source);

    if (rc == 0)
        rc = npy_read(&window, &npy, &why);
    window_fini(&window);
    if (rc == -EPROTO) {
        tool_error(file->path, "%s", why != NULL ? why : "not npy, or damaged");
        return -EIO;
    }
    if (rc != 0)
        return rc;
    rc = append_all(file, &npy, part);
    if (rc == 0 &&
        asprintf(&type, "%.*s, \"label\": %s}", (int)strlen(*type_inout) - 1,
                 *type_inout, npy.type) < 0)
        rc = -ENOMEM;
    if (rc == 0) {
        free(*type_inout);
        *type_inout = type;
    }
    free(npy.type);
    return rc;
}

int labels_attach(const struct place *place, const char *name,
                  struct index *part, char **type_inout)
{
    struct place_file file;
    int rc = place_read_open(place, name, &file);

    if (rc == -ENOENT)
        tool_error(name, "%s", strerror(ENOENT));
    if (rc != 0)
        return -EIO;
    rc = record_whole(part, &file, name) == 0
             ? attach_file(&file, part, type_inout)
             : -EIO;
    place_file_close(&file);
    return rc;
}
