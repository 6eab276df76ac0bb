/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A run writes its marker before it looks at the repository, and checks that
 * the marker is still there when it has written its head. prune.c relies on
 * both.
 */
#include "repository/backup/manifest.h"

#include <errno.h>

#include "base/clock.h"
#include "base/hash.h"
#include "console/tool.h"
#include "transfer/fs/batch.h"

#define PART_BYTES (2u << 20)
#define FLUSH_MIN_NS NS_PER_SEC
#define FLUSH_MAX_NS (300 * NS_PER_SEC)
#define FLUSH_SHARE 16 /* a kill loses so much of the time spent, or less */
#define CLAIMED (1ull << 63)

static uint64_t hash_of(const char *path)
{
    return hash_name(0, path, strlen(path)) | 1;
}

static bool is_packed(const struct entry *entry)
{
    return entry->object != 0 && entry->stat.size <= BATCH_FILE_MAX;
}

static int learn(void *ctx, const struct entry *entry, uint64_t position)
{
    struct backup_manifest *manifest = ctx;
    int rc;

    if (entry->flags & ENTRY_MISSING)
        return 0;
    rc = hashmap_put(&manifest->by_ino, entry->stat.ino, position);
    if (rc == 0 && entry->stat.type == CAPSTAN_FILE)
        rc = hashmap_put(&manifest->by_path, hash_of(entry->path), position);
    if (rc == 0 && entry->stat.type == CAPSTAN_DIRECTORY &&
        manifest->is_own_series)
        rc = hashmap_put(&manifest->directories, entry->stat.ino, position);
    if (rc == 0 && is_packed(entry))
        rc = hashmap_put(&manifest->used, entry->object,
                         hashmap_get(&manifest->used, entry->object) +
                             entry->stat.size);
    return rc;
}

/* Index an earlier run's entries. A damaged or removed run is only a warning:
 * its files are copied again. */
static int load_run(struct backup_manifest *manifest, struct backup_run *run)
{
    struct backup *backup = manifest->backup;
    int rc;

    manifest->is_own_series = run_is_same_series(run->name, backup->run);
    rc = run_read(backup->repo, run, &manifest->spool, learn, manifest);
    if (rc != -EBADMSG && rc != -ENOENT && rc != -ESTALE && rc != -ENOMEDIUM)
        return backup_check(backup, backup->repo, rc);
    tool_say("%s; its files are copied again", backup->repo->error);
    return 0;
}

/* The last finished run of the series, or else of the cluster; or NULL. */
static struct backup_run *find_base(const struct runs *runs, const char *name)
{
    struct backup_run *base = NULL;

    for (size_t i = runs->count; i-- > 0;) {
        struct backup_run *run = &runs->list[i];

        if (run->is_finished && run_is_same_series(run->name, name))
            return run;
        if (run->is_finished && base == NULL &&
            run_is_same_cluster(run->name, name))
            base = run;
    }
    return base;
}

/* Load find_base()'s run, and the later unfinished runs of this series. */
static int load(struct backup_manifest *manifest)
{
    struct backup *backup = manifest->backup;
    struct runs runs = {.count = 0};
    int rc = runs_list(backup, false, &runs);
    struct backup_run *base = find_base(&runs, backup->run);

    if (rc == 0)
        rc = runs_number(backup, &runs);
    if (rc == 0)
        rc = objects_list(backup, false, &manifest->objects);
    if (rc == 0 && base != NULL)
        rc = load_run(manifest, base);
    for (size_t i = 0; rc == 0 && i < runs.count; i++) {
        struct backup_run *run = &runs.list[i];

        if (run_is_same_series(run->name, backup->run) &&
            (base == NULL || !run_is_same_series(base->name, run->name) ||
             run > base))
            rc = load_run(manifest, run);
    }
    runs_fini(&runs);
    manifest->own_position = SPOOL_POSITION(manifest->spool.size, 0);
    return rc;
}

int manifest_begin(struct backup_manifest *manifest)
{
    struct backup *backup = manifest->backup;
    char process[PATH_MAX], marker[PATH_MAX];
    int rc = spool_open(&manifest->spool);

    pthread_mutex_init(&manifest->lock, NULL);
    manifest->begun_ns = manifest->flushed_ns = tool_now_ns();
    manifest->part = malloc(PART_BYTES + ENTRY_LINE_MAX + RUN_SPARE);
    if (backup_check_local(backup, manifest->part == NULL ? -ENOMEM : rc) !=
            0 ||
        (manifest->repo = repository_open(backup)) == NULL)
        return -ECANCELED;
    fs_temporary_beside("", false, process);
    tool_path(marker, RUN_MARKER "%s", process);
    run_key(backup->run, marker, 0, manifest->marker);
    rc = repository_put(backup->repo, manifest->marker, "\n", 1);
    return rc == 0 ? load(manifest) : backup_check(backup, backup->repo, rc);
}

static struct entry *fetch(struct backup_manifest *manifest, uint64_t position)
{
    struct entry *entry =
        position != 0 ? spool_entry(&manifest->spool, position) : NULL;

    if (position != 0 && entry == NULL)
        backup_check_local(manifest->backup, -EIO);
    return entry;
}

static uint64_t look_up(struct backup_manifest *manifest,
                        const struct hashmap *table, uint64_t key)
{
    uint64_t position;

    pthread_mutex_lock(&manifest->lock);
    position = hashmap_get(table, key) & ~CLAIMED;
    pthread_mutex_unlock(&manifest->lock);
    return position;
}

/* Get an inode's last entry; clear `object` if missing or a pack over half
 * unused, whose files are copied again so that pruning can remove it. */
struct entry *manifest_by_ino(struct backup_manifest *manifest, uint64_t ino)
{
    uint64_t position = look_up(manifest, &manifest->by_ino, ino);
    struct entry *entry = fetch(manifest, position);

    if (entry != NULL && position < manifest->own_position &&
        (!objects_have(&manifest->objects, entry) ||
         (is_packed(entry) &&
          2 * hashmap_get(&manifest->used, entry->object) + 1 <
              hashmap_get(&manifest->objects, entry->object))))
        entry->object = 0;
    return entry;
}

struct entry *manifest_by_path(struct backup_manifest *manifest,
                               const char *path)
{
    struct entry *entry =
        fetch(manifest, look_up(manifest, &manifest->by_path, hash_of(path)));

    if (entry != NULL && strcmp(entry->path, path) == 0 &&
        objects_have(&manifest->objects, entry))
        return entry;
    free(entry);
    return NULL;
}

bool manifest_claim(struct backup_manifest *manifest, const char *path,
                    bool is_claimed)
{
    uint64_t hash = hash_of(path), old;
    int rc;

    pthread_mutex_lock(&manifest->lock);
    old = hashmap_get(&manifest->by_path, hash);
    rc = hashmap_put(&manifest->by_path, hash,
                     is_claimed ? old | CLAIMED : old & ~CLAIMED);
    pthread_mutex_unlock(&manifest->lock);
    backup_check_local(manifest->backup, rc);
    return (old & CLAIMED) != 0;
}

static void flush(struct backup_manifest *manifest)
{
    struct backup *backup = manifest->backup;

    if (!backup_is_stopped(backup))
        backup_check(backup, manifest->repo,
                     run_put_part(manifest->repo, backup->run,
                                  ++manifest->head.parts, manifest->part,
                                  manifest->length));
    manifest->length = 0;
    manifest->has_news = false;
    manifest->flushed_ns = tool_now_ns();
}

static void flush_if_due(struct backup_manifest *manifest)
{
    uint64_t now_ns = tool_now_ns(), age_ns = now_ns - manifest->flushed_ns;

    if (manifest->length >= PART_BYTES || age_ns > FLUSH_MAX_NS ||
        (manifest->has_news && age_ns > FLUSH_MIN_NS &&
         age_ns > (now_ns - manifest->begun_ns) / FLUSH_SHARE))
        flush(manifest);
}

void manifest_tick(struct backup_manifest *manifest)
{
    pthread_mutex_lock(&manifest->lock);
    flush_if_due(manifest);
    pthread_mutex_unlock(&manifest->lock);
}

void manifest_record(struct backup_manifest *manifest,
                     const struct entry *entry, bool is_copied)
{
    size_t length;
    char *line;
    int rc = 0;

    pthread_mutex_lock(&manifest->lock);
    line = manifest->part + manifest->length;
    length = entry_encode(entry, line);
    if (is_copied && entry->stat.nlink > 1) { /* for its other names */
        uint64_t position = SPOOL_POSITION(manifest->spool.size, length);

        if ((rc = spool_append(&manifest->spool, line, length)) == 0)
            rc = hashmap_put(&manifest->by_ino, entry->stat.ino, position);
    }
    backup_check_local(manifest->backup, rc);
    manifest->length += length;
    manifest->has_news |= is_copied;
    manifest->head.files += entry->stat.type != CAPSTAN_DIRECTORY;
    manifest->head.bytes += entry->object != 0 ? entry->stat.size : 0;
    flush_if_due(manifest);
    pthread_mutex_unlock(&manifest->lock);
}

static int check_marker(struct backup_manifest *manifest)
{
    struct fs *repo = manifest->repo;
    int rc = repo->ops->stat(repo, &(struct fs_entry){.key = manifest->marker});

    if (rc == -ENOENT)
        fs_fail(repo, rc, "",
                "another command has pruned this run, which was "
                "silent for an hour; repeat the backup");
    return rc;
}

static void publish(struct backup_manifest *manifest)
{
    struct backup *backup = manifest->backup;
    struct fs *repo = manifest->repo;
    char key[REPOSITORY_KEY_MAX];
    int rc = check_marker(manifest);

    manifest->head.changing = backup->counts[BACKUP_CHANGING];
    manifest->head.failed = backup->counts[BACKUP_FAILED];
    if (rc == 0)
        rc = run_put_head(repo, backup->run, &manifest->head);
    if (backup_check(backup, repo, rc) != 0)
        return;
    rc = check_marker(manifest);
    backup_check(backup, repo, rc);
    run_key(backup->run, RUN_HEAD, 0, key);
    if (rc == -ENOENT)
        fs_remove(repo, key, FS_FILE);
}

void manifest_end(struct backup_manifest *manifest)
{
    flush(manifest);
    if (!backup_is_stopped(manifest->backup))
        publish(manifest);
    fs_close(manifest->repo);
    spool_close(&manifest->spool);
    hashmap_fini(&manifest->directories);
    hashmap_fini(&manifest->by_ino);
    hashmap_fini(&manifest->by_path);
    hashmap_fini(&manifest->objects);
    hashmap_fini(&manifest->used);
    free(manifest->part);
}
