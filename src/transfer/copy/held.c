/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The held file is durable before the origin moves, and the old key goes only after
 * that. So a kill leaves at most a held file too many, which the next sweep removes.
 */
#include "transfer/copy/held.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <capstan/tier.h>

#include "base/clock.h"
#include "base/format.h"
#include "transfer/copy/copy.h"
#include "transfer/fs/directory.h"

constexpr int64_t EXPIRY_NS = 7 * 86400 * NS_PER_SEC;

static int link_file(struct fs *repo, const char *from, const char *to)
{
    char from_path[PATH_MAX], to_path[PATH_MAX];
    int rc;

    if (fs_path(repo, from, from_path) != 0 || fs_path(repo, to, to_path) != 0)
        return -ENAMETOOLONG;
    unlink(to_path);
    rc = link(from_path, to_path) == 0
             ? file_sync_name(&(struct side){nullptr}, to_path)
             : -errno;
    return rc == 0 ? 0 : fs_fail(repo, rc, to, "%s", strerror(-rc));
}

int held_duplicate(struct fs *repo, const struct fs_entry *from, const char *to,
                   struct fs_entry *made_out)
{
    bool is_flat = repo->ops->is_flat;
    int rc = is_flat ? copy_within_s3(repo, from, to)
                     : link_file(repo, from->key, to);

    *made_out = (struct fs_entry){.key = to};
    if (rc != 0 || (rc = repo->ops->stat(repo, made_out)) != 0)
        return rc;
    if (made_out->size == from->size &&
        (is_flat || made_out->mtime_ns == from->mtime_ns))
        return 0;
    repo->ops->remove(repo, made_out);
    return fs_fail_changed(repo, from->key);
}

/* The directory is private, since a file may be so only by the one that it leaves. */
static void make_directory(struct fs *repo, const char *key)
{
    char path[PATH_MAX];

    if (!repo->ops->is_flat && fs_path(repo, key, path) == 0 &&
        mkdir(path, 0700) == 0)
        file_sync_name(&(struct side){nullptr}, path);
}

int held_move_origin(const struct origin_guard *guard,
                     const struct origin_victim *victim, uint64_t ino)
{
    struct fs *repo = guard->repo;
    struct fs_entry from = {.key = victim->path + strlen(repo->top) + 1,
                            .text = victim->etag != nullptr ? victim->etag : "",
                            .type = FS_FILE,
                            .size = victim->size,
                            .mtime_ns = victim->mtime_ns},
                    made;
    struct capstan_tier_stat st;
    char top[PATH_MAX];
    int rc = capstan_tier_stat(guard->session, ino, &st);

    snprintf(top, sizeof(top), HELD_KEY, guard->writer);
    if (rc != 0 || !st.has_origin ||
        strncmp(st.origin.key, top, strlen(top)) == 0)
        return rc;
    if (!st.is_soft || strcmp(st.origin.key, from.key) != 0)
        return -EPERM;
    make_directory(repo, top);
    snprintf(st.origin.key, CAPSTAN_KEY_MAX, HELD_KEY "/%" PRIx64,
             guard->writer, ino);
    if ((rc = held_duplicate(repo, &from, st.origin.key, &made)) != 0)
        return rc;
    if (repo->ops->is_flat)
        snprintf(st.origin.version, CAPSTAN_VERSION_MAX, "%s", made.text);
    rc = capstan_origin_set(guard->session, ino, &st.origin);
    return rc == -ESTALE ? 0 : rc;
}

struct sweep {
    const struct origin_guard *guard;
    const char *top;
    bool is_over;
    size_t staying;
};

/* Where the cluster does not tell, the file stays. */
static bool is_needed(const struct sweep *sweep, const char *key, uint64_t ino)
{
    struct capstan_session *session = sweep->guard->session;
    struct capstan_tier_stat tier;
    struct capstan_stat st;
    int rc = capstan_tier_stat(session, ino, &tier);

    if (rc != 0)
        return rc != -ESTALE && rc != -ENOENT;
    return tier.has_origin && strcmp(tier.origin.key, key) == 0 &&
           !(sweep->is_over && capstan_inode_stat(session, ino, &st) == 0 &&
             st.nlink == 0);
}

static int sweep_file(void *ctx, const struct fs_entry *entry)
{
    struct sweep *sweep = ctx;
    struct fs *repo = sweep->guard->repo;
    char key[2 * PATH_MAX];

    snprintf(key, sizeof(key), "%s/%s", sweep->top, entry->key);
    if (is_needed(sweep, key, strtoull(entry->key, nullptr, 16)) ||
        fs_remove(repo, key, FS_FILE) != 0)
        sweep->staying++;
    return 0;
}

size_t held_sweep(const struct origin_guard *guard, bool is_over)
{
    char top[PATH_MAX];
    struct sweep sweep = {guard, top, is_over, 0};
    struct fs *repo = guard->repo, *held;
    int rc;

    snprintf(top, sizeof(top), HELD_KEY, guard->writer);
    held = directory_open_below(repo, top);
    rc = held != nullptr ? held->ops->list(held, sweep_file, &sweep) : -ENOMEM;
    if (sweep.staying > 0 && !repo->ops->is_flat)
        utimensat(AT_FDCWD, held->top, nullptr, 0);
    fs_close(held);
    if (rc == 0 && sweep.staying == 0 && !repo->ops->is_flat)
        fs_remove(repo, top, FS_DIRECTORY);
    return sweep.staying + (rc != 0 && rc != -ENOENT);
}

static int expire(void *records_p, const struct fs_entry *entry)
{
    struct fs *records = records_p;
    bool is_flat = records->ops->is_flat;
    const char *slash = strchr(entry->key, '/');

    if (strncmp(entry->key, HELD_PREFIX, strlen(HELD_PREFIX)) != 0 ||
        ((is_flat || slash == nullptr) &&
         entry->mtime_ns > (int64_t)clock_wall(clock_real()) - EXPIRY_NS))
        return is_flat ? 0 : FS_SKIP;
    if (slash != nullptr && entry->type == FS_FILE)
        fs_remove(records, entry->key, FS_FILE);
    if (!is_flat)
        fs_remove(records,
                  FORMATTED("%.*s", (int)strcspn(entry->key, "/"), entry->key),
                  FS_DIRECTORY);
    return 0;
}

void held_expire(struct fs *repo)
{
    struct fs *records = directory_open_below(repo, FS_COMMITS);

    if (records == nullptr)
        return;
    records->pass_over = fs_pass_over; /* other users' */
    records->ops->list(records, expire, records);
    fs_close(records);
}
