/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a program reads a footer, advises, and reads the ranges.
 *
 * Possible failure modes are: it maps the file too. Declined pages stay in the
 * cache, empty, and faults read them one by one. A few such requests in a row
 * end the declining, and drop those pages if they are many.
 */
#include "mount/advice.h"

#include "mount/open.h"

#include <unistd.h>

#define HEADER_MAX (16u << 10) /* as ld.so reads before it maps */
#define FOLIOS_MAX 3u
#define EMPTY_BYTES_MAX (1u << 20)

/* A folio is aligned to its size, a power of two. The file may end in it. */
static bool may_be_folio(const struct file_read *read)
{
    uint64_t page = (uint64_t)getpagesize(), size = page;

    while (size < read->size)
        size *= 2;
    return size == page || read->offset % size == 0;
}

bool advice_declines(struct fuse_fs *fs, const struct file_read *read)
{
    struct open_file *file = read->file;
    struct advice_open *advice = &file->advice;

    if (file->pages.is_cached || file->flags != CAPSTAN_OPEN_READ)
        return false;
    if (!read->is_for_pages && read->offset > 0 && read->size > HEADER_MAX)
        advice->has_read = true;
    if (!read->is_for_pages || !advice->has_read || advice->is_mapped)
        return false;
    if (!may_be_folio(read)) {
        advice->nfolios = 0;
        advice->declined_bytes += read->size;
        return true;
    }
    if (++advice->nfolios >= FOLIOS_MAX &&
        !atomic_exchange(&advice->is_mapped, true) &&
        advice->declined_bytes > EMPTY_BYTES_MAX)
        pages_drop_later(fs, file->ino);
    return false;
}
