/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * --delete takes the items of the destination that are still due when the
 * source's have claimed theirs. If a guard objects, it takes none; the pass
 * copies all the same, and fails.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "repository/sync/pass.h"

#define NOT_IMPORTED "is in the way, and is no file of this import"

static bool is_directory(const struct item *item)
{
    return item->entry.type == FS_DIRECTORY;
}

void delete_sweep(struct pass *pass)
{
    struct sync *sync = pass->sync;

    for (size_t i = 0; i < pass->there.count; i++) {
        struct item *item = &pass->there.items[i];

        if (item->is_excluded || fs_is_temporary(item->entry.key) ||
            !fs_key_is_valid(item->entry.key))
            item->state = ITEM_DONE;
        if (!sync->options.is_dry && sync->options.shares == 0 &&
            !sync->to->ops->is_flat &&
            (fs_is_abandoned(&item->entry) ||
             fs_is_own_temporary(item->entry.key)) &&
            sync->to->ops->remove(sync->to, &item->entry) == 0)
            item->state = ITEM_REMOVED;
    }
}

/* Decide whether an item may be deleted. @return 1, 0, or -1 (printed). */
static int may_delete(struct sync *sync, const struct item *there)
{
    if (there->state != ITEM_DUE)
        return 0;
    return sync->import == NULL || (is_directory(there) && !there->is_empty)
               ? 1
               : sync->import->may_delete(sync, there);
}

/* True if the patterns keep an item from --delete. --include selects files, so
 * it selects no empty directory. */
static bool is_unselected(const struct pass *pass, size_t index)
{
    const struct patterns *patterns = &pass->sync->options.patterns;
    const struct item *item = &pass->there.items[index];

    if (item->state == ITEM_DUE &&
        patterns_spare(patterns, item->entry.key, is_directory(item)))
        return true;
    return patterns->has_include && is_directory(item) && item->is_empty;
}

/* Mark the items that must stay, such as files that an import did not make, and
 * the directories above them. */
static int spare(struct pass *pass)
{
    for (size_t i = pass->there.count; i-- > 0;) {
        struct item *item = &pass->there.items[i];
        int may = is_unselected(pass, i) ? 0 : may_delete(pass->sync, item);

        if (may < 0 || tool_interrupted())
            return -1;
        if (may > 0 || item->state == ITEM_REMOVED)
            continue;
        item->state = ITEM_DONE;
        if (item->parent < pass->there.count)
            pass->there.items[item->parent].state = ITEM_DONE;
    }
    return 0;
}

/* Pairs of files that identify a target, a root of `capstan up`, and a member
 * of etcd. */
static const char *const cluster_signs[][2] = {{"objects", "names/CURRENT"},
                                               {"cluster.yaml", "lock"},
                                               {"snap", "../member/wal"}};
#define SIGNS (sizeof(cluster_signs) / sizeof(*cluster_signs))

static bool has_sign(const char *path, size_t length, size_t sign)
{
    char name[PASS_PATH_MAX + 32];

    for (size_t i = 0; i < 2; i++) {
        snprintf(name, sizeof(name), "%.*s/%s", (int)length, path,
                 cluster_signs[sign][i]);
        if (access(name, F_OK) != 0)
            return false;
    }
    return true;
}

static bool lies_in_cluster(const char *top)
{
    for (size_t length = 0; length <= strlen(top); length++)
        for (size_t i = 0; i < SIGNS; i++)
            if ((top[length] == '/' || top[length] == '\0') &&
                has_sign(top, length, i))
                return true;
    return false;
}

/* Name the archive or cluster data that a path belongs to; NULL: neither. */
static const char *owner_of(const struct pass *pass, const char *path)
{
    const char *name = basename(path);

    if (fs_key_is_archive(path))
        return "an archive";
    for (size_t i = 0; i < SIGNS && !pass->sync->to->ops->is_flat; i++)
        if (strcmp(name, cluster_signs[i][0]) == 0 &&
            has_sign(path, (size_t)(name - path), i))
            return "the directories of a cluster";
    return NULL;
}

static bool has_files(const struct inventory *source)
{
    for (size_t i = 0; i < source->count; i++)
        if (!is_directory(&source->items[i]) &&
            !fs_is_temporary(source->items[i].entry.key))
            return true;
    return false;
}

/* Find a reason to refuse --delete: the files of an archive or cluster, an
 * empty source, or --max-delete.
 * @param why  FS_ERROR_MAX bytes; "" if there is none.
 * @return false: the reason is not a failure. */
static bool find_objection(struct pass *pass, char *why)
{
    const struct sync_options *options = &pass->sync->options;
    const char *owner = NULL;
    char path[PASS_PATH_MAX];
    uint64_t files = 0, all = 0;

    for (size_t i = 0; i < pass->there.count && owner == NULL; i++) {
        const struct item *item = &pass->there.items[i];

        if (item->state != ITEM_DUE)
            continue;
        all++;
        files += !is_directory(item);
        if (options->is_from_cluster) {
            pass_outside_path(pass, item->entry.key, path);
            owner = owner_of(pass, path);
        } else if (pass->sync->import == NULL) {
            snprintf(path, sizeof(path), "%s/%s", pass->sync->to->top,
                     item->entry.key);
            owner = fs_key_is_archive(path) ? "an archive" : NULL;
        }
    }
    *why = '\0';
    if (owner != NULL) {
        snprintf(why, FS_ERROR_MAX,
                 "%.4000s belongs to %s; --exclude spares it", path, owner);
    } else if (all > 0 && options->is_from_cluster &&
               !pass->sync->to->ops->is_flat &&
               lies_in_cluster(pass->outside)) {
        snprintf(why, FS_ERROR_MAX, "%s lies in the directories of a cluster",
                 options->destination);
    } else if (files > 0 && !has_files(pass->source)) {
        snprintf(why, FS_ERROR_MAX,
                 "%s has no files, as if it were not mounted or not filled yet",
                 options->source);
        return !pass->sync->is_watched;
    } else if (files > options->delete_max) {
        snprintf(why, FS_ERROR_MAX,
                 "%" PRIu64 " files would go, and --max-delete allows %" PRIu64,
                 files, options->delete_max);
    }
    return true;
}

int delete_check(struct pass *pass)
{
    struct sync *sync = pass->sync;
    char why[FS_ERROR_MAX];
    bool is_failure;

    if (!pass->is_deleting)
        return 0;
    if (spare(pass) != 0) {
        pass->is_deleting = false;
        return -1;
    }
    is_failure = find_objection(pass, why);
    pass->is_deleting = *why == '\0';
    if (!pass->is_deleting && !(sync->is_looking && sync->has_objected))
        tool_error("--delete", "nothing is deleted: %s", why);
    sync->has_objected = !pass->is_deleting;
    return pass->is_deleting || !is_failure ? 0 : -1;
}

static int remove_entry(struct worker *worker, const struct item *there)
{
    struct sync *sync = worker->pass->sync;
    const struct transfer none = {.copy.there = &there->entry};

    if (!sync->options.is_dry && copy_remove(&worker->copier, &none.copy) != 0)
        return sync_fail(sync, worker->to);
    sync_count(sync, SYNC_DELETED, &there->entry);
    return 0;
}

/* Remove an item of the destination. A directory of S3 is at most an object
 * whose key ends in a slash. */
static int remove_item(struct worker *worker, void *job)
{
    struct item *item = job;
    struct sync *sync = worker != NULL ? worker->pass->sync : NULL;
    char key[PATH_MAX];

    if (worker == NULL)
        return -1;
    if (is_directory(item) && worker->to->ops->is_flat) {
        tool_path(key, "%s/", item->entry.key);
        if (!sync->options.is_dry &&
            worker->to->ops->remove(worker->to,
                                    &(struct fs_entry){.key = key}) != 0)
            return sync_fail(sync, worker->to);
    } else if (remove_entry(worker, item) != 0) {
        return -1;
    }
    item->state = ITEM_REMOVED;
    return 0;
}

static int refuse(struct pass *pass, const struct item *there, const char *what,
                  const char *remedy)
{
    fs_fail(pass->sync->to, -EINVAL, there->entry.key, "%s; %s", what, remedy);
    return sync_fail(pass->sync, pass->sync->to);
}

/* Remove a range's ITEM_DUE items: files, and then directories. */
static int remove_due(struct pass *pass, struct item *first,
                      struct item *behind, bool has_prefixes)
{
    bool was_failed = pass->is_failed;
    int rc;

    pass->is_failed = false;
    for (struct item *item = first; item < behind; item++)
        if (item->state == ITEM_DUE && !is_directory(item))
            pass_add(pass, remove_item, item);
    pass_wait(pass);
    rc = pass->is_failed ? -1 : 0;
    pass->is_failed |= was_failed;
    while (rc == 0 && behind-- > first)
        if (behind->state == ITEM_DUE &&
            (has_prefixes || !pass->sync->to->ops->is_flat))
            rc = remove_item(&pass->self, behind);
    return rc;
}

int delete_allows(struct pass *pass, struct item *there, const char *what)
{
    int may;

    there->state = ITEM_DUE;
    may = may_delete(pass->sync, there);
    there->state = ITEM_DONE;
    if (may == 0)
        return refuse(pass, there, NOT_IMPORTED, "move or remove it");
    if (may > 0 && !pass->is_deleting)
        return refuse(pass, there, what, "--delete replaces it");
    return may > 0 ? 0 : -1;
}

int delete_obstacle(struct pass *pass, struct item *there)
{
    struct item *behind =
        is_directory(there) ? inventory_behind(&pass->there, there) : there + 1;
    struct sync *sync = pass->sync;

    /* S3 may have the source's kind under the same name. */
    if (behind > there + 1 && strcmp(there[1].entry.key, there->entry.key) == 0)
        there += 2;
    for (struct item *below = behind; below-- > there;) {
        int may = below->state == ITEM_REMOVED ? 1 : may_delete(sync, below);

        if (may == 0)
            return refuse(pass, below,
                          sync->import != NULL
                              ? NOT_IMPORTED
                              : "is in the way, and is excluded or in use",
                          "move or remove it");
        if (may < 0)
            return -1;
    }
    if (!pass->is_deleting)
        return refuse(pass, there, "is a directory on one side only",
                      "--delete replaces it");
    return remove_due(pass, there, behind, true);
}

int delete_rest(struct pass *pass)
{
    struct item *items = pass->there.items;

    return items != NULL
               ? remove_due(pass, items, items + pass->there.count, false)
               : 0;
}
