/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the cluster's files that depend on a victim, a file about to be lost.
 * The cluster lists sizes cheaply, but origins only one by one. So the origins
 * of one size are asked for when the first victim has that size. Hashes stand
 * for their texts: a collision costs a needless fetch.
 *
 * A victim has the size and version that its dependents were imported with, and
 *
 *   - their origin's real path, or
 *   - its inode number, if that lies on a mount of a cluster or is overwritten
 *     in place, or
 *   - it is another file of the cluster and ends in their key, and this host does
 *     not see their repository, which may be a mount elsewhere.
 */
#include "transfer/copy/origins.h"

#include <dirent.h>
#include <errno.h>
#include <glob.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <capstan/error.h>
#include <capstan/tier.h>

#include "base/array.h"
#include "base/crc32c.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/linux.h"
#include "base/mem.h"
#include "base/mountinfo.h"
#include "console/tool.h"
#include "transfer/copy/held.h"

enum origin_place { PLACE_UNASKED, PLACE_NAMED, PLACE_MOUNTED, PLACE_UNSEEN };

struct dependent {
    uint64_t size, name; /* their order; the last name of the origin */
    uint64_t ino;
    uint64_t path;       /* PLACE_UNSEEN: the key alone */
    uint64_t version;    /* 0: any, for it is in an archive */
    uint64_t origin_ino; /* 0: not known */
    uint16_t key_length;
    uint8_t place; /* enum origin_place */
    bool is_pinned;
};

struct origin_pin {
    uint64_t ino;
    bool was_pinned;
};

static uint64_t hash_of(const char *text)
{
    return hash_name(0, text, strlen(text)) | 1;
}

static bool is_gone(int rc)
{
    return rc == -ENOENT || rc == -ESTALE;
}

static int by_size_and_name(const void *a_p, const void *b_p)
{
    const struct dependent *a = a_p, *b = b_p;

    if (a->size != b->size)
        return a->size > b->size ? 1 : -1;
    return (a->name > b->name) - (a->name < b->name);
}

/* The index of the first file that does not sort before this size and name. */
static size_t lower_bound(const struct origin_index *index, uint64_t size,
                          uint64_t name)
{
    const struct dependent key = {.size = size, .name = name};
    size_t low = 0, high = index->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (by_size_and_name(&index->files[middle], &key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static int add_file(void *ctx, const struct capstan_tier_entry *entry)
{
    struct origin_index *index = ctx;

    if (mem_reserve(&index->files, &index->room, index->count + 1,
                    sizeof(*index->files)) != 0)
        return -ENOMEM;
    index->files[index->count++] = (struct dependent){
        .size = entry->size, .ino = entry->ino, .is_pinned = entry->is_pinned};
    return 0;
}

/* True if this host can see a repository. An empty directory does not count,
 * since it may be a mount point. */
static bool is_seen(const char *repository)
{
    DIR *directory = opendir(repository);
    unsigned count = 0;

    if (directory == NULL)
        return false;
    while (count <= 2 && readdir(directory) != NULL)
        count++;
    closedir(directory);
    return count > 2; /* with . and .. */
}

/* Fill in a dependent's hashes of its origin's path, name and version. Links
 * are resolved, since after --copy-links the bytes are where they lead. */
static void locate(struct dependent *file, const struct capstan_origin *origin)
{
    char named[CAPSTAN_REPOSITORY_MAX + CAPSTAN_KEY_MAX], real[PATH_MAX];
    bool is_directory = *origin->repository == '/';
    const char *path = named;
    struct statfs fs;
    struct stat st;

    snprintf(named, sizeof(named), "%s/%s",
             strcmp(origin->repository, "/") == 0 ? "" : origin->repository,
             origin->key);
    if (is_directory && realpath(named, real) != NULL && stat(real, &st) == 0) {
        path = real;
        file->origin_ino = st.st_ino;
        if (statfs(real, &fs) == 0 && fs.f_type == FUSE_SUPER_MAGIC)
            file->place = PLACE_MOUNTED;
    } else if (is_directory && !is_seen(origin->repository)) {
        file->place = PLACE_UNSEEN;
        file->key_length = (uint16_t)strlen(origin->key);
    }
    file->name = hash_of(basename(path));
    file->path = hash_of(file->place == PLACE_UNSEEN ? origin->key : path);
    if (!origin->is_archive) /* repository/tier/origin.h explains the L */
        file->version = hash_of(origin->version +
                                (is_directory && *origin->version == 'L'));
}

static int ask_origins(struct origin_guard *guard, size_t first, size_t behind)
{
    struct dependent *files = guard->index->files;

    for (size_t i = first; i < behind; i++) {
        struct capstan_tier_stat st;
        int rc = tool_interrupted()
                     ? -ECANCELED
                     : capstan_tier_stat(guard->session, files[i].ino, &st);

        files[i].place = PLACE_NAMED;
        if (rc == 0)
            locate(&files[i], &st.origin);
        else if (!is_gone(rc))
            return rc;
    }
    qsort(files + first, behind - first, sizeof(*files), by_size_and_name);
    return 0;
}

/* List the user's files that have an origin, once. The caller holds the
 * lock. */
static void list_files(struct origin_guard *guard)
{
    struct origin_index *index = guard->index;

    if (guard->session == NULL) {
        index->is_listed = true;
        index->rc = -ENOTCONN;
    } else if (!index->is_listed) {
        index->is_listed = true;
        index->rc = capstan_tier_list(guard->session, NULL, add_file, index);
        ARRAY_SORT(index->files, index->count, by_size_and_name);
    }
}

/* Return the index's error; an optional guard warns once and gets 0. The caller
 * holds the lock. */
static int index_error(const struct origin_guard *guard)
{
    struct origin_index *index = guard->index;

    if (index->rc == 0 || !guard->is_optional || tool_interrupted())
        return index->rc;
    if (!index->has_warned)
        tool_error("warning",
                   "the cluster does not tell which of its files were imported "
                   "from these, so none is fetched first: %s",
                   strerror(capstan_errno(index->rc)));
    index->has_warned = true;
    return 0;
}

/* Get the origins of all files of this size, once. The caller holds the
 * lock. */
static int learn_size(struct origin_guard *guard, uint64_t size)
{
    struct origin_index *index = guard->index;
    size_t first;

    list_files(guard);
    first = lower_bound(index, size, 0);
    if (index->rc == 0 && first < index->count &&
        index->files[first].size == size &&
        index->files[first].place == PLACE_UNASKED)
        index->rc = ask_origins(guard, first, lower_bound(index, size + 1, 0));
    return index_error(guard);
}

static bool depends_on(const struct dependent *file,
                       const struct origin_victim *victim)
{
    size_t length = strlen(victim->path);
    char text[PATH_MAX];

    snprintf(text, sizeof(text), "%" PRId64, victim->mtime_ns);
    if (file->version != 0 &&
        file->version != hash_of(victim->etag != NULL ? victim->etag : text))
        return false;
    if (file->place == PLACE_UNSEEN)
        return victim->is_in_cluster && victim->ino != file->ino &&
               length >= file->key_length &&
               hash_of(victim->path + length - file->key_length) == file->path;
    if (victim->etag != NULL)
        return hash_of(victim->path) == file->path;
    if (file->origin_ino == victim->ino &&
        (file->place == PLACE_MOUNTED || victim->is_in_place))
        return true;
    return !victim->is_in_cluster && realpath(victim->path, text) != NULL &&
           hash_of(text) == file->path;
}

/* Add a victim's dependents to guard->pins, without pinning them yet. */
static int find_dependents(struct origin_guard *guard,
                           const struct origin_victim *victim)
{
    uint64_t name = victim->is_in_place ? 0 : hash_of(basename(victim->path));
    struct origin_index *index = guard->index;
    int rc;

    if (index == NULL || victim->size == 0)
        return 0;
    pthread_mutex_lock(&index->lock);
    rc = learn_size(guard, victim->size);
    for (size_t i = lower_bound(index, victim->size, name);
         rc == 0 && i < index->count && index->files[i].size == victim->size &&
         (name == 0 || index->files[i].name == name);
         i++) {
        const struct dependent *file = &index->files[i];

        if (!(guard->is_lenient && file->place == PLACE_UNSEEN) &&
            depends_on(file, victim) &&
            (rc = mem_reserve(&guard->pins, &guard->room, guard->count + 1,
                              sizeof(*guard->pins))) == 0)
            guard->pins[guard->count++] =
                (struct origin_pin){file->ino, file->is_pinned};
    }
    pthread_mutex_unlock(&index->lock);
    return rc;
}

void origin_index_fini(struct origin_index *index)
{
    free(index->files);
    *index = ORIGIN_INDEX_INIT;
}

struct origin_victim origin_victim_of(const char *path, bool is_in_cluster,
                                      const struct capstan_stat *st)
{
    return (struct origin_victim){.path = path,
                                  .is_in_cluster = is_in_cluster,
                                  .ino = st->ino,
                                  .size = st->size,
                                  .mtime_ns = st->mtime_ns};
}

bool origins_may_be_in_cluster(void)
{
    return mountinfo_has_type(MOUNTINFO_CAPSTAN);
}

/* agents/mover/background.c names the logs, and leaves them when the movers end. */
bool origins_had_mover(const char *cluster_file, const char *path)
{
    char root[PATH_MAX], real[PATH_MAX];
    const char *home = getenv("HOME");
    bool had_mover = false;

    if (realpath(cluster_file, root) == NULL || realpath(path, real) == NULL)
        return false;
    *strrchr(root, '/') = '\0';
    for (const char *end = real;
         !had_mover && (end = strchr(end + 1, '/')) != NULL;) {
        uint32_t name = crc32c(0, real, (size_t)(end - real));
        glob_t found;

        had_mover =
            glob(FORMATTED("%s/.capstan/movers/*/mover-%08" PRIx32 ".log",
                           home != NULL ? home : "", name),
                 0, NULL, &found) == 0 ||
            access(FORMATTED("%s/mover-%08" PRIx32 ".log", root, name), F_OK) ==
                0;
        globfree(&found);
    }
    return had_mover;
}

bool origins_may_exist(struct origin_guard *guard)
{
    bool may_exist;

    if (guard->index == NULL)
        return false;
    pthread_mutex_lock(&guard->index->lock);
    list_files(guard);
    may_exist = index_error(guard) != 0 ||
                (guard->index->rc == 0 && guard->index->count > 0);
    pthread_mutex_unlock(&guard->index->lock);
    return may_exist;
}

static int by_ino(const void *a_p, const void *b_p)
{
    const struct dependent *a = a_p, *b = b_p;

    return (a->ino > b->ino) - (a->ino < b->ino);
}

bool origins_may_be_mounted(struct origin_guard *guard)
{
    const struct origin_index *all = guard->index;
    struct origin_index seen = ORIGIN_INDEX_INIT;
    bool is_mounted = all->rc != 0;

    for (size_t i = 0; i < all->count && !is_mounted; i++) {
        struct capstan_tier_stat st;
        struct statfs fs;
        int rc;

        if (ARRAY_FIND(&all->files[i], seen.files, seen.count, by_ino) != NULL)
            continue;
        rc = capstan_tier_stat(guard->session, all->files[i].ino, &st);
        if (is_gone(rc))
            continue;
        is_mounted = rc != 0 ||
                     (statfs(st.origin.repository, &fs) == 0 &&
                      fs.f_type == FUSE_SUPER_MAGIC) ||
                     capstan_tier_list(guard->session, st.origin.repository,
                                       add_file, &seen) != 0;
        ARRAY_SORT(seen.files, seen.count, by_ino);
    }
    origin_index_fini(&seen);
    return is_mounted;
}

void origins_drop(struct origin_guard *guard)
{
    for (size_t i = 0; i < guard->count; i++)
        if (!guard->pins[i].was_pinned)
            capstan_pin(guard->session, guard->pins[i].ino, false);
    free(guard->pins);
    guard->pins = NULL;
    guard->count = guard->room = 0;
}

bool origins_are_absent(struct origin_guard *guard,
                        const struct origin_victim *victim)
{
    struct origin_guard own = {.index = guard->index,
                               .session = guard->session,
                               .is_lenient = guard->is_lenient,
                               .is_optional = guard->is_optional};
    bool are_absent = find_dependents(&own, victim) == 0 && own.count == 0;

    free(own.pins);
    return are_absent;
}

int origins_hold(struct origin_guard *guard, const struct origin_victim *victim)
{
    size_t held = guard->count;
    int rc = find_dependents(guard, victim);

    *guard->cause = '\0';
    if (rc != 0)
        snprintf(guard->cause, sizeof(guard->cause),
                 "kept, for the cluster does not tell whether its files need "
                 "it: %s; start its servers, or if it was not imported, remove "
                 "it first%s",
                 strerror(capstan_errno(rc)),
                 victim->is_in_cluster ? " through a mount" : "");
    while (rc == 0 && held < guard->count) {
        struct origin_pin *pin = &guard->pins[held++];

        if (guard->repo != NULL &&
            held_move_origin(guard, victim, pin->ino) == 0) {
            pin->was_pinned = true; /* so that it is left alone */
            continue;
        }
        rc = pin->was_pinned ? 0 : capstan_pin(guard->session, pin->ino, true);
        if (rc == 0)
            rc = capstan_want(guard->session, pin->ino, CAPSTAN_WANT_WAIT);
        rc = is_gone(rc) ? 0 : rc;
        if (rc != 0)
            snprintf(guard->cause, sizeof(guard->cause),
                     "kept, for it is the only copy of a file in the cluster "
                     "that cannot be fetched: %s",
                     capstan_session_error(guard->session));
    }
    guard->count = held;
    if (rc != 0)
        origins_drop(guard);
    return rc;
}

int origins_hold_old(void *guard, const struct side *side, const char *path,
                     const struct capstan_stat *old, bool is_in_place)
{
    struct origin_victim victim =
        origin_victim_of(path, side->session != NULL, old);

    victim.is_in_place = is_in_place && old->nlink > 1;
    return origins_hold(guard, &victim);
}

int origins_hold_path(struct origin_guard *guard, const struct side *side,
                      const char *path, const struct capstan_stat *known)
{
    struct capstan_stat st;
    int rc;

    if (guard->index == NULL)
        return 0;
    if (known != NULL)
        st = *known;
    else if ((rc = side_stat(side, path, false, &st)) != 0)
        return rc == -ENOENT || rc == -ENOTDIR ? 0 : side_fail(side, path, rc);
    if (st.type != CAPSTAN_FILE ||
        origins_hold_old(guard, side, path, &st, false) == 0)
        return 0;
    return tool_fail(path, "%s", guard->cause);
}
