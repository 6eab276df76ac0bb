/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/names/replaced.h"

#include "base/mem.h"
#include "base/table.h"

#include <stdlib.h>

struct replaced_file {
    uint64_t ino;
    uint64_t until_ns;
    UT_hash_handle hh;
};

void replaced_fini(struct replaced *replaced)
{
    while (replaced_expire(replaced, UINT64_MAX) != 0)
        ;
}

void replaced_add(struct replaced *replaced, uint64_t ino, uint64_t until_ns)
{
    struct replaced_file *file;

    if (replaced_has(replaced, ino))
        return;
    file = mem_calloc(1, sizeof(*file));
    if (file == NULL)
        return;
    file->ino = ino;
    file->until_ns = until_ns;
    HASH_ADD(hh, replaced->files, ino, sizeof(file->ino), file);
    if (file->hh.tbl == NULL) /* no memory for the table */
        free(file);
}

bool replaced_has(const struct replaced *replaced, uint64_t ino)
{
    struct replaced_file *file;

    HASH_FIND(hh, replaced->files, &ino, sizeof(ino), file);
    return file != NULL;
}

bool replaced_remove(struct replaced *replaced, uint64_t ino)
{
    struct replaced_file *file;

    HASH_FIND(hh, replaced->files, &ino, sizeof(ino), file);
    if (file == NULL)
        return false;
    HASH_DELETE(hh, replaced->files, file);
    free(file);
    return true;
}

unsigned replaced_count(const struct replaced *replaced)
{
    return HASH_COUNT(replaced->files);
}

uint64_t replaced_expire(struct replaced *replaced, uint64_t now)
{
    struct replaced_file *oldest = replaced->files;
    uint64_t ino;

    if (oldest == NULL || oldest->until_ns > now)
        return 0;
    ino = oldest->ino;
    HASH_DELETE(hh, replaced->files, oldest);
    free(oldest);
    return ino;
}
