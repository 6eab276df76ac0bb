/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/format/convert.h"

#include "base/crc32c.h"
#include "base/textfile.h"
#include "loader/format/jsonl.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>

void capstan_convert_join(const struct convert_batch *batch,
                          unsigned char *data_out, struct index_row *rows_out)
{
    unsigned char *at = data_out;

    for (uint64_t i = batch->first; i < batch->past; i++) {
        unsigned char *row = at;

        for (uint64_t k = 0; k < batch->nsegments; k++) {
            const struct convert_segment *segment = &batch->segments[k];
            size_t length = (size_t)(segment->ends[i] - segment->begins[i]);

            if (length > 0)
                memcpy(at, segment->data + segment->begins[i], length);
            at += length;
        }
        *rows_out++ = (struct index_row){
            .offset = htole64(batch->offset + (uint64_t)(row - data_out)),
            .length = htole32((uint32_t)(at - row)),
            .crc32c = htole32(crc32c(0, row, (size_t)(at - row)))};
    }
}

static int add_row(void *context, const struct index_row *row)
{
    return index_add_row(context, row);
}

int capstan_convert_scan(const struct scan_source *source,
                         enum index_format format,
                         struct convert_scan *scan_out)
{
    struct group_keys keys = {.list = NULL};
    struct index index;
    int rc;

    *scan_out = (struct convert_scan){.index = NULL};
    index_init(&index, format);
    rc = index_add_file(&index, "-", source->size);
    if (rc == 0 && format == INDEX_TAR)
        rc =
            group_scan(source, &index, &scan_out->counts, &keys, &scan_out->at);
    else if (rc == 0)
        rc = jsonl_scan(source, add_row, &index, &scan_out->at, &scan_out->why);
    if (scan_out->counts.why[0] != '\0')
        scan_out->why = scan_out->counts.why;
    free(keys.list);
    if (rc == 0)
        rc = index_encode(&index, &scan_out->index, &scan_out->size);
    index_fini(&index);
    return rc;
}

void capstan_convert_free(void *index)
{
    free(index);
}

const char *capstan_convert_mark(const void *head, size_t size)
{
    return textfile_mark_length(head, size) > 0
               ? "UTF-8"
               : textfile_wide_encoding(head, size);
}

uint32_t capstan_convert_sum(uint32_t crc, const void *data, size_t length)
{
    return crc32c(crc, data, length);
}
