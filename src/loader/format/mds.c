/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/format/mds.h"

#include <endian.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/*
 * Ends the columns in the object, whose keys are sorted. The rest says how the
 * shard was written, and may differ between shards.
 */
#define BEHIND_COLUMNS ", \"compression\":"

static uint32_t number_at(const unsigned char *bytes)
{
    uint32_t number;

    memcpy(&number, bytes, sizeof(number));
    return le32toh(number);
}

static int read_type(struct window *window, uint64_t at, uint64_t end,
                     char **type_out)
{
    const unsigned char *bytes;
    char *object, *cut;
    int rc;

    if (end <= at || end - at > INDEX_TYPE_MAX / 2)
        return -EPROTO;
    rc = window_look(window, at, (size_t)(end - at), &bytes);
    if (rc != 0)
        return rc;
    object = strndup((const char *)bytes, (size_t)(end - at));
    if (object == NULL)
        return -ENOMEM;
    cut = strstr(object, BEHIND_COLUMNS);
    if (*object != '{' || object[strlen(object) - 1] != '}' ||
        strstr(object, "\"column_encodings\"") == NULL)
        rc = -EPROTO;
    else if (asprintf(
                 type_out, "{\"mds\": %.*s}}",
                 (int)(cut != NULL ? cut - object : (long)strlen(object) - 1),
                 object) < 0)
        rc = -ENOMEM;
    free(object);
    return rc;
}

static int scan(struct window *table, struct window *data, scan_row_fn found,
                void *context, char **type_out)
{
    const unsigned char *bytes;
    uint64_t samples, begin, end;
    int rc = window_look(table, 0, 8, &bytes);

    if (rc != 0)
        return rc;
    samples = number_at(bytes);
    begin = number_at(bytes + 4);
    rc = read_type(table, 4 * (samples + 2), begin, type_out);
    for (uint64_t i = 0; rc == 0 && i < samples; i++, begin = end) {
        struct index_row row = {.offset = begin};

        rc = window_look(table, 4 * (i + 2), 4, &bytes);
        if (rc != 0)
            return rc;
        end = number_at(bytes);
        if (end < begin || end - begin > INDEX_SAMPLE_MAX)
            return -EPROTO;
        row.length = (uint32_t)(end - begin);
        rc = window_sum(data, begin, row.length, &row.crc32c);
        if (rc == 0)
            rc = found(context, &row);
    }
    return rc == 0 && begin != data->source->size ? -EPROTO : rc;
}

int mds_scan(const struct scan_source *source, scan_row_fn found, void *context,
             char **type_out, uint64_t *at_out)
{
    struct window table = {.bytes = NULL}, data = {.bytes = NULL};
    char *type = NULL;
    int rc = window_init(&table, source);

    if (rc == 0)
        rc = window_init(&data, source);
    if (rc == 0)
        rc = scan(&table, &data, found, context, &type);
    window_fini(&table);
    window_fini(&data);
    if (rc == 0) {
        *type_out = type;
        return 0;
    }
    free(type);
    *at_out = data.at > 0 ? data.at : table.at;
    return rc;
}
