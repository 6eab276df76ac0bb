/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/format/tar.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Where the fields of a ustar header are (POSIX.1-2008, pax). */
#define NAME 0
#define NAME_SIZE 100
#define MODE 100
#define SIZE 124
#define SIZE_SIZE 12
#define SUM 148
#define SUM_SIZE 8
#define TYPE 156
#define MAGIC 257
#define PREFIX 345
#define PREFIX_SIZE 155

/* Octal digits, blanks around them. @return -1 if it is something else. */
static int64_t octal(const unsigned char *at, size_t length)
{
    int64_t value = 0;
    size_t i = 0;

    while (i < length && at[i] == ' ')
        i++;
    for (; i < length && at[i] >= '0' && at[i] <= '7'; i++)
        value = value * 8 + (at[i] - '0');
    return i < length && at[i] != '\0' && at[i] != ' ' ? -1 : value;
}

/* GNU tar's way to say a size beyond octal: the first bit, then big-endian. */
int64_t tar_number(const void *field, size_t length)
{
    const unsigned char *at = field;
    uint64_t value = 0;

    if ((at[0] & 0x80) == 0)
        return octal(at, length);
    for (size_t i = 1; i < length; i++) {
        if (value >> 55 != 0)
            return -1;
        value = value << 8 | at[i];
    }
    return (int64_t)value;
}

static unsigned sum_of(const unsigned char *block)
{
    unsigned sum = 0;

    for (size_t i = 0; i < TAR_BLOCK; i++)
        sum += block[i];
    for (size_t i = SUM; i < SUM + SUM_SIZE; i++)
        sum += (unsigned)(' ' - block[i]);
    return sum;
}

/* Some old programs summed signed bytes: 256 less for each above 127. */
static bool is_sum(const unsigned char *block, int64_t stored)
{
    int64_t sum = sum_of(block);

    if (stored == sum)
        return true;
    for (size_t i = 0; i < TAR_BLOCK; i++)
        if ((i < SUM || i >= SUM + SUM_SIZE) && block[i] > 127)
            sum -= 256;
    return stored == sum;
}

static bool is_zero(const unsigned char *block)
{
    for (size_t i = 0; i < TAR_BLOCK; i++)
        if (block[i] != 0)
            return false;
    return true;
}

int tar_header_decode(const void *data, struct tar_header *header_out)
{
    const unsigned char *block = data;
    const char *text = data;
    struct tar_header header = {.is_end = is_zero(block)};
    int64_t size;

    if (!header.is_end) {
        size = tar_number(block + SIZE, SIZE_SIZE);
        if (size < 0 || !is_sum(block, octal(block + SUM, SUM_SIZE)))
            return -EPROTO;
        header.size = (uint64_t)size;
        header.type = text[TYPE] == '\0' ? '0' : text[TYPE];
        if (memcmp(text + MAGIC, "ustar", 5) == 0 && text[PREFIX] != '\0' &&
            text[MAGIC + 5] == '\0')
            snprintf(header.name, sizeof(header.name), "%.*s/%.*s", PREFIX_SIZE,
                     text + PREFIX, NAME_SIZE, text + NAME);
        else
            memcpy(header.name, text + NAME, strnlen(text + NAME, NAME_SIZE));
    }
    *header_out = header;
    return 0;
}

/* Where to cut a name that is too long for its field; NULL: nowhere. */
static const char *cut(const char *name, size_t length)
{
    const char *at = name + (length > NAME_SIZE ? length - NAME_SIZE - 1 : 0);

    at = strchr(at, '/');
    while (at != NULL && (at == name || at[1] == '\0'))
        at = strchr(at + 1, '/');
    return at != NULL && at - name <= PREFIX_SIZE ? at : NULL;
}

int tar_header_encode(void *data, const char *name, uint64_t size, char type)
{
    size_t length = strlen(name);
    const char *at = NULL;
    char *block = data;

    if (size >= (uint64_t)1 << 33)
        return -EFBIG;
    if (length > NAME_SIZE && (at = cut(name, length)) == NULL)
        return -ENAMETOOLONG;
    memset(block, 0, TAR_BLOCK);
    if (at != NULL) {
        memcpy(block + PREFIX, name, (size_t)(at - name));
        name = at + 1;
    }
    memcpy(block + NAME, name, strlen(name));
    snprintf(block + MODE, 8, "%07o", 0644u);
    snprintf(block + MODE + 8, 8, "%07o", 0u);
    snprintf(block + MODE + 16, 8, "%07o", 0u);
    snprintf(block + SIZE, SIZE_SIZE, "%011llo", (unsigned long long)size);
    snprintf(block + SIZE + SIZE_SIZE, SIZE_SIZE, "%011o", 0u);
    block[TYPE] = type;
    memcpy(block + MAGIC, "ustar\00000", 8);
    snprintf(block + SUM, SUM_SIZE, "%06o", sum_of((unsigned char *)block));
    block[SUM + SUM_SIZE - 1] = ' ';
    return 0;
}

size_t tar_frame_size(const char *name)
{
    char block[TAR_BLOCK];

    if (tar_header_encode(block, name, 0, '0') == 0)
        return TAR_BLOCK;
    return 2 * TAR_BLOCK + (size_t)tar_padded(strlen(name) + 1);
}

int tar_frame_encode(void *data, const char *name, uint64_t size)
{
    size_t length = strlen(name) + 1;
    char cut_name[NAME_SIZE + 1], *at = data;
    int rc = tar_header_encode(at, name, size, '0');

    if (rc != -ENAMETOOLONG)
        return rc;
    rc = tar_header_encode(at, "././@LongLink", length, 'L');
    if (rc != 0)
        return rc;
    at += TAR_BLOCK;
    memset(at, 0, (size_t)tar_padded(length));
    memcpy(at, name, length);
    snprintf(cut_name, sizeof(cut_name), "%s", name);
    return tar_header_encode(at + tar_padded(length), cut_name, size, '0');
}

int64_t tar_decimal(const char **text, const char *end)
{
    const char *at = *text;
    int64_t value = 0;

    while (at < end && *at >= '0' && *at <= '9') {
        if (value > (INT64_MAX - 9) / 10)
            return -1;
        value = value * 10 + (*at++ - '0');
    }
    if (at == *text)
        return -1;
    *text = at;
    return value;
}

/* A pax record is "LENGTH KEY=VALUE\n", the length of all of it in decimal. */
bool tar_pax_next(const char *data, size_t size, size_t *at_inout,
                  struct tar_pax *record_out)
{
    size_t at = *at_inout, length = 0, i = at;
    const char *equals;

    while (i < size && data[i] >= '0' && data[i] <= '9' && length < size)
        length = length * 10 + (size_t)(data[i++] - '0');
    if (i >= size || data[i] != ' ' || length > size - at ||
        length < i - at + 2)
        return false;
    i++;
    equals = memchr(data + i, '=', at + length - i);
    if (equals == NULL)
        return false;
    *record_out = (struct tar_pax){.key = data + i,
                                   .key_length = (size_t)(equals - data) - i,
                                   .value = equals + 1,
                                   .value_length = at + length - 1 -
                                                   (size_t)(equals + 1 - data)};
    if (equals + 1 == data + at + length) /* nothing, not even the end */
        record_out->value_length = 0;
    *at_inout = at + length;
    return true;
}

bool tar_pax_is(const struct tar_pax *record, const char *key)
{
    return record->key_length == strlen(key) &&
           memcmp(record->key, key, record->key_length) == 0;
}

/* The last of a key counts; the real name of a sparse file before others. */
const char *tar_pax_path(const char *data, size_t size, size_t *length_out)
{
    const char *path = NULL;
    bool is_real = false;
    struct tar_pax record;
    size_t at = 0;

    while (tar_pax_next(data, size, &at, &record)) {
        bool is_sparse = tar_pax_is(&record, "GNU.sparse.name");

        if (record.value_length == 0 ||
            (!is_sparse && (is_real || !tar_pax_is(&record, "path"))))
            continue;
        path = record.value;
        *length_out = record.value_length;
        is_real |= is_sparse;
    }
    return path;
}

size_t tar_key_length(const char *name, size_t length)
{
    size_t base = length, i;

    while (base > 0 && name[base - 1] != '/')
        base--;
    for (i = base; i < length; i++)
        if (name[i] == '.')
            return i;
    return length;
}

/* "__meta__" and what lies in a directory of such a name. */
static bool is_about_the_archive(const char *name, size_t length)
{
    const char *slash = memchr(name, '/', length);
    size_t first = slash != NULL ? (size_t)(slash - name) : length;

    return first >= 4 && memcmp(name, "__", 2) == 0 &&
           memcmp(name + first - 2, "__", 2) == 0;
}

bool tar_is_field(const char *name, size_t length)
{
    size_t key = tar_key_length(name, length);

    return key < length && key > 0 && name[key - 1] != '/' &&
           !is_about_the_archive(name, length);
}

int tar_file_next(const void *sample, size_t size, size_t *at_inout,
                  struct tar_file *file_out)
{
    struct tar_file file = {.name = NULL};
    size_t at = *at_inout, length;

    while (at < size) {
        const char *block = (const char *)sample + at;

        if (size - at < TAR_BLOCK ||
            tar_header_decode(block, &file.header) != 0 ||
            file.header.is_end || file.header.size > size - at - TAR_BLOCK)
            return -EPROTO;
        file.data = block + TAR_BLOCK;
        file.length = (size_t)file.header.size;
        at += TAR_BLOCK + (size_t)tar_padded(file.header.size);
        if (file.header.type == 'L') {
            file.name = file.data;
            file.name_length = strnlen(file.data, file.length);
        } else if (file.header.type == 'x' || file.header.type == 'X') {
            const char *name = tar_pax_path(file.data, file.length, &length);

            if (name != NULL) {
                file.name = name;
                file.name_length = length;
            }
        } else if (file.header.type == '0' || file.header.type == '7') {
            *at_inout = at;
            *file_out = file;
            return 0;
        } else {
            file.name = NULL;
        }
    }
    return -ENODATA;
}
