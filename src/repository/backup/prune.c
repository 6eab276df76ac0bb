/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Removes old runs, and then the objects that no run names. No lock is needed:
 *
 *   1. List the objects. Later ones are left alone.
 *   2. Remove old runs, and the markers of killed ones. If such a run lives
 *      after all, it misses its marker at its end, and fails.
 *   3. List the runs again. If one is under way, stop: it may use any object.
 *      One that begins later can only learn of objects from the runs listed.
 *   4. Remove the objects that none of those names.
 *
 * A lock would have to be deleted, which Object Lock forbids, and would outlive a
 * killed process. Without one, space does not return where some backup always
 * runs.
 */
#include <errno.h>

#include "repository/backup/usage.h"

#define IS_NAMED (1ull << 63) /* in the table of objects */

static int remove_key(struct backup *backup, const char *key)
{
    int rc = fs_remove(backup->repo, key, FS_FILE);

    return backup_is_stopped(backup) ? -ECANCELED
                                     : backup_check(backup, backup->repo, rc);
}

static int remove_file(struct backup *backup, const struct backup_run *run,
                       const char *file, uint64_t number)
{
    char key[REPOSITORY_KEY_MAX];

    run_key(run->name, file, number, key);
    return remove_key(backup, key);
}

/* Delete a run's marker, head and parts, but not its objects. In this order, a
 * kill leaves either a finished run or a killed one. */
static int remove_run(struct backup *backup, const struct backup_run *run)
{
    struct fs *repo = backup->repo;
    char key[REPOSITORY_KEY_MAX];
    int rc =
        *run->marker != '\0' ? remove_file(backup, run, run->marker, 0) : 0;

    if (rc == 0 && run->is_finished)
        rc = remove_file(backup, run, RUN_HEAD, 0);
    for (uint64_t number = run->last_part; rc == 0 && number > 0; number--)
        rc = remove_file(backup, run, NULL, number);
    run_number_key(run->name, run->number, key);
    if (rc == 0 && run->number != 0)
        rc = remove_key(backup, key);
    run_key(run->name, "", 0, key);
    if (rc == 0 && !repo->ops->is_flat) /* foreign files may keep it */
        fs_remove(repo, key, FS_DIRECTORY);
    backup->counts[BACKUP_RUNS_REMOVED] += rc == 0 && run->is_finished;
    return rc;
}

static bool is_under_way(const struct backup_run *run)
{
    return !run->is_finished && *run->marker != '\0';
}

static int need_object(void *objects, const struct entry *entry,
                       uint64_t position)
{
    return objects_have(objects, entry) ? 0 : -ENODATA;
}

/* True if the run is complete, and its parts and objects are there. */
static bool is_sound(struct backup *backup, struct backup_run *run,
                     struct hashmap *objects)
{
    return usage_read(backup->usage, run, need_object, objects) == 0 &&
           run->head.failed == 0;
}

/* Remove the runs of a series that are older than `keep` sound ones. */
static int prune_series(struct backup *backup, struct runs *runs, size_t last,
                        struct hashmap *objects)
{
    uint64_t sound = 0;
    int rc = 0;

    for (size_t i = last + 1; rc == 0 && i-- > 0;) {
        struct backup_run *run = &runs->list[i];

        if (!run->is_finished ||
            !run_is_same_series(run->name, runs->list[last].name))
            continue;
        if (sound < backup->options.keep)
            sound += is_sound(backup, run, objects);
        else if (strcmp(run->name, backup->run) != 0)
            rc = remove_run(backup, run);
    }
    return rc;
}

static int remove_old(struct backup *backup, struct runs *runs,
                      struct hashmap *objects)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < runs->count; i++)
        if (runs->list[i].is_finished && !runs_have_later(runs, i) &&
            (*backup->run == '\0' ||
             run_is_same_series(runs->list[i].name, backup->run)))
            rc = prune_series(backup, runs, i, objects);
    return rc;
}

static int remove_named(struct backup *backup, const struct runs *runs)
{
    const char *name = backup->options.manifest;
    const struct backup_run *found = NULL;
    size_t count = 0;

    for (size_t i = 0; i < runs->count; i++)
        if (strncmp(runs->list[i].name, name, strlen(name)) == 0) {
            found = &runs->list[i];
            count++;
        }
    if (count != 1)
        return backup_stop(backup,
                           "%s: %zu runs begin with '%s'; --list shows "
                           "their names",
                           backup->repo->top, count, name);
    backup->counts[BACKUP_RUNS_REMOVED] += !found->is_finished;
    return remove_run(backup, found);
}

static int remove_markers(struct backup *backup, const struct runs *runs)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < runs->count; i++) {
        const struct backup_run *run = &runs->list[i];

        if (is_under_way(run) && fs_is_abandoned(&(struct fs_entry){
                                     .key = run->marker + strlen(RUN_MARKER),
                                     .mtime_ns = run->written_ns}))
            rc = remove_file(backup, run, run->marker, 0);
    }
    return rc;
}

static int mark_object(void *objects, const struct entry *entry,
                       uint64_t position)
{
    uint64_t value = hashmap_get(objects, entry->object);

    return value != 0 ? hashmap_put(objects, entry->object, value | IS_NAMED)
                      : 0;
}

/* Stop at a run that cannot be read. Only damage is a reason to remove it. */
static int refuse_run(struct backup *backup, const struct backup_run *run,
                      int rc)
{
    const char *top = backup->repo->top;

    if (rc == -ENOMEDIUM)
        return backup_stop(backup,
                           "%s/runs/%s: is in cold storage, so no objects are "
                           "removed: restore the files of such runs for one "
                           "pruning, and limit the bucket's lifecycle rule to "
                           "%s/objects/",
                           top, run->name, top);
    if (rc != -EBADMSG && rc != -ENOENT)
        return backup_check(backup, backup->repo, rc);
    return backup_stop(backup,
                       "%s; no objects are removed while this run is there: "
                       "--prune --manifest %s removes it",
                       backup->repo->error, run->name);
}

/* Mark the objects that any run names. Remove a killed run, unless the next one
 * of its series can still use it. @return 1 if a run is under way. */
static int mark(struct backup *backup, struct runs *runs,
                struct hashmap *objects)
{
    int rc = 0;

    for (size_t i = 0; i < runs->count; i++)
        if (is_under_way(&runs->list[i])) {
            tool_error(runs->list[i].name, "is under way, so no objects are "
                                           "removed until the next pruning");
            return 1;
        }
    for (size_t i = 0; rc == 0 && i < runs->count; i++) {
        struct backup_run *run = &runs->list[i];

        if (!run->is_finished && runs_have_later(runs, i))
            rc = remove_run(backup, run);
        else if ((rc = usage_record(backup->usage, runs, i, mark_object,
                                    objects)) != 0)
            rc = refuse_run(backup, run, rc);
    }
    if (rc == 0)
        usage_save(backup->usage, runs);
    return rc;
}

static void sweep(struct backup *backup, const struct hashmap *objects)
{
    char key[REPOSITORY_KEY_MAX];

    for (size_t i = 0; i < objects->room; i++) {
        const struct hashmap_slot *slot = &objects->slots[i];

        if (slot->key == 0 || (slot->value & IS_NAMED))
            continue;
        object_key(slot->key, key);
        if (remove_key(backup, key) != 0)
            return;
        backup->counts[BACKUP_BYTES_REMOVED] += slot->value - 1;
    }
}

void backup_prune(struct backup *backup)
{
    struct runs before = {.count = 0}, after = {.count = 0};
    struct hashmap objects = {.count = 0};
    struct usage usage = {.repo = backup->repo};
    int rc = objects_list(backup, true, &objects);

    backup->usage = &usage;
    if (rc == 0)
        rc = runs_list(backup, true, &before);
    if (rc == 0)
        rc = backup->options.manifest != NULL
                 ? remove_named(backup, &before)
                 : remove_old(backup, &before, &objects);
    if (rc == 0 && remove_markers(backup, &before) == 0 &&
        runs_list(backup, false, &after) == 0 &&
        mark(backup, &after, &objects) == 0)
        sweep(backup, &objects);
    runs_fini(&before);
    runs_fini(&after);
    hashmap_fini(&objects);
    usage_fini(&usage);
    backup->usage = NULL;
}
