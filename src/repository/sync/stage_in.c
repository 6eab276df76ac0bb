/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Turns the listing of a repository into that of its last commit, with what people
 * have added, edited or removed since. An ordinary pass then copies that, and
 * checks each file of the commit by its checksum.
 *
 * A file with a new time was edited, and a missing one was removed on purpose. One
 * with other bytes under its old time is damaged. Then an empty destination gets an
 * earlier commit. Any other may have the only good copy.
 */
#include "repository/sync/stage_in.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include <capstan/inode.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/own_xattrs.h"
#include "repository/commits/history.h"
#include "repository/sync/pass.h"

#define XATTR_BASE OWN_XATTR "base.%016" PRIx64
#define LIST_TRIES 5 /* while an export makes commits */

struct staging {
    struct commits commits;
    struct commit older; /* the commit that is used, unless it is the last */
    struct inventory hidden; /* owns the keys of kept and staged files */
    bool may_fall_back, is_said;
};

struct view {
    struct sync *sync;
    const struct commits *commits;
    const struct commit *commit;
    const struct inventory *listed;
    struct inventory tree;
    const char *damaged, *changed; /* keys */
    uint64_t edited, missing;
    int rc;
};

static bool is_older(const struct view *view)
{
    return view->commit->number != view->commits->newest;
}

static const struct commit_entry *find_intended(const struct view *view,
                                                const char *key)
{
    const struct commit_entry *found = NULL;

    for (size_t i = 0; found == NULL && i < view->commits->intent_count; i++)
        found = commit_find(&view->commits->intents[i].names, key);
    return found;
}

/* True if an export after the commit may have written or removed this key. */
static bool is_overtaken(const struct view *view, const char *key,
                         const struct commit_entry *entry)
{
    const struct commit *last = &view->commits->last;
    const struct commit_entry *later = commit_find(&last->names, key);

    if (find_intended(view, key) != NULL)
        return true;
    if (!is_older(view) || last->number != view->commits->newest)
        return is_older(view);
    if (entry == NULL)
        return later != NULL || commit_find(&last->removed, key) != NULL;
    return later == NULL || later->id != entry->id;
}

/* @param is_optional  a directory that is left out if nothing is in it. */
static struct item *show(struct view *view, const struct fs_entry *entry,
                         bool is_optional)
{
    struct item *item = inventory_add(&view->tree, entry);

    if (item == NULL)
        view->rc = tool_fail_memory("sync");
    else
        item->is_needed = !is_optional;
    return item;
}

static void show_file(struct view *view, const struct commit_entry *entry,
                      struct fs_entry stored)
{
    struct inventory *hidden = &view->sync->staging->hidden;
    const struct commit_entry *intended = find_intended(view, entry->key);
    const char *key = stored.key;
    struct item *item;

    if (stored.type != FS_FILE || stored.size < entry->size) {
        view->damaged = entry->key;
        return;
    }
    stored.key = entry->key;
    /* The next export cuts a dead one's tail off, even an empty one, and sets the time. */
    stored.is_prefix = stored.size > entry->size ||
                       (intended != NULL && intended->step == STEP_APPEND);
    stored.size = entry->size;
    if (view->sync->from->ops->is_flat)
        stored.mode = entry->mode;
    if (view->sync->from->ops->is_flat || stored.is_prefix)
        stored.mtime_ns = entry->mtime_ns;
    if ((item = show(view, &stored, false)) == NULL)
        return;
    item->committed = entry;
    if (strcmp(key, stored.key) == 0)
        return;
    stored.key = key;
    if (inventory_add(hidden, &stored) != NULL)
        item->stored = hidden->items[hidden->count - 1].entry.key;
    else
        view->rc = tool_fail_memory("sync");
}

/* Find a file among the records. @return 1, 0 or a code. */
static int find_moved(const struct view *view, const struct commit_entry *entry,
                      char *key, struct fs_entry *found_out)
{
    int rc;

    if (!commits_has_kept(view->commits, entry->id))
        return commits_find_removed(view->commits, view->commit->number, entry,
                                    key, found_out);
    tool_path(key, COMMITS_KEPT, entry->id);
    *found_out = (struct fs_entry){.key = key};
    return (rc = commits_stat(view->sync->from, found_out)) == 0 ? 1 : rc;
}

/* True if exports may have appended to the file since the commit. */
static bool may_have_tail(const struct view *view,
                          const struct commit_entry *entry,
                          const struct item *item)
{
    const struct commits *commits = view->commits;
    const struct commit_entry *tail = find_intended(view, entry->key),
                              *later =
                                  commit_find(&commits->last.names, entry->key);

    return !commits->repo->ops->is_flat &&
           ((tail != NULL && commits_has_tail(commits, tail, item->entry)) ||
            commits->last.number != commits->newest ||
            (later != NULL && later->id == entry->id
                 ? later->size > entry->size
                 : is_older(view) && commits_is_unfinished(commits)));
}

static void resolve_file(struct view *view, const struct commit_entry *entry,
                         const struct item *item)
{
    struct fs *repo = view->sync->from;
    struct fs_entry moved;
    char key[PATH_MAX];
    int rc = is_overtaken(view, entry->key, entry)
                 ? find_moved(view, entry, key, &moved)
                 : 0;

    if (rc < 0) {
        view->rc = sync_fail(view->sync, repo);
    } else if (rc > 0) {
        show_file(view, entry, moved);
    } else if (item == NULL) {
        view->missing++;
        view->changed = entry->key;
    } else if (commit_matches(entry, &item->entry) ||
               (item->entry.type == FS_FILE &&
                item->entry.size >= entry->size &&
                may_have_tail(view, entry, item))) {
        show_file(view, entry, item->entry);
    } else if (item->entry.type == FS_FILE && !repo->ops->is_flat &&
               fs_time_fits(entry->mtime_ns, item->entry.mtime_ns)) {
        view->damaged = entry->key;
    } else {
        view->edited++;
        view->changed = entry->key;
        show(view, &item->entry, false);
    }
}

/* A reader that may not write cannot finish the renames of a killed export.
 * @param key  PATH_MAX bytes, which the result borrows. */
static bool is_still_staged(const struct view *view,
                            const struct commit_entry *entry, char *key,
                            struct fs_entry *staged_out)
{
    struct fs *repo = view->sync->from;

    if (repo->ops->is_flat || !commit_is_staged(entry->step) ||
        !commits_is_unfinished(view->commits))
        return false;
    commit_staged_key(view->commit, entry, key);
    *staged_out = (struct fs_entry){.key = key};
    return repo->ops->stat(repo, staged_out) == 0;
}

static void resolve(struct view *view, const struct commit_entry *entry)
{
    const struct commit_list *names = &view->commit->names;
    bool is_directory = entry->type == FS_DIRECTORY;
    bool is_flat = view->sync->from->ops->is_flat;
    const struct item *item =
        is_flat ? inventory_find_kind(view->listed, entry->key, is_directory)
                : inventory_find(view->listed, entry->key);
    struct fs_entry made = {.key = entry->key,
                            .text = entry->text,
                            .type = entry->type,
                            .mode = entry->mode,
                            .acls = "",
                            .uid = geteuid(),
                            .gid = getegid()};
    struct fs_entry staged;
    char key[PATH_MAX];

    if (patterns_exclude(&view->sync->options.patterns, entry->key,
                         is_directory))
        return;
    if (is_still_staged(view, entry, key, &staged)) {
        made.mtime_ns = entry->mtime_ns;
        if (entry->type == FS_FILE)
            show_file(view, entry, staged);
        else
            show(view, &made, false);
        return;
    }
    if (entry->type == FS_FILE) {
        resolve_file(view, entry, item);
        return;
    }
    made.acls = is_flat ? NULL : made.acls;
    if (item != NULL && !is_flat &&
        ((is_directory && item->entry.type == FS_DIRECTORY) ||
         !is_overtaken(view, entry->key, entry)))
        made = item->entry;
    else if (!is_flat && !is_overtaken(view, entry->key, entry))
        return;
    if (made.type == entry->type && (is_directory || made.ino == 0))
        made.mtime_ns = entry->mtime_ns;
    /* In S3, people remove a directory by removing its files. */
    show(view, &made,
         is_directory && item == NULL &&
             entry + 1 < names->entries + names->count &&
             fs_key_is_below(entry[1].key, entry->key));
}

/* Show a name that the commit lacks, unless an export has written it. */
static void add_unlisted(struct view *view, const struct item *item)
{
    const struct commit_entry *removed =
        commit_find(&view->commit->removed, item->entry.key);
    bool is_directory = item->entry.type == FS_DIRECTORY;
    bool is_ours =
        (removed != NULL && commit_matches(removed, &item->entry) &&
         (commit_is_left(removed) || commits_is_unfinished(view->commits))) ||
        fs_is_temporary(item->entry.key) ||
        is_overtaken(view, item->entry.key, NULL);

    /* In S3, an empty object can stand for the directory of its name. */
    if (!is_directory && item->entry.size == 0 &&
        inventory_find_kind(view->listed, item->entry.key, true) != NULL)
        return;
    if (commit_find(&view->commit->names, item->entry.key) == NULL &&
        (!is_ours || is_directory))
        show(view, &item->entry,
             is_directory &&
                 (is_ours ||
                  (view->sync->from->ops->is_flat &&
                   inventory_behind(view->listed, (struct item *)item) >
                       item + 1)));
}

/* Drop optional directories that are empty, and names without a directory. */
static void prune(struct inventory *tree)
{
    inventory_sort(tree);
    for (size_t i = 0; i < tree->count; i++) {
        struct item *item = &tree->items[i];

        item->is_excluded =
            fs_key_is_valid(item->entry.key) &&
            (inventory_directory_of(tree, item->entry.key) == SIZE_MAX ||
             (item->parent < tree->count &&
              tree->items[item->parent].is_excluded));
    }
    for (size_t i = tree->count; i-- > 0;) {
        struct item *item = &tree->items[i];

        item->is_excluded |= !item->is_needed;
        if (!item->is_excluded && item->parent < tree->count)
            tree->items[item->parent].is_needed = true;
    }
    inventory_drop_excluded(tree);
}

static struct view make_view(struct sync *sync, const struct commit *commit,
                             const struct inventory *listed)
{
    struct view view = {sync, &sync->staging->commits, commit, listed, .rc = 0};

    for (size_t i = 0; view.rc == 0 && i < commit->names.count; i++)
        resolve(&view, &commit->names.entries[i]);
    for (size_t i = 0; view.rc == 0 && i < listed->count; i++)
        add_unlisted(&view, &listed->items[i]);
    prune(&view.tree);
    return view;
}

static void explain(const struct view *view)
{
    const struct commit *commit = view->commit;
    const char *top = view->sync->from->top;
    char doubt[PATH_MAX];

    if (is_older(view) && view->sync->options.commit == 0)
        tool_error(
            top, "commit %" PRIu64 " is damaged, so commit %" PRIu64 " is used",
            view->commits->newest, commit->number);
    if (commit_doubt(commit, doubt) != NULL)
        tool_error(top, "commit %" PRIu64 " is doubtful: %s%s", commit->number,
                   doubt,
                   commits_before(view->commits, commit->number) != 0
                       ? "; `capstan commits` lists the earlier ones"
                       : "");
    if (view->edited + view->missing > 0)
        tool_error(top,
                   "since commit %" PRIu64 ", %" PRIu64
                   " of its files were edited "
                   "and %" PRIu64 " removed; they are taken as they are",
                   commit->number, view->edited, view->missing);
}

static int choose(struct sync *sync, struct inventory *source)
{
    struct staging *staging = sync->staging;
    uint64_t number = sync->options.commit;
    struct view view;

    commit_fini(&staging->older);
    if (number != 0 && number != staging->commits.last.number &&
        commits_read(&staging->commits, number, &staging->older) != 0)
        return sync_fail(sync, sync->from);
    view = make_view(sync,
                     staging->older.number != 0 ? &staging->older
                                                : &staging->commits.last,
                     source);
    if (view.rc == 0 && view.damaged != NULL) {
        sync->has_damage = true;
        fs_fail(sync->from, -EBADMSG, view.damaged, STAGE_IN_DAMAGED);
        view.rc = sync_fail(sync, sync->from);
    }
    /* By now, a later job may have written under that name. */
    if (view.rc == 0 && view.changed != NULL && number != 0 &&
        is_older(&view) && !staging->may_fall_back &&
        sync->options.shares == 0) {
        fs_fail(sync->from, -ESTALE, view.changed,
                "was edited or removed by hand, so that commit is not whole; "
                "`--exclude` leaves it out");
        view.rc = sync_fail(sync, sync->from);
    }
    if (view.rc == 0 && !staging->is_said && sync->options.shares == 0)
        explain(&view);
    staging->is_said |= view.rc == 0;
    sync->report.commit = view.commit->number;
    sync->report.kind = view.commit->kind;
    inventory_fini(source);
    *source = view.tree;
    return view.rc;
}

static int stop_at_first(void *ctx, const struct capstan_dirent *found)
{
    return 1;
}

/* Read the commits, and finish the last one. */
static int load(struct sync *sync)
{
    const struct side side = {sync->session};
    int rc;

    if (sync->staging == NULL) {
        if ((sync->staging = mem_calloc(1, sizeof(*sync->staging))) == NULL)
            return tool_fail_memory("sync");
        sync->staging->commits.repo = sync->from;
        rc =
            sync->options.commit != 0 || sync->options.shares > 0
                ? 1
                : side_each(&side, *sync->to->top != '\0' ? sync->to->top : "/",
                            false, stop_at_first, NULL);
        sync->staging->may_fall_back = rc == 0 || rc == -ENOENT;
    }
    if (commits_load(&sync->staging->commits) != 0)
        return sync_fail(sync, sync->from);
    rc = sync->options.is_dry ? 0 : commits_finish(&sync->staging->commits);
    if (rc > 0)
        tool_error(sync->from->top,
                   "the renames of a killed export are finished now");
    /* The commit can be read unfinished too. */
    return rc >= 0 || commits_load(&sync->staging->commits) == 0
               ? 0
               : sync_fail(sync, sync->from);
}

int stage_in_list(struct sync *sync, struct inventory *source)
{
    struct fs_entry records = {.key = FS_COMMITS};
    struct fs *repo = sync->from;
    uint64_t newest = UINT64_MAX;

    if (sync->staging != NULL ||
        (!repo->ops->is_flat && repo->ops->stat(repo, &records) == 0)) {
        if (load(sync) != 0)
            return -1;
        newest = sync->staging->commits.newest;
        sync->committed_ns = records.mtime_ns;
    }
    for (unsigned i = 0; i < LIST_TRIES; i++) {
        if (pass_list(sync, source) != 0)
            return -1;
        if (!source->has_commits || sync->import != NULL)
            return 0;
        if (load(sync) != 0)
            return -1;
        if (sync->staging->commits.newest == newest || i + 1 == LIST_TRIES)
            break;
        newest = sync->staging->commits.newest;
        inventory_fini(source);
    }
    return choose(sync, source);
}

/* Choose another commit after a failure: the one before a damaged one, or the one
 * by which an export has moved files away meanwhile. @return false if none helps. */
static bool choose_other(struct sync *sync)
{
    struct commits *commits = &sync->staging->commits;
    uint64_t newest = commits->newest;

    if (!sync->staging->may_fall_back || tool_interrupted())
        return false;
    if (!sync->has_damage)
        return commits_load(commits) == 0 && commits->newest != newest;
    sync->options.commit = commits_before(commits, sync->report.commit);
    if (sync->options.commit != 0)
        tool_error(sync->from->top,
                   "commit %" PRIu64 " is damaged, so commit %" PRIu64
                   " is used",
                   sync->report.commit, sync->options.commit);
    return sync->options.commit != 0;
}

/* Replace what was copied so far. */
static int copy_again(struct sync *sync)
{
    sync->options.is_deleting = sync->options.is_overwriting = true;
    sync->options.is_updating = sync->has_damage = false;
    sync->options.delete_max = UINT64_MAX;
    sync->counts.failed = 0;
    return sync_once(sync, SYNC_ALL);
}

uint64_t stage_in_hash_place(const struct fs *repo)
{
    char path[PATH_MAX];

    pass_name_place(repo, path);
    return hash_name(0, path, strlen(path));
}

uint64_t stage_in_top(struct fs *inside)
{
    struct fs_entry top = {.key = "", .is_followed = true};

    return inside->ops->stat(inside, &top) == 0 ? top.ino : 0;
}

void stage_in_read_base(struct fs *inside, const struct fs *repo,
                        struct stage_in_base *base)
{
    char name[64], text[96] = "";
    size_t length;

    *base = (struct stage_in_base){.exists = false};
    snprintf(name, sizeof(name), XATTR_BASE, stage_in_hash_place(repo));
    base->exists =
        capstan_xattr_get(inside->session, stage_in_top(inside), name, text,
                          sizeof(text) - 1, &length) == 0 &&
        sscanf(text, "%" SCNx64 " %" SCNu64 " %" SCNu64 " %" SCNd64,
               &base->series, &base->number, &base->newest,
               &base->time_ns) >= 3;
}

static void write_base(struct fs *inside, const struct fs *repo,
                       const struct stage_in_base *base)
{
    char name[64], text[96];

    snprintf(name, sizeof(name), XATTR_BASE, stage_in_hash_place(repo));
    snprintf(text, sizeof(text), "%" PRIx64 " %" PRIu64 " %" PRIu64 " %" PRId64,
             base->series, base->number, base->newest, base->time_ns);
    capstan_xattr_set(inside->session, stage_in_top(inside), name, text,
                      strlen(text), 0);
}

int stage_in_end(struct sync *sync, int rc)
{
    struct staging *staging = sync->staging;
    const struct patterns *patterns = &sync->options.patterns;

    if (staging == NULL)
        return rc;
    for (unsigned i = 0; rc != 0 && i < LIST_TRIES && choose_other(sync); i++)
        rc = copy_again(sync);
    /* After a part, the export finds out which files the directory has got. */
    if (rc == 0 && !sync->options.is_dry && sync->options.shares == 0 &&
        sync->import == NULL)
        write_base(sync->to, sync->from,
                   &(struct stage_in_base){
                       true,
                       patterns->count > 0 || patterns->has_list
                           ? 0
                           : staging->commits.last.series,
                       sync->report.commit, staging->commits.newest,
                       (int64_t)clock_wall(clock_real())});
    commits_fini(&staging->commits);
    commit_fini(&staging->older);
    inventory_fini(&staging->hidden);
    free(staging);
    sync->staging = NULL;
    return rc;
}
