/* SPDX-License-Identifier: BSD-3-Clause */
/* Members of a tar sample, out of its bytes. */
#include "loader/format/tar.h"

#include "loader/public.h"

#include <errno.h>
#include <string.h>
#include <strings.h>

int capstan_sample_field(const struct capstan_sample *sample, size_t *at_inout,
                         struct capstan_field *field_out)
{
    struct tar_file file;
    int rc = tar_file_next(sample->data, sample->length, at_inout, &file);
    size_t key;

    if (rc != 0)
        return rc;
    /* The name in the header itself is not ended where it fills its field, and may
     * be in two parts: then only the last, which has the key and extension. */
    if (file.name == NULL) {
        file.name = file.data - TAR_BLOCK;
        file.name_length = strnlen(file.name, 100);
    }
    key = tar_key_length(file.name, file.name_length);
    key += key < file.name_length;
    *field_out = (struct capstan_field){.name = file.name,
                                        .name_length = file.name_length,
                                        .extension = file.name + key,
                                        .extension_length =
                                            file.name_length - key,
                                        .data = file.data,
                                        .length = file.length};
    return 0;
}

int capstan_sample_fields(const struct capstan_sample *sample,
                          struct capstan_field *list, size_t room,
                          size_t *count_out)
{
    struct capstan_field field;
    size_t at = 0, count = 0;
    int rc;

    for (; (rc = capstan_sample_field(sample, &at, &field)) == 0; count++)
        if (count < room)
            list[count] = field;
    *count_out = count;
    return rc == -ENODATA ? 0 : rc;
}

int capstan_sample_find(const struct capstan_sample *sample,
                        const char *extension, struct capstan_field *field_out)
{
    struct capstan_field field, alike = {.name = NULL};
    size_t at = 0, length = strlen(extension);
    int rc;

    while ((rc = capstan_sample_field(sample, &at, &field)) == 0) {
        if (field.extension_length != length ||
            strncasecmp(field.extension, extension, length) != 0)
            continue;
        if (alike.name == NULL ||
            memcmp(field.extension, extension, length) == 0)
            alike = field;
    }
    if (rc != -ENODATA)
        return rc;
    if (alike.name == NULL)
        return -ENOENT;
    *field_out = alike;
    return 0;
}

int capstan_sample_key(const struct capstan_sample *sample, char *buffer,
                       size_t size, size_t *length_out)
{
    struct tar_file file;
    const char *name;
    size_t at = 0, length, kept;

    if (tar_file_next(sample->data, sample->length, &at, &file) != 0)
        return -EPROTO;
    name = file.name != NULL ? file.name : file.header.name;
    length = tar_key_length(name, file.name != NULL ? file.name_length
                                                    : strlen(name));
    if (size > 0) {
        kept = length < size ? length : size - 1;
        memcpy(buffer, name, kept);
        buffer[kept] = '\0';
    }
    *length_out = length;
    return 0;
}
