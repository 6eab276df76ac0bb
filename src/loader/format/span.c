/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/format/span.h"

#include "base/mem.h"
#include "loader/format/tar.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

void spans_fini(struct spans *spans)
{
    free(spans->list);
    *spans = (struct spans){.list = NULL};
}

static int add(struct spans *spans, uint64_t from, uint64_t length, uint64_t to)
{
    if (length == 0)
        return 0;
    if (mem_reserve(&spans->list, &spans->room, spans->count + 1,
                    sizeof(*spans->list)) != 0)
        return -ENOMEM;
    spans->list[spans->count++] =
        (struct span){.from = from, .length = length, .to = to};
    return 0;
}

/* Generate a piece that is not in the file: zeros, a literal or a header. */
static void write_piece(const struct index *index,
                        const struct index_piece *piece, unsigned char *to)
{
    const char *name;
    uint64_t size;

    if (piece->kind == INDEX_PIECE_ZEROS) {
        memset(to, 0, piece->length);
        return;
    }
    if (piece->kind == INDEX_PIECE_LITERAL) {
        for (uint32_t i = 0; i < piece->length; i++)
            to[i] = (unsigned char)(piece->offset >> 8 * i);
        return;
    }
    name = index_header_name(index, piece, &size);
    /* Its length was checked, and a sample is not too long for a header. */
    tar_frame_encode(to, name, size);
}

/* Add a span for each element. @param to_inout  moved behind the last. */
static int add_strided(struct spans *spans, const struct index_piece *strided,
                       unsigned ndims, uint64_t *to_inout)
{
    uint64_t count = 1;
    int rc = 0;

    for (unsigned k = 1; k <= ndims; k++)
        count *= strided[k].length;
    for (uint64_t i = 0; rc == 0 && i < count; i++) {
        rc = add(spans, index_element_at(strided, ndims, i), strided->length,
                 *to_inout);
        *to_inout += strided->length;
    }
    return rc;
}

int spans_add(struct spans *spans, const struct index *index,
              const struct index_row *row, unsigned char *memory, uint64_t to)
{
    const struct index_piece *piece = index_pieces(index, row);
    uint64_t end = to + row->length;
    int rc = 0;

    if (piece == NULL)
        return add(spans, row->offset, row->length, to);
    if (piece->kind == INDEX_PIECE_STRIDED) {
        unsigned ndims = index_dimensions(index, piece);

        rc = add_strided(spans, piece, ndims, &to);
        piece += 1 + ndims;
    }
    for (; rc == 0 && to < end; piece++) {
        if (piece->kind == INDEX_PIECE_FILE)
            rc = add(spans, piece->offset, piece->length, to);
        else if (memory != NULL)
            write_piece(index, piece, memory + to);
        to += piece->length;
    }
    return rc;
}

/* Order spans by file offset; at equal offsets, the longer one first. */
static int by_place(const void *left, const void *right)
{
    const struct span *a = left, *b = right;

    if (a->from != b->from)
        return a->from < b->from ? -1 : 1;
    return (a->length < b->length) - (a->length > b->length);
}

/*
 * Cut off the start of `span` that the first `count` spans already read, and
 * list it in `copies`. Those spans are sorted and disjoint, and have no gap
 * between the start of `span` and the end of the last one.
 */
static int take_known(const struct spans *spans, size_t count,
                      struct span *span, struct spans *copies)
{
    int rc = 0;

    for (size_t i = count; i-- > 0;)
        if (spans->list[i].from <= span->from) {
            for (; rc == 0 && span->length > 0 && i < count; i++) {
                const struct span *known = &spans->list[i];
                uint64_t skip = span->from - known->from, length;

                if (skip >= known->length)
                    continue;
                length = known->length - skip;
                length = length < span->length ? length : span->length;
                rc = add(copies, known->to + skip, length, span->to);
                span->from += length;
                span->to += length;
                span->length -= length;
            }
            break;
        }
    return rc;
}

int spans_sort(struct spans *spans, struct spans *copies)
{
    size_t kept = 0;
    int rc = 0;

    if (spans->count > 0)
        qsort(spans->list, spans->count, sizeof(*spans->list), by_place);
    for (size_t i = 0; rc == 0 && i < spans->count; i++) {
        struct span span = spans->list[i];

        rc = take_known(spans, kept, &span, copies);
        if (span.length > 0)
            spans->list[kept++] = span;
    }
    spans->count = kept;
    return rc;
}
