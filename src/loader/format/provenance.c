/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/format/provenance.h"

#include "base/mem.h"
#include "loader/format/splits.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

constexpr size_t HEAD_SIZE = 64; /* of a record's word and numbers */

static const char *const words[PROVENANCE_KINDS] = {
    "command ", "operand ", "directory ", "tree ", "extensions ",
    "split ",   "other ",   "whole ",     "end ",  "size "};

int provenance_add(struct index *index, const struct provenance *record)
{
    size_t room = HEAD_SIZE + strlen(record->text);
    char numbers[HEAD_SIZE / 2 + 8] = "";
    int rc = mem_reserve(&index->texts, &index->texts_room,
                         index->texts_size + room, 1);

    if (rc != 0)
        return rc;
    if (record->kind >= PROVENANCE_WHOLE)
        snprintf(numbers, sizeof(numbers), "%" PRIu64 " %" PRIu32 " ",
                 record->size, record->crc32c);
    index->texts_size +=
        1 + (size_t)snprintf(index->texts + index->texts_size, room, "%s%s%s",
                             words[record->kind], numbers, record->text);
    return 0;
}

int provenance_add_text(struct index *index, enum provenance_kind kind,
                        const char *text)
{
    return provenance_add(index,
                          &(struct provenance){.kind = kind, .text = text});
}

static bool parse(const char *text, struct provenance *record_out)
{
    struct provenance record = {};
    char *end;

    while (strncmp(text, words[record.kind], strlen(words[record.kind])) != 0)
        if (++record.kind == PROVENANCE_KINDS)
            return false;
    record.text = text + strlen(words[record.kind]);
    if (record.kind >= PROVENANCE_WHOLE) {
        record.size = strtoull(record.text, &end, 10);
        record.crc32c = (uint32_t)strtoul(end, &end, 10);
        if (*end != ' ')
            return false;
        record.text = end + 1;
    }
    *record_out = record;
    return true;
}

bool provenance_next(const struct index *index, uint64_t *at_inout,
                     struct provenance *record_out)
{
    while (*at_inout < index->texts_size) {
        const char *text = index->texts + *at_inout;
        const char *end = memchr(text, '\0', index->texts_size - *at_inout);

        if (end == nullptr)
            break;
        *at_inout += (uint64_t)(end - text) + 1;
        if (parse(text, record_out))
            return true;
    }
    return false;
}

void provenance_extension(const char *name,
                          char extension_out[PROVENANCE_EXTENSION_SIZE])
{
    const char *at = strrchr(basename(name), '.');
    size_t used = 0;

    extension_out[used++] = '/';
    while (at != nullptr && *++at != '\0' &&
           used + 2 < PROVENANCE_EXTENSION_SIZE)
        if (*at < '0' || *at > '9')
            extension_out[used++] =
                *at >= 'A' && *at <= 'Z' ? (char)(*at - 'A' + 'a') : *at;
    memcpy(extension_out + used, "/", 2);
}

/* True for README, LICENSE and the like. */
static bool is_in_capitals(const char *base)
{
    size_t length = strspn(base, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_");

    return length > 4 && base[length] == '\0';
}

bool provenance_fits(const struct provenance_rule *rule, const char *name)
{
    const char *base = basename(name);
    char extension[PROVENANCE_EXTENSION_SIZE];
    struct split split;

    provenance_extension(name, extension);
    if (rule->extensions == nullptr || *base == '.' || is_in_capitals(base) ||
        strstr(rule->extensions, extension) == nullptr)
        return false;
    if (rule->split == nullptr)
        return true;
    split = splits_of_path(name); /* without a split's word, it may be of any */
    return split.length == 0 || splits_is_named(&split, rule->split);
}

uint64_t provenance_summed_from(const struct provenance *record)
{
    if (record->kind == PROVENANCE_SIZE)
        return record->size;
    return record->kind == PROVENANCE_END && record->size > PROVENANCE_END_SIZE
               ? record->size - PROVENANCE_END_SIZE
               : 0;
}
