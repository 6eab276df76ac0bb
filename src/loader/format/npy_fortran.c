/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Rows of an array in Fortran's order. The first index runs fastest, so the
 * file is columns, and a row has one element in each. A sample is a strided
 * piece (index.h), which gives the row in C's order.
 *
 * Columns are read once, in the order in which a row has them, and each adds
 * its elements to the sums of all rows.
 */
#include "loader/format/npy.h"

#include "base/mem.h"

#include <errno.h>
#include <string.h>

struct layout {
    /* The element, then each dimension of a row that is longer than 1. */
    struct index_piece pieces[1 + TYPE_DIMS_MAX];
    unsigned count;
};

static struct layout layout_of(const struct npy *npy)
{
    struct layout layout = {.count = 1};
    uint64_t stride = npy->rows * npy->row.bytes;

    layout.pieces[0] = (struct index_piece){.offset = npy->begin,
                                            .length = (uint32_t)npy->row.bytes,
                                            .kind = INDEX_PIECE_STRIDED};
    for (unsigned i = 0; i < npy->row.ndims; i++) {
        if (npy->row.dims[i] > 1)
            layout.pieces[layout.count++] =
                (struct index_piece){.offset = stride,
                                     .length = (uint32_t)npy->row.dims[i],
                                     .kind = INDEX_PIECE_DIMENSION};
        stride *= (uint64_t)npy->row.dims[i];
    }
    return layout;
}

static int add_rows(const struct npy *npy, struct layout layout,
                    struct index *index)
{
    int rc = 0;

    for (uint64_t i = 0; rc == 0 && i < npy->rows; i++) {
        struct index_row row = {.offset = INDEX_PIECED | index->npieces,
                                .length = (uint32_t)npy->length};

        for (unsigned k = 0; rc == 0 && k < layout.count; k++)
            rc = index_add_piece(index, &layout.pieces[k]);
        if (rc == 0)
            rc = index_add_row(index, &row);
        layout.pieces[0].offset += npy->row.bytes;
    }
    return rc;
}

static int sum_column(struct window *window, const struct npy *npy, uint64_t at,
                      struct index_row *rows)
{
    int rc = 0;

    for (uint64_t i = 0; rc == 0 && i < npy->rows; i++)
        rc = window_sum(window, at + i * npy->row.bytes, npy->row.bytes,
                        &rows[i].crc32c);
    return rc;
}

int npy_scan_fortran(const struct scan_source *source, const struct npy *npy,
                     struct index *index)
{
    struct scan_source visible = *source;
    struct layout layout = layout_of(npy);
    uint64_t first = index->nrows, columns = npy->length / npy->row.bytes;
    struct window window;
    int rc;

    if (npy->length > INDEX_SAMPLE_MAX)
        return -EFBIG;
    rc = window_init(&window, &visible);
    if (rc == 0)
        rc = add_rows(npy, layout, index);
    for (uint64_t i = 0; rc == 0 && npy->rows > 0 && i < columns; i++) {
        uint64_t at = index_element_at(layout.pieces, layout.count - 1, i);

        /* With more dimensions the next column is elsewhere: no read-ahead. */
        if (layout.count > 2 && source->size > WINDOW_SIZE)
            visible.size = at + npy->rows * npy->row.bytes;
        rc = sum_column(&window, npy, at, &index->rows[first]);
    }
    window_fini(&window);
    return rc;
}

unsigned char *npy_from_fortran(const struct npy *npy,
                                const unsigned char *stored)
{
    struct layout layout = layout_of(npy);
    uint64_t bytes = npy->row.bytes, columns = npy->length / bytes;
    unsigned char *rows = mem_calloc(npy->rows + 1, npy->length), *to = rows;

    for (uint64_t row = 0; rows != NULL && row < npy->rows; row++) {
        layout.pieces[0].offset = row * bytes;
        for (uint64_t i = 0; i < columns; i++, to += bytes)
            memcpy(to,
                   stored +
                       index_element_at(layout.pieces, layout.count - 1, i),
                   bytes);
    }
    return rows;
}
