/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/format/type.h"

#include <errno.h>
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Kinds of NumPy by the names that people give, in bits. */
static const struct {
    const char *name;
    char kind;
} words[] = {{"uint", 'u'}, {"int", 'i'}, {"float", 'f'}, {"complex", 'c'}};

/* Sizes of a kind's numbers; none: any. */
static const struct {
    char kind;
    uint8_t sizes[5];
} kinds[] = {{'b', {1}},          {'i', {1, 2, 4, 8}},
             {'u', {1, 2, 4, 8}}, {'f', {2, 4, 8, 16}},
             {'c', {8, 16, 32}},  {'S', {0}},
             {'V', {0}}};

static bool has_size(char kind, uint64_t bytes)
{
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        if (kinds[i].kind != kind)
            continue;
        for (size_t k = 0; kinds[i].sizes[k] != 0; k++)
            if (kinds[i].sizes[k] == bytes)
                return true;
        return kinds[i].sizes[0] == 0 && bytes > 0;
    }
    return false;
}

static int parse_name(const char **at, struct type *type)
{
    char order = '<', kind = 0;
    uint64_t bits = 8;
    char *end;

    if (**at == '<' || **at == '>' || **at == '|' || **at == '=')
        order = *(*at)++;
    for (size_t i = 0; kind == 0 && i < sizeof(words) / sizeof(words[0]); i++)
        if (strncmp(*at, words[i].name, strlen(words[i].name)) == 0) {
            kind = words[i].kind;
            *at += strlen(words[i].name);
            bits = 1;
        }
    if (kind == 0 && **at != '\0')
        kind = *(*at)++;
    if (**at < '0' || **at > '9')
        return -EINVAL;
    bits *= strtoull(*at, &end, 10);
    type->bytes = bits / 8;
    *at = end;
    if (bits % 8 != 0 || type->bytes > INT32_MAX ||
        !has_size(kind, type->bytes))
        return -EINVAL;
    if (type->bytes == 1 || kind == 'S' || kind == 'V')
        order = '|';
    snprintf(type->name, sizeof(type->name), "%c%c%" PRIu64,
             order == '=' ? '<' : order, kind, type->bytes);
    return 0;
}

int type_parse(const char *text, struct type *type_out)
{
    struct type type = {.ndims = 0};

    if (parse_name(&text, &type) != 0)
        return -EINVAL;
    while (*text == ',') {
        char *end;

        if (type.ndims == TYPE_DIMS_MAX || text[1] < '1' || text[1] > '9')
            return -EINVAL;
        errno = 0;
        type.dims[type.ndims++] = strtoll(text + 1, &end, 10);
        text = end;
        if (errno != 0)
            return -EINVAL;
    }
    if (*text != '\0')
        return -EINVAL;
    *type_out = type;
    return 0;
}

uint64_t type_sample_size(const struct type *type)
{
    uint64_t size = type->bytes;

    for (unsigned i = 0; i < type->ndims; i++)
        if (ckd_mul(&size, size, (uint64_t)type->dims[i]))
            return 0;
    return size;
}

char *type_write(const struct type *type, const char *name)
{
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);

    if (out == NULL)
        return NULL;
    if (name != NULL)
        fprintf(out, "{\"type\": %s, \"shape\": [", name);
    else
        fprintf(out, "{\"type\": \"%s\", \"shape\": [", type->name);
    for (unsigned i = 0; i < type->ndims; i++)
        fprintf(out, "%s%" PRId64, i > 0 ? ", " : "", type->dims[i]);
    fputs("]}", out);
    if (fclose(out) == 0)
        return text;
    free(text);
    return NULL;
}
