/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Chooses the files of formats in which any bytes are data: records, tokens,
 * raw. No scan would notice a readme among them, so it has to be left out here.
 */
#include "dataset/candidate.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "dataset/classes.h"
#include "dataset/excerpt.h"
#include "dataset/strays.h"

#define WHY_TOKENS                                                             \
    "not tokens, by name or content; a file that is named is taken"
#define WHY_RECORDS "not records, by name; a file that is named is taken"

/* True if a file's first bytes show that it has no tokens. Short magic numbers
 * may be tokens by chance, so they do not count against a name such as
 * x.bin. */
static bool has_other_content(const struct dataset *dataset,
                              const struct candidate *candidate)
{
    const struct content *content = &candidate->content;

    if (content->format == INDEX_NPY || content->format == INDEX_MEGATRON)
        return false;
    if (content->is_index || content->is_table || (int)content->format != 0 ||
        content->mark_length >= 4)
        return true;
    return filetype_of(candidate->entry.name) != FILETYPE_NUMBERS &&
           (content->mark_length == 3 ||
            (content->is_text && dataset->token_bytes > 1));
}

/* True if a file is not records or tokens, by name or content.
 * @param has_numbers  some file has a name such as x.bin. */
static bool is_other(const struct dataset *dataset,
                     const struct candidate *candidate, bool has_numbers)
{
    const char *name = candidate->entry.name;
    enum filetype type = filetype_of(name);

    if (type != FILETYPE_NUMBERS && type != FILETYPE_UNKNOWN)
        return true;
    if (dataset->token_bytes == 0)
        return false;
    return has_other_content(dataset, candidate) ||
           (has_numbers && type == FILETYPE_UNKNOWN &&
            isalpha((unsigned char)*filetype_extension(name)));
}

/* Take texts and pictures as the records, when there are no others: lines of
 * one length, plain pictures and bytes of text can be records too. */
static void take_texts(struct candidates *all)
{
    for (size_t i = 0; i < all->count; i++) {
        struct candidate *candidate = &all->list[i];
        enum filetype type = filetype_of(candidate->entry.name);

        candidate->is_data =
            !candidate->entry.is_directory &&
            (type == FILETYPE_TEXT || type == FILETYPE_PICTURE);
    }
}

int choose_records(const struct dataset *dataset, const struct place *place,
                   struct candidates *all)
{
    struct excerpt doubtful = {.count = 0};
    bool has_numbers = false, has_data = false;

    for (size_t i = 0; i < all->count; i++)
        has_numbers |= !all->list[i].entry.is_directory &&
                       filetype_of(all->list[i].entry.name) == FILETYPE_NUMBERS;
    for (size_t i = 0; i < all->count; i++) {
        struct candidate *candidate = &all->list[i];
        const struct place_entry *entry = &candidate->entry;
        bool is_odd;

        if (entry->is_directory)
            continue;
        if (dataset->token_bytes > 0 && candidate_look(place, candidate) != 0)
            return -1;
        is_odd = is_other(dataset, candidate, has_numbers);
        candidate->is_data =
            entry->is_operand ||
            (!is_odd && !(entry->has_size && entry->size == 0));
        has_data |= candidate->is_data;
        if (is_odd && candidate->content.packed == NULL)
            candidate->why =
                dataset->token_bytes > 0 ? WHY_TOKENS : WHY_RECORDS;
        if (is_odd && entry->is_operand && dataset->token_bytes > 1)
            excerpt_add(&doubtful, entry->name);
    }
    excerpt_say(&doubtful, dataset->directory, "taken because named",
                "by name or content these are not tokens");
    if (!has_data && dataset->token_bytes <= 1)
        take_texts(all);
    return 0;
}

static const char *file_name(const void *context, size_t i)
{
    const struct place_entry *entry =
        &((const struct candidates *)context)->list[i].entry;

    return entry->is_directory ? NULL : entry->name;
}

static int by_class(const void *left, const void *right, void *root)
{
    const struct candidate *a = left, *b = right;

    if (!a->is_data || !b->is_data)
        return a->is_data != b->is_data ? b->is_data - a->is_data
                                        : strcmp(a->entry.name, b->entry.name);
    return classes_compare(a->entry.name + *(const size_t *)root,
                           b->entry.name + *(const size_t *)root);
}

/* Put a tree of pictures in torchvision's order. Named files keep theirs. */
static void order_pictures(struct dataset *dataset, struct candidates *all)
{
    for (size_t i = 0; i < all->count; i++) {
        const struct place_entry *entry = &all->list[i].entry;

        if (all->list[i].is_data &&
            (entry->is_operand || filetype_of(entry->name) != FILETYPE_PICTURE))
            return;
    }
    if (all->count > 0)
        qsort_r(all->list, all->count, sizeof(*all->list), by_class,
                &dataset->root);
}

int choose_raw(struct dataset *dataset, struct candidates *all)
{
    struct strays_sample *samples = calloc(all->count + 1, sizeof(*samples));
    size_t count = 0;

    if (samples == NULL)
        return tool_fail_memory(dataset->directory);
    if (dataset->has_operands)
        dataset->root = classes_common_root(file_name, all, all->count);
    for (size_t i = 0; i < all->count; i++) {
        const char *name = file_name(all, i);

        if (name != NULL)
            samples[count++] = (struct strays_sample){
                .name = name + dataset->root, .type = filetype_of(name)};
    }
    strays_mark(samples, count, dataset->select);
    count = 0;
    for (size_t i = 0; i < all->count; i++) {
        struct candidate *candidate = &all->list[i];

        if (candidate->entry.is_directory)
            continue;
        candidate->is_data =
            !samples[count++].is_stray || candidate->entry.is_operand;
        candidate->why = STRAYS_WHY;
    }
    free(samples);
    order_pictures(dataset, all);
    return 0;
}
