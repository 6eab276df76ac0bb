/* SPDX-License-Identifier: BSD-3-Clause */
#include "transfer/trees/hard_links.h"

#include <errno.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "transfer/fs/fs.h"

static void free_file(void *file)
{
    free(((struct linked_file *)file)->copy);
    free(file);
}

void hard_links_fini(struct hard_links *links)
{
    hard_links_clear(links);
    free(links->waiting);
    tdestroy(links->files, free_file);
}

static int by_identity(const void *a_p, const void *b_p)
{
    const struct linked_file *a = a_p, *b = b_p;

    if (a->ino != b->ino)
        return a->ino < b->ino ? -1 : 1;
    return (a->device > b->device) - (a->device < b->device);
}

struct linked_file *hard_links_find(struct hard_links *links,
                                    const struct capstan_stat *st)
{
    struct linked_file *file = mem_calloc(1, sizeof(*file)), **found;

    if (file == NULL)
        return NULL;
    *file = (struct linked_file){.ino = st->ino, .device = st->rdev};
    found = tsearch(file, &links->files, by_identity);
    if (found == NULL || *found != file)
        free(file);
    return found != NULL ? *found : NULL;
}

int hard_links_begin(struct linked_file *file, const char *to)
{
    free(file->copy);
    file->is_copied = false;
    return (file->copy = strdup(to)) != NULL ? 0 : -ENOMEM;
}

int hard_links_wait(struct hard_links *links, struct linked_file *file,
                    const struct side_entry *source, const char *to)
{
    struct waiting_name name = {file, strdup(source->path), strdup(to),
                                source->stat};

    if (name.from != NULL && name.to != NULL &&
        mem_reserve(&links->waiting, &links->room, links->count + 1,
                    sizeof(name)) == 0) {
        links->waiting[links->count++] = name;
        return 0;
    }
    free(name.from);
    free(name.to);
    return -ENOMEM;
}

void hard_links_clear(struct hard_links *links)
{
    for (size_t i = 0; i < links->count; i++) {
        free(links->waiting[i].from);
        free(links->waiting[i].to);
    }
    links->count = 0;
}

bool hard_links_is_copy(const struct side *side, const char *path,
                        const struct capstan_stat *source, int64_t slack_ns)
{
    struct capstan_stat st;

    return side_stat(side, path, false, &st) == 0 && st.type == source->type &&
           st.size == source->size &&
           (uint64_t)source->mtime_ns - (uint64_t)st.mtime_ns <=
               (uint64_t)slack_ns;
}

/* The temporary name is always removed: a rename between two names of one file
 * succeeds, and keeps both. */
int hard_links_make(const struct side *side, const struct waiting_name *name)
{
    const char *copy = name->file->copy, *to = name->to;
    char temporary[PATH_MAX];
    struct capstan_stat there;
    int rc = side_link(side, copy, to);

    if (rc != -EEXIST)
        return rc;
    if (side_stat(side, to, name->stat.type == CAPSTAN_FILE, &there) == 0 &&
        there.type == CAPSTAN_DIRECTORY)
        return -EEXIST;
    if ((rc = fs_temporary_beside(to, false, temporary)) != 0 ||
        (rc = side_link(side, copy, temporary)) != 0)
        return rc;
    rc = file_rename(side, temporary, to, false);
    side_unlink(side, temporary);
    return rc;
}
