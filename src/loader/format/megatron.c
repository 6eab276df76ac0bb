/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The three arrays are read side by side, each through a window of its own, so
 * memory does not grow with the index.
 */
#include "loader/format/megatron.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

#define HEADER_SIZE 34u

static const char *const types[] = {NULL, "u1", "i1", "i2", "i4",
                                    "i8", "f8", "f4", "u2"};

struct arrays {
    struct megatron header;
    struct window lengths, pointers, documents, tokens;
    const char *why;
};

static uint64_t number_at(const unsigned char *bytes)
{
    uint64_t number;

    memcpy(&number, bytes, sizeof(number));
    return le64toh(number);
}

static int read_header(struct window *window, struct megatron *out)
{
    const unsigned char *bytes;
    uint64_t size = window->source->size, left;
    int rc = window_look(window, 0, HEADER_SIZE, &bytes);

    if (rc != 0)
        return rc;
    if (memcmp(bytes, MEGATRON_MAGIC, MEGATRON_MAGIC_SIZE) != 0 ||
        number_at(bytes + 9) != 1 || bytes[17] == 0 ||
        bytes[17] >= sizeof(types) / sizeof(types[0]))
        return -EPROTO;
    type_parse(types[bytes[17]], &out->type);
    out->sequences = number_at(bytes + 18);
    out->documents = number_at(bytes + 26);
    left = size - HEADER_SIZE;
    if (out->sequences > left / 12 ||
        out->documents > (left - out->sequences * 12) / 8)
        return -EPROTO;
    return 0;
}

/* Read element i, of `size` bytes, of the array that begins at `base`. */
static int look(struct window *window, uint64_t base, uint64_t i, size_t size,
                uint64_t *out)
{
    const unsigned char *bytes;
    uint64_t number = 0;
    int rc = window_look(window, base + i * size, size, &bytes);

    if (rc != 0)
        return rc;
    memcpy(&number, bytes, size);
    *out = le64toh(number);
    return 0;
}

static int read_ends(struct window *window, struct megatron *header)
{
    uint64_t count = header->sequences, length = 0, pointer = 0, past = count;
    int rc = 0;

    if (count > 0)
        rc = look(window, HEADER_SIZE, count - 1, 4, &length);
    if (rc == 0 && count > 0)
        rc = look(window, HEADER_SIZE + count * 4, count - 1, 8, &pointer);
    if (rc == 0 && header->documents > 1)
        rc = look(window, HEADER_SIZE + count * 12, header->documents - 1, 8,
                  &past);
    header->bytes = pointer + length * header->type.bytes;
    header->loose = count - past;
    return rc == 0 && past > count ? -EPROTO : rc;
}

int megatron_read(const struct scan_source *index, struct megatron *out)
{
    struct window window;
    int rc = window_init(&window, index);

    if (rc == 0)
        rc = read_header(&window, out);
    if (rc == 0)
        rc = read_ends(&window, out);
    window_fini(&window);
    return rc;
}

/*
 * Set a row's length and checksum from sequences first .. past - 1, which must
 * be contiguous from row->offset on.
 */
static int join(struct arrays *arrays, uint64_t first, uint64_t past,
                struct index_row *row)
{
    const struct megatron *header = &arrays->header;
    uint64_t pointers = HEADER_SIZE + header->sequences * 4, bytes = 0;
    int rc = 0;

    for (uint64_t i = first; rc == 0 && i < past; i++) {
        uint64_t length, pointer;

        rc = look(&arrays->lengths, HEADER_SIZE, i, 4, &length);
        if (rc == 0)
            rc = look(&arrays->pointers, pointers, i, 8, &pointer);
        if (rc != 0)
            return rc;
        if (pointer != row->offset + bytes || length > INT32_MAX) {
            arrays->why = "its sequences do not lie one behind the other";
            return -EPROTO;
        }
        bytes += length * header->type.bytes;
        if (bytes > INDEX_SAMPLE_MAX)
            return -EFBIG;
    }
    row->length = (uint32_t)bytes;
    return window_sum(&arrays->tokens, row->offset, bytes, &row->crc32c);
}

static int scan(struct arrays *arrays, scan_row_fn found, void *context)
{
    struct megatron *header = &arrays->header;
    int rc = read_header(&arrays->lengths, header);
    uint64_t documents = HEADER_SIZE + header->sequences * 12, past = 0;
    bool has_documents = header->documents > 1;
    struct index_row row = {.length = 0};

    if (rc == 0 && has_documents)
        rc = look(&arrays->documents, documents, 0, 8, &past);
    if (rc == 0 && past != 0)
        rc = -EPROTO;
    for (uint64_t i = 1;
         rc == 0 && (i < header->documents || past < header->sequences); i++) {
        uint64_t first = past;

        past++;
        if (i < header->documents)
            rc = look(&arrays->documents, documents, i, 8, &past);
        if (rc == 0 && (past < first || past > header->sequences))
            rc = -EPROTO;
        row = (struct index_row){.offset = row.offset + row.length};
        if (rc == 0)
            rc = join(arrays, first, past, &row);
        if (rc == 0)
            rc = found(context, &row);
    }
    return rc;
}

int megatron_scan(const struct scan_source *index,
                  const struct scan_source *tokens, scan_row_fn found,
                  void *context, uint64_t *at_out, const char **why_out)
{
    struct arrays arrays = {.why = NULL};
    int rc = window_init(&arrays.lengths, index);

    if (rc == 0)
        rc = window_init(&arrays.pointers, index);
    if (rc == 0)
        rc = window_init(&arrays.documents, index);
    if (rc == 0)
        rc = window_init(&arrays.tokens, tokens);
    if (rc == 0)
        rc = scan(&arrays, found, context);
    window_fini(&arrays.lengths);
    window_fini(&arrays.pointers);
    window_fini(&arrays.documents);
    window_fini(&arrays.tokens);
    *at_out = arrays.tokens.at;
    *why_out = arrays.why;
    return rc;
}
