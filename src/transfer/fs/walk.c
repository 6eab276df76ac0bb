/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A directory is read to its end before those in it are entered: so at most one
 * is open, and only the names of directories are kept meanwhile.
 */
#include "transfer/fs/walk.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "transfer/fs/side.h"
#include "console/tool.h"

/* A directory that is being walked. */
struct level {
    const struct walk *walk;
    const struct level *above;
    struct walk_entry entry;
    struct listing below; /* the directories in it */
    int rc;
};

static bool is_stopped(const struct walk *walk)
{
    return tool_interrupted() ||
           (walk->is_stopped != NULL && walk->is_stopped(walk->ctx));
}

static int fail(const struct walk *walk, const char *path, int code)
{
    if (walk->failed == NULL)
        return side_fail(&(struct side){walk->session}, path, code);
    walk->failed(walk->ctx, path, code);
    return -1;
}

static bool is_above(const struct level *level, const struct capstan_stat *st)
{
    for (; level != NULL; level = level->above)
        if (level->entry.stat->ino == st->ino &&
            level->entry.stat->rdev == st->rdev)
            return true;
    return false;
}

/* Complete a stat that the listing gave only in part.
 * @return -ENOENT: the entry was removed since. */
static int complete(const struct level *level, const char *path,
                    struct capstan_dirent *found, bool is_link)
{
    const struct walk *walk = level->walk;
    const struct side side = {walk->session};
    bool is_old =
        found->stat.type == CAPSTAN_DIRECTORY && found->stat.is_partial;
    int rc = 0;

    if (is_link || (walk->is_whole_needed && !found->has_size) ||
        (walk->stats_subdirs && is_old)) {
        rc = side_stat(&side, path, is_link, &found->stat);
        found->has_size = true;
    }
    if (is_link && (rc == -ENOENT || rc == -ENOTDIR))
        return -ENOLINK;
    if (rc == 0 && walk->is_following &&
        found->stat.type == CAPSTAN_DIRECTORY && is_above(level, &found->stat))
        return -ELOOP;
    return rc;
}

static int visit_path(struct level *level, const char *path,
                      struct capstan_dirent found)
{
    const struct walk *walk = level->walk;
    bool is_link = walk->is_following && found.stat.type == CAPSTAN_SYMLINK;
    int rc = complete(level, path, &found, is_link);
    const struct walk_entry entry = {.path = path,
                                     .name = found.name,
                                     .depth = level->entry.depth + 1,
                                     .stat = &found.stat,
                                     .is_partial = !found.has_size,
                                     .is_followed =
                                         is_link || level->entry.is_followed};

    if (rc != 0)
        return rc == -ENOENT ? 0 : fail(walk, path, rc);
    if (walk->found(walk->ctx, &entry) != 0 ||
        found.stat.type != CAPSTAN_DIRECTORY)
        return 0;
    if (listing_add(&level->below, &found) != 0)
        return fail(walk, path, -ENOMEM);
    level->below.entries[level->below.count - 1].is_followed =
        entry.is_followed;
    return 0;
}

static int visit(void *ctx, const struct capstan_dirent *found)
{
    struct level *level = ctx;
    char *path = listing_join(level->entry.path, found->name);

    if (path == NULL || visit_path(level, path, *found) != 0)
        level->rc = -1;
    free(path);
    return is_stopped(level->walk);
}

static void visit_sorted(struct level *level, const struct listing *listing)
{
    for (size_t i = 0; i < listing->count && !is_stopped(level->walk); i++) {
        const struct listing_entry *next = &listing->entries[i];

        visit(level, &(struct capstan_dirent){.name = next->name,
                                              .stat = next->stat,
                                              .has_size = next->has_size});
    }
}

static void note_reading(struct level *level, int rc)
{
    if (rc < 0 && !(rc == -ENOENT && level->walk->may_miss))
        level->rc = fail(level->walk, level->entry.path, rc);
}

/* Call enter(), and visit a directory's entries.
 * @return false: enter() has refused it, or the walk has ended. */
static bool read_directory(struct level *level)
{
    const struct walk *walk = level->walk;
    const struct side side = {walk->session};
    bool is_entered, is_read = level->entry.depth < walk->depth_max;
    struct listing listing = {.count = 0};

    if (is_read && walk->is_sorted)
        note_reading(level, side_list(&side, level->entry.path,
                                      !walk->skips_sizes, &listing));
    level->entry.count = listing.count;
    is_entered =
        !is_stopped(walk) &&
        (walk->enter == NULL || walk->enter(walk->ctx, &level->entry) == 0);
    if (is_entered && walk->is_sorted)
        visit_sorted(level, &listing);
    else if (is_entered && is_read)
        note_reading(level, side_each(&side, level->entry.path,
                                      !walk->skips_sizes, visit, level));
    listing_fini(&listing);
    return is_entered;
}

/* Walk a directory and all below it. The side's longest path bounds the depth
 * of the recursion. */
static int enter(const struct walk *walk, const struct level *above,
                 const struct walk_entry *entry)
{
    struct level level = {.walk = walk, .above = above, .entry = *entry};

    if (!read_directory(&level))
        return -1;
    for (size_t i = 0; i < level.below.count && !is_stopped(walk); i++) {
        const struct listing_entry *next = &level.below.entries[i];
        char *joined = listing_join(entry->path, next->name);

        if (joined == NULL ||
            enter(walk, &level,
                  &(struct walk_entry){.path = joined,
                                       .name = next->name,
                                       .depth = entry->depth + 1,
                                       .stat = &next->stat,
                                       .is_partial = !next->has_size,
                                       .is_followed = next->is_followed}) != 0)
            level.rc = -1;
        free(joined);
    }
    listing_fini(&level.below);
    level.entry.is_incomplete = level.rc != 0 || is_stopped(walk);
    if (walk->leave != NULL && walk->leave(walk->ctx, &level.entry) != 0)
        return -1;
    return level.entry.is_incomplete ? -1 : 0;
}

int walk_from(const struct walk *walk, const char *top,
              const struct capstan_stat *stat_buf)
{
    struct walk_entry entry = {.path = top, .stat = stat_buf};
    char *name = listing_basename(top);
    int rc = 0;

    if (name == NULL)
        return -1;
    entry.name = *name != '\0' ? name : "/";
    if (walk->found(walk->ctx, &entry) == 0 &&
        stat_buf->type == CAPSTAN_DIRECTORY)
        rc = enter(walk, NULL, &entry);
    free(name);
    return rc;
}

int walk_tree(const struct walk *walk, const char *top)
{
    struct capstan_stat stat_buf;
    int rc = side_stat(&(struct side){walk->session}, top, false, &stat_buf);

    if (walk->may_miss && (rc == -ENOENT || rc == -ENOTDIR))
        return 0;
    return rc == 0 ? walk_from(walk, top, &stat_buf) : fail(walk, top, rc);
}

bool walk_link_leaves(const char *key, const char *text)
{
    const char *name = text;
    int depth = 0;

    for (const char *c = key; *c != '\0'; c++)
        depth += *c == '/';
    for (size_t len; depth >= 0 && *name != '\0';
         name += len + (name[len] == '/')) {
        len = strcspn(name, "/");
        if (len > 2 || strspn(name, ".") < len)
            depth++;
        else if (len == 2)
            depth--;
    }
    return depth < 0 || *text == '/';
}
