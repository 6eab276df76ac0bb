/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/format/sparse.h"

#include "base/mem.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* In the header of type 'S', and in a block behind it. */
#define OLD_MAP 386
#define OLD_COUNT 4
#define OLD_IS_MORE 482
#define OLD_SIZE 483
#define MORE_COUNT 21
#define MORE_IS_MORE 504
#define NUMBER_SIZE 12

#define PREFIX "GNU.sparse." /* of the keys of pax records */
#define PREFIX_LENGTH (sizeof(PREFIX) - 1)

#define DIGITS_MAX 20 /* of a number in the text before the data */

void sparse_clear(struct sparse *sparse)
{
    *sparse = (struct sparse){.runs = sparse->runs, .room = sparse->room};
}

void sparse_fini(struct sparse *sparse)
{
    free(sparse->runs);
    *sparse = (struct sparse){.runs = NULL};
}

/* Append a run. An empty one only marks the file's end, and is skipped. */
static int add(struct sparse *sparse, int64_t offset, int64_t length)
{
    const struct sparse_run *last =
        sparse->count > 0 ? &sparse->runs[sparse->count - 1] : NULL;

    if (offset < 0 || length < 0 || offset > INT64_MAX - length ||
        (last != NULL && (uint64_t)offset < last->offset + last->length))
        return -EPROTO;
    if (length == 0)
        return 0;
    if (mem_reserve(&sparse->runs, &sparse->room, sparse->count + 1,
                    sizeof(*sparse->runs)) != 0)
        return -ENOMEM;
    sparse->runs[sparse->count++] = (struct sparse_run){
        .offset = (uint64_t)offset, .length = (uint64_t)length};
    return 0;
}

int sparse_check(const struct sparse *sparse, uint64_t stored)
{
    uint64_t sum = 0, end = 0;

    for (size_t i = 0; i < sparse->count; i++) {
        sum += sparse->runs[i].length;
        end = sparse->runs[i].offset + sparse->runs[i].length;
    }
    return sum == stored && end <= sparse->size ? 0 : -EPROTO;
}

/* Parse a map of form 0.1: "offset,length,offset,length,...". */
static int take_list(struct sparse *sparse, const char *at, const char *end)
{
    int rc = 0;

    while (rc == 0 && at < end) {
        int64_t offset = tar_decimal(&at, end), length;

        if (at >= end || *at++ != ',')
            return -EPROTO;
        length = tar_decimal(&at, end);
        if (at < end && *at++ != ',')
            return -EPROTO;
        rc = add(sparse, offset, length);
    }
    return rc;
}

int sparse_take_record(struct sparse *sparse, const struct tar_pax *record)
{
    const char *at = record->value, *end = at + record->value_length;
    int64_t number;

    if (record->key_length < PREFIX_LENGTH ||
        memcmp(record->key, PREFIX, PREFIX_LENGTH) != 0 ||
        tar_pax_is(record, PREFIX "name"))
        return 0;
    sparse->is_set = true;
    if (tar_pax_is(record, PREFIX "map"))
        return take_list(sparse, at, end);
    number = tar_decimal(&at, end);
    if (number < 0 || at != end)
        return -EPROTO;
    if (tar_pax_is(record, PREFIX "size") ||
        tar_pax_is(record, PREFIX "realsize")) {
        sparse->size = (uint64_t)number;
    } else if (tar_pax_is(record, PREFIX "major")) {
        if (number > 1)
            return -EPROTO;
        sparse->is_text = number == 1;
    } else if (tar_pax_is(record, PREFIX "offset")) {
        sparse->offset = (uint64_t)number;
    } else if (tar_pax_is(record, PREFIX "numbytes")) {
        return add(sparse, (int64_t)sparse->offset, number);
    }
    return 0;
}

/* Parse up to `count` entries; one that begins with a NUL ends the list. */
static int take_entries(struct sparse *sparse, const unsigned char *at,
                        int count)
{
    int rc = 0;

    for (int i = 0; rc == 0 && i < count && *at != '\0'; i++) {
        rc = add(sparse, tar_number(at, NUMBER_SIZE),
                 tar_number(at + NUMBER_SIZE, NUMBER_SIZE));
        at += 2 * NUMBER_SIZE;
    }
    return rc;
}

int sparse_read_header(struct sparse *sparse, struct window *window,
                       const void *header, uint64_t *at_inout)
{
    const unsigned char *block = header;
    bool is_more = block[OLD_IS_MORE] != 0;
    int64_t size = tar_number(block + OLD_SIZE, NUMBER_SIZE);
    int rc = take_entries(sparse, block + OLD_MAP, OLD_COUNT);

    if (size < 0)
        return -EPROTO;
    sparse->size = (uint64_t)size;
    sparse->is_set = true;
    while (rc == 0 && is_more) {
        rc = window_look(window, *at_inout, TAR_BLOCK, &block);
        if (rc != 0)
            break;
        is_more = block[MORE_IS_MORE] != 0;
        rc = take_entries(sparse, block, MORE_COUNT);
        *at_inout += TAR_BLOCK;
    }
    return rc;
}

/* Read a decimal number and its newline. */
static int read_number(struct window *window, uint64_t *at, uint64_t end,
                       int64_t *number_out)
{
    size_t length = end - *at < DIGITS_MAX ? (size_t)(end - *at) : DIGITS_MAX;
    const unsigned char *bytes;
    const char *text, *begin;
    int rc = window_look(window, *at, length, &bytes);

    if (rc != 0)
        return rc;
    text = begin = (const char *)bytes;
    *number_out = tar_decimal(&text, begin + length);
    if (*number_out < 0 || text == begin + length || *text != '\n')
        return -EPROTO;
    *at += (uint64_t)(text + 1 - begin);
    return 0;
}

int sparse_read_text(struct sparse *sparse, struct window *window,
                     uint64_t *at_inout, uint64_t *size_inout)
{
    uint64_t at = *at_inout, end = at + *size_inout, map;
    int64_t count, offset, length;
    int rc = read_number(window, &at, end, &count);

    while (rc == 0 && count-- > 0) {
        rc = read_number(window, &at, end, &offset);
        if (rc == 0)
            rc = read_number(window, &at, end, &length);
        if (rc == 0)
            rc = add(sparse, offset, length);
    }
    map = tar_padded(at - *at_inout);
    if (rc != 0 || map > *size_inout)
        return rc != 0 ? rc : -EPROTO;
    *at_inout += map;
    *size_inout -= map;
    return 0;
}
