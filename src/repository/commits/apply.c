/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Brings a repository's plain tree to its last commit:
 *
 *   1. New directories get their names, with all that is in them.
 *   2. Files and links get theirs, the oldest first.
 *   3. Removed names leave the tree.
 *   4. Directories get their times, and are made durable.
 *
 * Each step can be repeated after a kill. A file that is not the version that
 * the commit expects is never lost. No symbolic link is followed.
 */
#include "repository/commits/history.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "console/tool.h"
#include "transfer/copy/copy.h"

#define OPEN_DIRECTORIES 16

struct apply {
    struct fs *repo;
    const struct commit *commit, *before;
    bool *is_touched; /* by the indices of the commit's names */
    bool has_kept;
    uint32_t allowed;    /* as readers_mode(); 0: not known yet */
    char link[PATH_MAX]; /* the target of the last link that was looked at */
};

static int check(struct fs *repo, int result, const char *key)
{
    return result == 0 ? 0 : fs_fail(repo, -errno, key, "%m");
}

/* Check that only directories lie above a key. @param mode  not 0: make those
 * that are missing. @return 0, -ENOENT or -ENOTDIR, or another failure. */
static int check_above(struct fs *repo, const char *key, mode_t mode)
{
    char path[PATH_MAX], *slash = path + strlen(repo->top);
    struct stat st;
    int rc = fs_path(repo, key, path);

    while (rc == 0 && (slash = strchr(slash + 1, '/')) != NULL) {
        *slash = '\0';
        if (mode != 0 && mkdir(path, mode) == 0)
            file_sync_name(&(struct side){NULL}, path);
        if ((rc = check(repo, lstat(path, &st), key)) == 0 &&
            !S_ISDIR(st.st_mode))
            rc = fs_fail(repo, -ENOTDIR, key, "%s", strerror(ENOTDIR));
        *slash = '/';
    }
    return rc;
}

int commits_make_directory(struct fs *repo, const char *key, uint32_t allowed)
{
    char path[PATH_MAX];
    struct stat top, st;
    int rc = fs_path(repo, "", path);

    if (rc != 0 || (rc = check(repo, stat(path, &top), "")) != 0 ||
        (rc = fs_path(repo, key, path)) != 0)
        return rc;
    if (mkdir(path, 0700) == 0) {
        chmod(path, (top.st_mode & (07000 | allowed)) | 0700);
        return file_sync_name(&(struct side){NULL}, path);
    }
    if ((rc = check(repo, errno == EEXIST ? lstat(path, &st) : -1, key)) != 0)
        return rc;
    if (!S_ISDIR(st.st_mode))
        return fs_fail(repo, -ENOTDIR, key, "%s", strerror(ENOTDIR));
    if ((st.st_mode & 0777 & ~allowed) != 0)
        chmod(path, st.st_mode & (07000 | allowed));
    return 0;
}

int commits_stat(struct fs *repo, struct fs_entry *entry)
{
    int rc = repo->ops->stat(repo, entry);

    return rc == 0 && !repo->ops->is_flat ? check_above(repo, entry->key, 0)
           : rc == -ELOOP                 ? -ENOTDIR
                                          : rc;
}

/* Look at a name. @return 1, 0 if it is missing, or a failure. */
static int look(struct apply *apply, const char *key, struct fs_entry *found)
{
    struct fs *repo = apply->repo;
    char path[PATH_MAX];
    int rc;

    *found = (struct fs_entry){.key = key};
    rc = commits_stat(repo, found);
    if (rc == 0 && found->type == FS_SYMLINK && fs_path(repo, key, path) == 0 &&
        (rc = side_readlink(&(struct side){NULL}, path, apply->link,
                            sizeof(apply->link))) == 0)
        found->text = apply->link;
    if (rc == -ENOENT || rc == -ENOTDIR)
        return 0;
    return rc == 0 ? 1 : rc;
}

static void touch_parent(struct apply *apply, const char *key)
{
    const struct commit_list *names = &apply->commit->names;
    const struct commit_entry *parent;
    char above[PATH_MAX];

    tool_path(above, "%s", key);
    if (strrchr(above, '/') != NULL)
        *strrchr(above, '/') = '\0';
    if ((parent = commit_find(names, above)) != NULL)
        apply->is_touched[parent - names->entries] = true;
}

static int move(struct fs *repo, const char *from, const char *to)
{
    char from_path[PATH_MAX], to_path[PATH_MAX];

    if (fs_path(repo, from, from_path) != 0 || fs_path(repo, to, to_path) != 0)
        return -ENAMETOOLONG;
    /* Another sync may be finishing the same commit. */
    return rename(from_path, to_path) == 0 || errno == ENOENT
               ? 0
               : check(repo, -1, to);
}

int commits_move(struct fs *repo, const struct fs_entry *from, const char *to,
                 uint32_t mode)
{
    int rc = repo->ops->is_flat ? copy_within_s3(repo, from, to)
                                : check_above(repo, to, mode);

    return rc != 0              ? rc
           : repo->ops->is_flat ? repo->ops->remove(repo, from)
                                : move(repo, from->key, to);
}

/* The mode bits of a directory that only the manifest's readers may enter. */
static uint32_t readers_mode(struct apply *apply)
{
    if (apply->allowed == 0)
        apply->allowed = commits_manifest_mode(apply->repo, apply->commit);
    return apply->allowed | (apply->allowed & 0444) >> 2;
}

/* Save a file for the older commits. It keeps its name where links exist. */
static int keep(struct apply *apply, const struct fs_entry *found, uint64_t id)
{
    char key[PATH_MAX], from[PATH_MAX], to[PATH_MAX];
    struct fs *repo = apply->repo;
    int rc;

    tool_path(key, COMMITS_KEPT, id);
    if (found->type != FS_FILE)
        return 0;
    if (repo->ops->is_flat)
        return copy_within_s3(repo, found, key);
    /* A file may be private only by its directory. Where that shuts a colleague
     * out, the commit before cannot be kept. */
    if (!apply->has_kept &&
        (rc = commits_make_directory(repo, FS_COMMITS "/kept",
                                     readers_mode(apply))) != 0)
        return rc;
    apply->has_kept = true;
    if (fs_path(repo, found->key, from) != 0 || fs_path(repo, key, to) != 0)
        return -ENAMETOOLONG;
    return link(from, to) == 0 || errno == EEXIST || errno == EACCES
               ? 0
               : move(repo, found->key, key);
}

/* Move a name out of the tree for ever, to TOP/NUMBER/KEY. */
static int move_out(struct apply *apply, const struct fs_entry *found,
                    const char *top)
{
    struct fs *repo = apply->repo;
    char key[PATH_MAX];
    int rc;

    tool_path(key, "%s/%" PRIu64, top, apply->commit->number);
    if (!repo->ops->is_flat &&
        commits_stat(repo, &(struct fs_entry){.key = key}) != 0 &&
        ((rc = commits_make_directory(repo, top, 0777)) != 0 ||
         (rc = commits_make_directory(repo, key, readers_mode(apply))) != 0))
        return rc;
    tool_path(key, "%s/%" PRIu64 "/%s", top, apply->commit->number, found->key);
    return commits_move(repo, found, key, 0777);
}

static int set_aside(struct apply *apply, const struct fs_entry *found,
                     const char *why)
{
    tool_say("%s/%s: %s, and is moved to " COMMITS_ASIDE, apply->repo->top,
             found->key, why, apply->commit->number, found->key);
    return move_out(apply, found, COMMITS_ASIDE_TOP);
}

/* Take a removed name's step. @param is_in_the_way  it must go in any case. */
static int retire(struct apply *apply, const struct commit_entry *entry,
                  bool is_in_the_way)
{
    struct fs *repo = apply->repo;
    struct fs_entry found;
    int rc;

    if (commit_is_left(entry) != (apply->before == NULL) && !is_in_the_way)
        return 0;
    if ((rc = look(apply, entry->key, &found)) <= 0 ||
        !commit_matches(entry, &found))
        return rc < 0 ? rc : 0;
    touch_parent(apply, entry->key);
    if (found.type == FS_DIRECTORY) {
        repo->ops->remove(repo, &found); /* it may hold others' files */
        return 0;
    }
    if (entry->step != STEP_DELETE)
        rc = move_out(apply, &found, COMMITS_REMOVED_TOP);
    else if ((rc = keep(apply, &found, entry->id)) == 0)
        rc = repo->ops->remove(repo, &found);
    if ((rc != -EACCES && rc != -EPERM) || is_in_the_way)
        return rc;
    /* A colleague's directory must not stop all commits. */
    tool_say("%s; so %s stays, although the program has removed it",
             repo->error, entry->key);
    return 0;
}

/* Retire the removed names at and below a key, the deepest first. */
static int retire_below(struct apply *apply, const char *key)
{
    const struct commit_list *removed = &apply->commit->removed;
    const struct commit_entry *first = commit_find(removed, key),
                              *entry = first;
    int rc = 0;

    if (first == NULL)
        return 0;
    while (entry + 1 < removed->entries + removed->count &&
           fs_key_is_below(entry[1].key, key))
        entry++;
    for (entry++; rc == 0 && entry != first;)
        rc = retire(apply, --entry, true);
    return rc;
}

/* Prepare for a rename over `found`. */
static int make_way(struct apply *apply, const struct commit_entry *entry,
                    struct fs_entry *found)
{
    const struct commit_entry *old =
        commit_find(&apply->before->names, entry->key);
    int rc;

    if ((rc = retire_below(apply, entry->key)) != 0 ||
        (rc = look(apply, entry->key, found)) <= 0)
        return rc;
    if ((found->type == FS_DIRECTORY) != (entry->type == FS_DIRECTORY))
        return set_aside(apply, found, "is in the way");
    if (old != NULL && commit_matches(old, found)) {
        if ((rc = keep(apply, found, old->id)) != 0 ||
            entry->step == STEP_REPLACE ||
            (rc = look(apply, entry->key, found)) <= 0)
            return rc;
    }
    return entry->step == STEP_OVERWRITE
               ? 0
               : set_aside(apply, found, "was written by somebody else");
}

static int place(struct apply *apply, const struct commit_entry *entry)
{
    struct fs_entry found;
    char staged[PATH_MAX];
    int rc;

    commit_staged_key(apply->commit, entry, staged);
    touch_parent(apply, entry->key);
    if ((rc = look(apply, staged, &found)) <= 0 ||
        (rc = check_above(apply->repo, entry->key, 0)) != 0 ||
        (rc = look(apply, entry->key, &found)) < 0)
        return rc;
    /* Somebody else has made the directory too. Its names follow one by one. */
    if (rc > 0 && found.type == FS_DIRECTORY && entry->type == FS_DIRECTORY)
        return 0;
    if (rc > 0 && (rc = make_way(apply, entry, &found)) != 0)
        return rc;
    return move(apply->repo, staged, entry->key);
}

/* Directories come first, in the order of their keys. */
static int by_turn(const void *a_p, const void *b_p)
{
    const struct commit_entry *a = *(const struct commit_entry *const *)a_p,
                              *b = *(const struct commit_entry *const *)b_p;

    if ((a->type == FS_DIRECTORY) != (b->type == FS_DIRECTORY))
        return a->type == FS_DIRECTORY ? -1 : 1;
    if (a->type != FS_DIRECTORY && a->mtime_ns != b->mtime_ns)
        return a->mtime_ns < b->mtime_ns ? -1 : 1;
    return (a > b) - (a < b);
}

static int place_all(struct apply *apply)
{
    const struct commit_list *names = &apply->commit->names;
    const struct commit_entry **due =
        mem_calloc(names->count + 1, sizeof(const struct commit_entry *));
    char staged[PATH_MAX];
    size_t count = 0;
    int rc = 0;

    if (due == NULL)
        return fs_fail_memory(apply->repo);
    for (size_t i = 0; i < names->count; i++)
        if (commit_is_staged(names->entries[i].step))
            due[count++] = &names->entries[i];
    qsort(due, count, sizeof(const struct commit_entry *), by_turn);
    for (size_t i = 0; rc == 0 && i < count; i++)
        rc = place(apply, due[i]);
    for (size_t i = 0; rc == 0 && i < count && due[i]->type == FS_DIRECTORY;
         i++) {
        commit_staged_key(apply->commit, due[i], staged);
        commits_remove_staged(apply->repo, staged);
    }
    free(due);
    return rc;
}

/* Make a directory's names durable. Only its owner can give it its time. */
static int settle(struct fs *repo, const char *key,
                  const struct commit_entry *entry)
{
    char path[PATH_MAX];
    int rc;

    tool_path(path, "%s/.", key);
    if ((rc = check_above(repo, path, 0)) != 0)
        return rc == -ENOENT || rc == -ENOTDIR ? 0 : rc;
    tool_path(path, "%s/%s/.", repo->top, key);
    if (entry != NULL)
        side_set_mtime(&(struct side){NULL}, path, entry->mtime_ns);
    rc = file_sync_name(&(struct side){NULL}, path);
    return rc == 0 ? 0 : fs_fail(repo, rc, key, "%s", strerror(-rc));
}

static int settle_all(struct apply *apply)
{
    const struct commit_list *names = &apply->commit->names;
    int rc =
        apply->has_kept ? settle(apply->repo, FS_COMMITS "/kept", NULL) : 0;

    for (size_t i = 0; rc == 0 && i < names->count; i++) {
        const struct commit_entry *entry = &names->entries[i];

        if (entry->type == FS_DIRECTORY &&
            (apply->is_touched[i] || entry->step != STEP_NONE))
            rc = settle(apply->repo, entry->key, entry);
    }
    return rc == 0 ? settle(apply->repo, ".", NULL) : rc;
}

int commits_apply(struct commits *commits, const struct commit *before)
{
    const struct commit *commit = &commits->last;
    struct apply apply = {
        .repo = commits->repo,
        .commit = commit,
        .before = before,
        .is_touched = mem_calloc(commit->names.count + 1, sizeof(bool))};
    bool is_flat = commits->repo->ops->is_flat;
    int rc;

    if (apply.is_touched == NULL)
        return fs_fail_memory(apply.repo);
    rc = is_flat || before == NULL ? 0 : place_all(&apply);
    for (size_t i = commit->removed.count; rc == 0 && i-- > 0;) {
        const struct commit_entry *entry = &commit->removed.entries[i];

        /* In a directory, what had the name of a new entry has made way. */
        if (is_flat || commit_find(&commit->names, entry->key) == NULL)
            rc = retire(&apply, entry, false);
    }
    if (rc == 0 && !is_flat)
        rc = settle_all(&apply);
    free(apply.is_touched);
    return rc;
}

bool commits_has_tail(const struct commits *commits,
                      const struct commit_entry *tail, struct fs_entry found)
{
    const struct commit_entry *old =
        commit_find(&commits->last.names, tail->key);
    uint32_t crc = 0;

    if (tail->step != STEP_APPEND || old == NULL || old->id != tail->id ||
        old->size >= tail->size || found.type != FS_FILE ||
        found.size < old->size || found.size > tail->size)
        return false;
    if (!old->has_crc || commit_matches(tail, &found))
        return true;
    found.size = old->size;
    found.is_prefix = true;
    return fs_stream(commits->repo, &found, fs_sum_chunk, &crc) == 0 &&
           crc == old->crc;
}

int commits_roll_back(struct commits *commits, const struct commit_entry *tail)
{
    const struct commit_entry *old =
        commit_find(&commits->last.names, tail->key);
    struct apply apply = {.repo = commits->repo};
    struct fs_entry found;
    char path[PATH_MAX];
    int rc = look(&apply, tail->key, &found);

    if (rc <= 0 || !commits_has_tail(commits, tail, found) ||
        (rc = fs_path(apply.repo, tail->key, path)) != 0)
        return rc < 0 ? rc : 0;
    rc = check(apply.repo, truncate(path, (off_t)old->size), tail->key);
    side_set_mtime(&(struct side){NULL}, path, old->mtime_ns);
    return rc;
}

static int remove_one(const char *path, const struct stat *st, int type,
                      struct FTW *place_in_tree)
{
    remove(path);
    return 0;
}

void commits_remove_staged(struct fs *repo, const char *key)
{
    char path[PATH_MAX];

    if (check_above(repo, key, 0) == 0 && fs_path(repo, key, path) == 0)
        nftw(path, remove_one, OPEN_DIRECTORIES, FTW_DEPTH | FTW_PHYS);
}
