/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/format/splice.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "loader/format/tar.h"

#include <errno.h>
#include <stdlib.h>

void splice_begin(struct splice *splice, struct index *index)
{
    *splice = (struct splice){.index = index, .first = index->npieces};
}

/* True if `next` continues `last`, so that the two can merge. */
static bool goes_on(const struct index_piece *last,
                    const struct index_piece *next)
{
    return last->kind == next->kind &&
           (next->kind == INDEX_PIECE_ZEROS ||
            (next->kind == INDEX_PIECE_FILE &&
             last->offset + last->length == next->offset));
}

int splice_add(struct splice *splice, const struct index_piece *piece)
{
    struct index *index = splice->index;
    struct index_piece *last = NULL;

    if (piece->length > INDEX_SAMPLE_MAX - splice->length)
        return -EFBIG;
    if (piece->length == 0)
        return 0;
    splice->length += piece->length;
    if (index->npieces > splice->first)
        last = &index->pieces[index->npieces - 1];
    if (last == NULL || !goes_on(last, piece))
        return index_add_piece(index, piece);
    last->length += piece->length;
    return 0;
}

void splice_sum(struct splice *splice, uint32_t sum, uint64_t length)
{
    splice->sum = crc32c_join(splice->sum, sum, length);
}

int splice_file(struct splice *splice, uint64_t offset, uint64_t length,
                uint32_t sum)
{
    struct index_piece piece = {
        .offset = offset, .length = (uint32_t)length, .kind = INDEX_PIECE_FILE};

    if (length > INDEX_SAMPLE_MAX)
        return -EFBIG;
    splice_sum(splice, sum, length);
    return splice_add(splice, &piece);
}

int splice_zeros(struct splice *splice, uint64_t length)
{
    struct index_piece piece = {.length = (uint32_t)length,
                                .kind = INDEX_PIECE_ZEROS};

    if (length > INDEX_SAMPLE_MAX)
        return -EFBIG;
    splice_sum(splice, crc32c_zeros(length), length);
    return splice_add(splice, &piece);
}

int splice_header(struct splice *splice, uint64_t text)
{
    struct index_piece piece = {.offset = text, .kind = INDEX_PIECE_HEADER};
    uint64_t size;
    const char *name = index_header_name(splice->index, &piece, &size);
    size_t length = tar_frame_size(name);
    void *frame = mem_calloc(1, length);
    int rc = -ENOMEM;

    if (frame != NULL)
        rc = tar_frame_encode(frame, name, size);
    if (rc == 0) {
        piece.length = (uint32_t)length;
        splice_sum(splice, crc32c(0, frame, length), length);
        rc = splice_add(splice, &piece);
    }
    free(frame);
    return rc;
}

int splice_end(struct splice *splice)
{
    struct index *index = splice->index;
    struct index_row row = {.offset = INDEX_PIECED | splice->first,
                            .length = (uint32_t)splice->length,
                            .crc32c = splice->sum};

    if (index->npieces == splice->first + 1 &&
        index->pieces[splice->first].kind == INDEX_PIECE_FILE) {
        row.offset = index->pieces[splice->first].offset;
        index->npieces--;
    }
    return index_add_row(index, &row);
}
