/* SPDX-License-Identifier: BSD-3-Clause */
#include "tools/commands/find_paths.h"

#include "base/array.h"
#include "base/clock.h"
#include "transfer/fs/walk.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

static_assert(offsetof(struct found_path, ino) == 0, "for array_by_number()");

struct search {
    struct found_path *files;
    size_t count;
    size_t nleft; /* different numbers without a path */
    uint64_t began_ns, most_ns;
};

/* Equal numbers always lead to the same element. */
static struct found_path *find(const struct found_path *files, size_t count,
                               uint64_t ino)
{
    return count == 0
               ? nullptr
               : (struct found_path *)bsearch(&ino, files, count,
                                              sizeof(*files), array_by_number);
}

static int take_entry(void *ctx, const struct walk_entry *entry)
{
    struct search *search = ctx;
    struct found_path *file =
        find(search->files, search->count, entry->stat->ino);

    if (file != nullptr && file->path == nullptr) {
        file->path = strdup(entry->path);
        search->nleft -= file->path != nullptr;
    }
    return 0;
}

static void pass_over(void *ctx, const char *path, int code)
{
}

static bool is_over(void *ctx)
{
    const struct search *search = ctx;

    return search->nleft == 0 ||
           clock_now(clock_real()) - search->began_ns > search->most_ns;
}

void find_paths(struct capstan_session *session, struct found_path *files,
                size_t count, uint64_t most_ns)
{
    struct search search = {files, count, 0, clock_now(clock_real()), most_ns};
    const struct walk walk = {.session = session,
                              .depth_max = UINT_MAX,
                              .skips_sizes = true,
                              .may_miss = true,
                              .found = take_entry,
                              .failed = pass_over,
                              .is_stopped = is_over,
                              .ctx = &search};

    ARRAY_SORT(files, count, array_by_number);
    for (size_t i = 0; i < count; i++)
        search.nleft += i == 0 || files[i].ino != files[i - 1].ino;
    if (count > 0)
        walk_tree(&walk, "/");
}

const char *found_path_of(const struct found_path *files, size_t count,
                          uint64_t ino)
{
    const struct found_path *file = find(files, count, ino);

    return file != nullptr ? file->path : nullptr;
}

void found_paths_free(struct found_path *files, size_t count)
{
    for (size_t i = 0; i < count; i++)
        free(files[i].path);
    free(files);
}
