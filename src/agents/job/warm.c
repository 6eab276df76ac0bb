/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan run --keep-cache`: a job that has exported all leaves its stopped cluster, and
 * the next one on the same hosts starts that again.
 *
 *  1. Move all names of the last job into one directory, the attic.
 *  2. Stage each path, as into an empty cluster. That makes absent files.
 *  3. Where the attic has a whole file with the same origin, put it in the new one's place.
 *  4. Remove the attic.
 *
 * So the program sees just what it would see without a cache. Possible failure modes
 * are: the cluster does not start, as when a node has lost its part (run.c purges it, and
 * starts a new one); a step fails for one file (it is fetched again).
 */
#include "agents/job/run.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <capstan/namespace.h>

#include "admin/deploy/hosts.h"
#include "agents/mover/eviction.h"
#include "base/array.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/release.h"
#include "transfer/fs/side.h"
#include "transfer/fs/walk.h"

#define ATTIC "/.capstan-cache"

constexpr uint64_t ROOM_BYTES = 4 << 20; /* for the new names */
constexpr uint64_t NAME_BYTES = 2048;    /* more for each */

static uint64_t hash_word(uint64_t seed, const char *word)
{
    return hash_name(seed, word, strlen(word) + 1);
}

uint64_t run_cache_key(const struct run *run)
{
    struct hosts hosts = {0};
    uint64_t key = release_number();

    for (unsigned i = 0; i < run->nup_words; i++)
        key = hash_word(key, run->up_words[i]);
    if (run->hosts == nullptr && hosts_of_job(&hosts) == 0)
        for (unsigned i = 0; i < hosts.count; i++)
            key = hash_word(key, hosts.list[i].name);
    hosts_destroy(&hosts);
    return key;
}

/* The files that have an origin. */
struct cached {
    struct cached_file {
        uint64_t ino;  /* first, for array_by_number() */
        uint64_t size; /* 0: it had parts, which a stopped server forgets */
    } *whole;
    size_t count, room;
    uint64_t names; /* with the absent ones */
};

static int add_cached(void *ctx, const struct capstan_tier_entry *entry)
{
    struct cached *cached = ctx;

    cached->names++;
    if (entry->is_absent && !entry->has_parts)
        return 0;
    if (mem_reserve(&cached->whole, &cached->room, cached->count + 1,
                    sizeof(*cached->whole)) != 0)
        return -ENOMEM;
    cached->whole[cached->count++] =
        (struct cached_file){entry->ino, entry->is_absent ? 0 : entry->size};
    return 0;
}

/* No mover runs yet that would evict for the new names. */
static void make_room(struct capstan_session *session)
{
    struct cached cached = {};
    uint64_t room;

    if (capstan_tier_list(session, nullptr, add_cached, &cached) == 0 &&
        eviction_free_bytes(session, &room) == 0)
        for (size_t i = 0; i < cached.count; i++)
            if ((cached.whole[i].size == 0 ||
                 room < ROOM_BYTES + cached.names * NAME_BYTES) &&
                capstan_release(session, cached.whole[i].ino,
                                CAPSTAN_RELEASE_FORCE) == 0)
                room += cached.whole[i].size;
    free(cached.whole);
}

static int fill_attic(const struct run *run, int fd)
{
    struct listing top = {};
    struct capstan_session *session;
    char from[PATH_MAX], to[PATH_MAX];
    int rc = run_session_open(run, &session);

    if (rc == 0)
        make_room(session);
    if (rc == 0 &&
        (rc = side_list(&(struct side){session}, "/", false, &top)) == 0)
        rc = capstan_mkdir(session, ATTIC, 0700);
    for (size_t i = 0; rc == 0 && i < top.count; i++) {
        tool_path(from, "/%s", top.entries[i].name);
        tool_path(to, ATTIC "%s", from);
        rc = capstan_rename(session, from, to, 0);
    }
    listing_fini(&top);
    capstan_session_close(&session);
    return run_child_answer(fd, &rc, sizeof(rc));
}

int run_cache_open(const struct run *run)
{
    int rc = -1;

    return run_child_ask(run, fill_attic, &rc, sizeof(rc)) == 0 && rc == 0 ? 0
                                                                           : -1;
}

struct reuse {
    struct capstan_session *session;
    struct cached cached; /* by ascending inode numbers */
};

/* Without checksums on both sides, a source that has kept its size and time must also be
 * untouched since the old file was imported. */
static bool has_same_bytes(const struct capstan_stat *stat,
                           const struct capstan_tier_stat *old,
                           const struct capstan_tier_stat *new)
{
    const struct capstan_origin *a = &old->origin, *b = &new->origin;
    char path[2 * PATH_MAX];
    struct stat source;

    if (old->state != CAPSTAN_SEALED || !old->has_origin || !new->has_origin ||
        old->is_soft != new->is_soft || old->is_pinned ||
        old->size != new->size || a->is_archive != b->is_archive ||
        strcmp(a->repository, b->repository) != 0 ||
        strcmp(a->key, b->key) != 0 || strcmp(a->version, b->version) != 0)
        return false;
    if (b->has_crc || *b->repository != '/')
        return !b->has_crc || (a->has_crc && a->crc == b->crc);
    snprintf(path, sizeof(path), "%s/%s", b->repository, b->key);
    return fstatat(AT_FDCWD, path, &source, 0) == 0 &&
           clock_stamp(&source.st_ctim) < stat->atime_ns &&
           clock_stamp(&source.st_ctim) < old->fetched_ns;
}

/* Programs order their checkpoints by the times of directories, so those stay. */
static void put_in_place(struct capstan_session *session, const char *old,
                         const char *new)
{
    char above[PATH_MAX];
    struct capstan_stat st;

    tool_path(above, "%.*s.", (int)(basename(new) - new), new);
    if (capstan_stat(session, above, &st) == 0 &&
        capstan_rename(session, old, new, 0) == 0)
        capstan_setattr(session, above, 0,
                        &(struct capstan_change){.valid = CAPSTAN_SET_MTIME,
                                                 .mtime_ns = st.mtime_ns});
}

static int reuse_file(void *ctx, const struct walk_entry *entry)
{
    const struct reuse *reuse = ctx;
    const struct capstan_stat *old = entry->stat;
    const char *path = entry->path + strlen(ATTIC);
    struct capstan_tier_stat old_tier, new_tier;
    struct capstan_stat new;

    if (old->type == CAPSTAN_FILE && old->nlink == 1 &&
        ARRAY_FIND(&old->ino, reuse->cached.whole, reuse->cached.count,
                   array_by_number) != nullptr &&
        capstan_lstat(reuse->session, path, &new) == 0 &&
        new.mode == old->mode && new.uid == old->uid && new.gid == old->gid &&
        new.mtime_ns == old->mtime_ns &&
        capstan_tier_stat(reuse->session, old->ino, &old_tier) == 0 &&
        capstan_tier_stat(reuse->session, new.ino, &new_tier) == 0 &&
        has_same_bytes(old, &old_tier, &new_tier))
        put_in_place(reuse->session, entry->path, path);
    return 0;
}

/* A child's work has no argument for it. */
static const struct run_path *due_path;

static int reuse_files(const struct run *run, int fd)
{
    struct reuse reuse = {};
    struct walk walk = {.depth_max = UINT_MAX,
                        .skips_sizes = true,
                        .may_miss = true,
                        .is_sorted = true,
                        .found = reuse_file,
                        .ctx = &reuse};
    char top[PATH_MAX];

    tool_path(top, ATTIC "%s", tool_remote(due_path->inside));
    if (run_session_open(run, &reuse.session) == 0 &&
        capstan_tier_list(reuse.session, due_path->origin, add_cached,
                          &reuse.cached) == 0 &&
        reuse.cached.count > 0) {
        ARRAY_SORT(reuse.cached.whole, reuse.cached.count, array_by_number);
        walk.session = reuse.session;
        walk_tree(&walk, top);
    }
    capstan_session_close(&reuse.session);
    free(reuse.cached.whole);
    return run_child_answer(fd, "", 1);
}

int run_cache_reuse(const struct run *run, const struct run_path *path)
{
    char byte;

    due_path = path;
    return run->is_warm ? run_child_ask(run, reuse_files, &byte, 1) : 0;
}

int run_cache_close(const struct run *run)
{
    return run->is_warm ? run_command(PROCESS_WORDS("capstan", "rm", "-r",
                                                    "--root", run->root, ATTIC))
                        : 0;
}
