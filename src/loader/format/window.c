/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The buffer lets a second read of the same bytes, such as a header for its
 * checksum, mostly avoid the file.
 */
#include "loader/format/window.h"

#include "base/crc32c.h"
#include "base/mem.h"

#include <errno.h>
#include <stdlib.h>

int window_init(struct window *window, const struct scan_source *source)
{
    *window = (struct window){.source = source};
    window->bytes = mem_pages(WINDOW_SIZE);
    return window->bytes != NULL ? 0 : -ENOMEM;
}

void window_fini(struct window *window)
{
    free(window->bytes);
    window->bytes = NULL;
}

int window_look(struct window *window, uint64_t at, size_t length,
                const unsigned char **bytes_out)
{
    const struct scan_source *source = window->source;
    uint64_t left;
    int rc;

    window->at = at;
    if (at > source->size || length > source->size - at)
        return -EPROTO;
    if (at < window->begin || at + length > window->begin + window->length) {
        left = source->size - at;
        window->length = left < WINDOW_SIZE ? (size_t)left : WINDOW_SIZE;
        window->begin = at;
        rc = source->read(source->context, at, window->bytes, window->length);
        if (rc != 0) {
            window->length = 0;
            return rc;
        }
    }
    *bytes_out = window->bytes + (at - window->begin);
    return 0;
}

int window_sum(struct window *window, uint64_t at, uint64_t length,
               uint32_t *crc_inout)
{
    const unsigned char *bytes;
    uint32_t crc = *crc_inout;
    int rc = 0;

    while (rc == 0 && length > 0) {
        uint64_t end = window->begin + window->length;
        uint64_t ready =
            at >= window->begin && at < end ? end - at : WINDOW_SIZE;
        size_t piece = (size_t)(length < ready ? length : ready);

        rc = window_look(window, at, piece, &bytes);
        if (rc == 0)
            crc = crc32c(crc, bytes, piece);
        at += piece;
        length -= piece;
    }
    if (rc == 0)
        *crc_inout = crc;
    return rc;
}
