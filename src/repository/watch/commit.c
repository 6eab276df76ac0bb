/* SPDX-License-Identifier: BSD-3-Clause */
/*
 *   1. Finish the last commit, and undo what dead exports have left.
 *   2. List the repository, and find the cut's items that differ.
 *   3. Write the intent, and stage those items.
 *   4. Write the manifest, and finish the commit.
 *
 * Possible failure modes are: a kill at any step, after which step 1 follows; a
 * full repository, which keeps its last commit; another export that takes the
 * manifest's number, whose commit the new one is then laid over; and a file that
 * can never be copied, which is left out.
 */
#include "repository/watch/commit.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <capstan/map.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/rng.h"
#include "base/umask.h"
#include "transfer/fs/directory.h"

#define WRITE_TRIES 100 /* while other exports are quicker */

int committer_init(struct committer *committer, struct sync *sync)
{
    struct commits *commits = &committer->commits;
    const char *only = sync->only != NULL ? sync->only : "";

    *committer = (struct committer){.sync = sync, .commits.repo = sync->to};
    sync->writer = committer->writer =
        hash_name(rng_mix(capstan_session_cluster_id(sync->session)) ^
                      stage_in_top(sync->from),
                  only, strlen(only));
    if (commits_load(commits) != 0)
        return sync_fail(sync, sync->to);
    for (size_t i = 0; i < commits->intent_count; i++)
        if (commit_numbers_add(&committer->early,
                               (uint64_t)commits->intents[i].time_ns) != 0)
            return tool_fail_memory("sync");
    stage_in_read_base(sync->from, sync->to, &committer->base);
    sync->report.commit = commits->last.number;
    sync->report.kind = commits->last.kind;
    return 0;
}

void committer_fini(struct committer *committer)
{
    commits_fini(&committer->commits);
    free(committer->early.all);
}

bool commit_is_ours(const struct committer *committer,
                    const struct commit_entry *entry)
{
    return entry->writer == committer->writer ||
           (committer->base.series == committer->commits.last.series &&
            entry->number <= committer->base.newest);
}

bool commit_was_seen(const struct committer *committer,
                     const struct commit_entry *entry)
{
    return entry->writer == committer->writer ||
           (commit_is_ours(committer, entry) &&
            entry->number <= committer->base.number);
}

bool commit_has_open(const struct committer *committer, const char *key)
{
    const struct commit_entry *entry =
        commit_find(&committer->commits.last.names, key);

    return entry != NULL && entry->writer == committer->writer &&
           entry->state != STATE_CLOSED;
}

static bool is_others(const struct committer *committer,
                      const struct commit_entry *entry)
{
    return entry != NULL && !commit_is_ours(committer, entry);
}

bool commit_is_superseded(const struct committer *committer,
                          const struct inventory *tree)
{
    const struct commit *last = &committer->commits.last;

    if (last->number == 0 ||
        commit_is_ours(committer,
                       &(struct commit_entry){.number = last->number,
                                              .writer = last->writer}))
        return false;
    for (size_t i = 0; i < tree->count; i++) {
        struct item item = tree->items[i];
        const struct commit_entry *entry, *removed;

        if (item.entry.type != FS_FILE ||
            item.entry.mtime_ns < committer->base.time_ns)
            continue;
        entry = commit_find(&last->names, item.entry.key);
        removed = commit_find(&last->removed, item.entry.key);
        choose_read_mark(committer->sync->session, &item);
        if (is_others(committer, entry) ||
            (entry == NULL && removed != NULL &&
             removed->number > committer->base.newest &&
             commit_matches(removed, &item.entry)) ||
            (item.is_open && (entry == NULL || entry->state != STATE_OPEN)))
            return true;
    }
    return false;
}

bool commit_is_leftover(const struct export *export, const char *key)
{
    struct commit_list leftovers = {export->intent.names.entries,
                                    .count = export->leftovers};

    return commit_find(&leftovers, key) != NULL;
}

/*
 * What dead exports have left.
 */

/* S3 has no locks. There, an export that was under way when this directory was
 * staged in counts as dead. If it lives, its commit puts that right. */
static bool is_dead(struct committer *committer, const struct commit *intent)
{
    for (size_t i = 0; i < committer->early.count; i++)
        if (committer->early.all[i] == (uint64_t)intent->time_ns &&
            (committer->sync->to->ops->is_flat
                 ? committer->base.exists
                 : commits_may_be_dead(&committer->commits, intent->writer)))
            return true;
    return intent->writer == committer->writer;
}

static int add_leftovers(struct export *export, const struct commit *intent)
{
    struct commit_list *names = &export->intent.names;

    for (size_t i = 0; i < intent->names.count; i++) {
        struct commit_entry entry = intent->names.entries[i];

        if (commit_is_leftover(export, entry.key))
            continue;
        if ((entry.key = strdup(entry.key)) == NULL ||
            commit_add(names, &entry) != 0) {
            free((char *)entry.key);
            return tool_fail_memory("sync");
        }
    }
    commit_sort(names);
    export->leftovers = names->count;
    return 0;
}

static void end_intent(struct export *export)
{
    for (size_t i = 0; i < export->intent.names.count; i++)
        free((char *)export->intent.names.entries[i].key);
    commit_fini(&export->intent);
}

/* Cut off the tails of a dead export. Those that this one would write again can
 * stay, so that tail(1) sees no truncation. @return 1 if some stay, 0 or a code. */
static int roll_back(struct export *export, const struct commit *intent,
                     bool spares_tails)
{
    struct committer *committer = export->committer;
    int rc = 0, stays = 0;

    for (size_t i = 0; rc == 0 && i < intent->names.count; i++) {
        const struct commit_entry *tail = &intent->names.entries[i];
        struct item *item = inventory_find(&export->cut->tree, tail->key);

        if (spares_tails && intent->writer == committer->writer &&
            item != NULL && item->entry.size >= tail->size &&
            cut_has_only_grown(committer->sync->session, export->last, item))
            stays = item->has_tail = true;
        else
            rc = commits_roll_back(&committer->commits, tail);
    }
    return rc != 0 ? rc : stays;
}

static int recover(struct export *export, bool spares_tails)
{
    struct committer *committer = export->committer;
    struct commits *commits = &committer->commits;
    struct fs *repo = commits->repo;

    if (commits_load(commits) != 0 || commits_finish(commits) < 0)
        return sync_fail(committer->sync, repo);
    for (size_t i = commits->intent_count; i-- > 0;) {
        struct commit *intent = &commits->intents[i];
        int rc;

        if (!is_dead(committer, intent))
            continue;
        if (repo->ops->is_flat) {
            if (add_leftovers(export, intent) != 0)
                return -1;
            continue;
        }
        if ((rc = roll_back(export, intent, spares_tails)) < 0)
            return sync_fail(committer->sync, repo);
        if (rc > 0)
            continue;
        commits_withdraw(commits, intent->writer);
        commit_fini(intent);
        *intent = commits->intents[--commits->intent_count];
    }
    return 0;
}

/* Remove the staged names of exports that have no intent. */
static void sweep_staged(struct export *export)
{
    struct commits *commits = &export->committer->commits;
    struct inventory *there = &export->pass.there;

    for (struct item *item = there->items; item < there->items + there->count;
         item++)
        if (fs_is_staged(item->entry.key) && !commits->repo->ops->is_flat &&
            !commits_has_intent(
                commits, strtoull(basename(item->entry.key) + strlen(FS_STAGED),
                                  NULL, 16)))
            commits_remove_staged(commits->repo, item->entry.key);
}

/*
 * Finding the differences.
 */

static const struct commit_entry *entry_of(const struct export *export,
                                           const struct item *item)
{
    return commit_find(&export->committer->commits.last.names, item->entry.key);
}

/* True if the repository has the version of an entry, which may be NULL. */
static bool is_stored(const struct export *export,
                      const struct commit_entry *entry, const struct item *item)
{
    if (entry != NULL && entry->type != FS_FILE &&
        export->pass.sync->to->ops->is_flat)
        return commit_matches(entry, &item->entry);
    return entry != NULL && item->there != NULL &&
           (commit_matches(entry, &item->there->entry) ||
            (item->has_tail && item->there->entry.size >= entry->size));
}

/* Decide what the manifests can decide, and leave the rest to compare_item(). */
static void classify(struct export *export, struct item *item)
{
    const struct committer *committer = export->committer;
    const struct commit *last = &committer->commits.last;
    const struct commit_entry *entry = entry_of(export, item);
    const struct item *old =
        inventory_find(&export->last->tree, item->entry.key);
    bool is_ours = entry != NULL && commit_is_ours(committer, entry);
    struct sync *sync = export->pass.sync;

    /* A cut that was taken during an export knows only the commit before that. */
    if (old == NULL || !fs_is_same_version(&old->entry, &item->entry))
        item->state = fs_is_temporary(item->entry.key) ? ITEM_LEFT : ITEM_DUE;
    if (item->entry.type == FS_SPECIAL || item->state == ITEM_LEFT)
        return;
    if (item->entry.type == FS_SYMLINK && sync->to->ops->is_flat) {
        item->state = ITEM_DONE;
        return;
    }
    if (last->series != committer->series ||
        commit_is_leftover(export, item->entry.key) ||
        (!sync->is_looking &&
         (item->state == ITEM_FAILED || sync->options.is_verifying ||
          (is_ours && item->there == NULL))))
        item->state = ITEM_DUE;
    if (item->state == ITEM_DONE && !sync->is_looking)
        sync_count(sync, SYNC_UNCHANGED, &item->entry);
    if (item->state != ITEM_DUE)
        return;
    /* A watcher that starts anew knows its earlier cuts only by the last commit. */
    item->is_arrived =
        export->cut->kind == COMMIT_FOUND
            ? (sync->options.is_on_demand || last->number != 0) &&
                  entry == NULL && item->there == NULL
            : old == NULL || old->is_arrived ||
                  commit_find(&last->removed, item->entry.key) != NULL;
    item->committed = is_ours && is_stored(export, entry, item) ? entry : NULL;
    if (item->committed != NULL)
        pass_add(&export->pass, commit_examine, item);
    else if (commit_is_leftover(export, item->entry.key))
        item->state = ITEM_COPY;
    else if (item->there == NULL
                 ? committer->base.number != committer->base.newest
                 : is_ours && (committer->commits.newest != last->number ||
                               !commit_was_seen(committer, entry))) {
        /* The source came from an older commit, since a newer one is damaged. So the plain
         * tree may lack the file, or have a version that nobody can tell from an edit. */
        item->state = ITEM_COPY;
        item->is_foreign = true;
    }
}

/* Leave only those items of the repository due that --delete may take. */
static void select_removed(struct export *export)
{
    struct inventory *there = &export->pass.there;

    for (struct item *item = there->items; item < there->items + there->count;
         item++) {
        const struct commit_entry *entry = entry_of(export, item);

        if (item->state == ITEM_DUE &&
            !commit_is_leftover(export, item->entry.key) &&
            (entry == NULL || !commit_matches(entry, &item->entry) ||
             !commit_was_seen(export->committer, entry)))
            item->state = ITEM_DONE;
    }
}

static enum commit_step choose_step(const struct export *export,
                                    const struct item *item)
{
    const struct inventory *tree = &export->cut->tree;
    const struct commit_change *above =
        item->parent < tree->count ? tree->items[item->parent].change : NULL;

    if (above != NULL && commit_is_staged(above->entry.step))
        return STEP_INSIDE;
    if (item->is_tail)
        return STEP_APPEND;
    if (item->committed != NULL)
        return STEP_REPLACE;
    return item->there == NULL || item->is_foreign || item->loss != NULL
               ? STEP_NEW
               : STEP_OVERWRITE;
}

/* @param is_continued  the file begins with the bytes of `old`, which may be NULL. */
static enum commit_state state_of(const struct item *item,
                                  const struct commit_entry *old,
                                  bool is_continued)
{
    enum commit_state before =
        old != NULL && (old->size > 0 || old->state == STATE_DISPLACING)
            ? old->state
            : STATE_UNFINISHED;

    if (!item->is_open)
        return STATE_CLOSED;
    if (!item->is_unfinished || (is_continued && before == STATE_OPEN))
        return STATE_OPEN;
    return before == STATE_UNFINISHED ||
                   (is_continued && before == STATE_CLOSED)
               ? STATE_UNFINISHED
               : STATE_DISPLACING;
}

/* Make the entry for an item that is copied, or found to be in the repository.
 * @return false if the last manifest's will do. */
static bool describe(const struct export *export, struct item *item,
                     struct commit_entry *new)
{
    const struct committer *committer = export->committer;
    const struct commit_entry *old = entry_of(export, item);
    const struct fs_entry *entry = &item->entry;
    bool is_found = export->cut->kind == COMMIT_FOUND;

    *new =
        (struct commit_entry){.key = entry->key,
                              .text = entry->text,
                              .type = entry->type,
                              .step = STEP_LIST,
                              .mode = entry->mode,
                              .mtime_ns = entry->mtime_ns,
                              .size = entry->type == FS_FILE ? entry->size : 0,
                              .id = rng_id(),
                              .writer = committer->writer};
    if (item->state == ITEM_COPY) {
        new->step = choose_step(export, item);
        new->id = new->step == STEP_APPEND ? old->id : new->id;
        new->state = state_of(item, old, item->has_grown);
        return !is_found;
    }
    /* S3 has yet to get a directory or link. */
    if (!is_stored(export, old, item) && is_found &&
        (item->there == NULL || item->there->entry.type != entry->type)) {
        item->state = ITEM_DUE;
        return false;
    }
    if (!is_stored(export, old, item) || old->type != entry->type) {
        if (entry->type == FS_FILE && item->there != NULL)
            new->etag = fs_etag_hash(item->there->entry.text);
        return true;
    }
    *new = *old;
    new->key = entry->key;
    new->text = entry->text;
    new->step = STEP_LIST;
    if (is_found && !commit_is_ours(committer, old))
        new->writer = committer->writer;
    if (entry->type == FS_DIRECTORY && !is_found)
        new->mtime_ns = entry->mtime_ns;
    /* Staging in does not finish a file. */
    if (!is_found && (item->is_open || old->writer == committer->writer))
        new->state = state_of(item, old, true);
    /* In S3, only the manifest has the mode. Staging in has applied the umask. */
    if (!is_found && export->pass.sync->to->ops->is_flat &&
        (old->mode & ~umask_read() & ~entry->mode & 077) != 0)
        new->mode &= entry->mode | S_IRWXU;
    return new->mode != old->mode || new->writer != old->writer ||
           new->mtime_ns != old->mtime_ns || new->state != old->state;
}

static int add_change(struct export *export, struct item *item)
{
    const struct commit own = {.writer = export->committer->writer};
    const struct commit_entry *old = item->committed;
    struct commit_change change = {.target = NULL};
    char key[PATH_MAX];

    if (!describe(export, item, &change.entry))
        return 0;
    if (change.entry.step == STEP_INSIDE)
        tool_path(key, "%s/%s",
                  export->cut->tree.items[item->parent].change->target,
                  basename(item->entry.key));
    else if (commit_is_staged(change.entry.step) &&
             !export->pass.sync->to->ops->is_flat)
        commit_staged_key(&own, &change.entry, key);
    else
        tool_path(key, "%s", item->entry.key);
    if ((item->change = malloc(sizeof(change) + strlen(key) + 1)) == NULL)
        return tool_fail_memory("sync");
    change.target = memcpy(item->change + 1, key, strlen(key) + 1);
    item->target = change.target;
    change.spares_old = change.entry.step == STEP_REPLACE && !item->has_grown &&
                        change.entry.state == STATE_OPEN &&
                        old->state == STATE_CLOSED && old->size > 0 &&
                        export->cut->kind != COMMIT_ASKED;
    export->pass.sync->has_news |=
        item->entry.type == FS_FILE && change.entry.state == STATE_CLOSED &&
        ((item->state == ITEM_COPY && !item->has_grown) ||
         (old != NULL && old->state >= STATE_UNFINISHED));
    item->loss = NULL;
    *item->change = change;
    return 0;
}

/* Give a `change` to each item that needs a new entry. @return 0 or -1. */
static int find_changes(struct export *export)
{
    struct pass *pass = &export->pass;
    struct item *items = pass->source->items,
                *behind = items + pass->source->count;
    bool is_found = export->cut->kind == COMMIT_FOUND;

    for (struct item *item = items; item < behind; item++)
        if (item->entry.type != FS_DIRECTORY)
            classify(export, item);
    pass_wait(pass);
    for (struct item *item = items; item < behind; item++)
        item->is_compared = item->state == ITEM_DUE ||
                            item->committed != NULL ||
                            item->entry.type != FS_FILE;
    if (compare_mark_renamed(pass) != 0)
        return -1;
    pass_visit_all(pass);
    if (!is_found || !pass->sync->options.is_on_demand)
        narrow_all(pass, &export->last->tree);
    pass_mark_needed(pass);
    for (struct item *item = items; item < behind; item++) {
        if (item->entry.type == FS_DIRECTORY)
            item->state = !item->is_needed ? ITEM_LEFT
                          : item->there != NULL || pass->sync->to->ops->is_flat
                              ? ITEM_DONE
                              : ITEM_COPY;
        if (item->state == ITEM_FAILED && item->is_compared &&
            !item->is_conflict && item->entry.type == FS_FILE && !is_found)
            return -1;
        if (export->cut->is_tails && !item->is_tail)
            item->state = ITEM_LEFT;
        if ((item->state == ITEM_COPY ||
             (item->state == ITEM_DONE && item->is_compared)) &&
            add_change(export, item) != 0)
            return -1;
    }
    return sync_is_stopped(pass->sync) ? -1 : 0;
}

/*
 * Writing.
 */

/* @param lock_out  as commits_intend(). */
static int intend(struct export *export, int *lock_out)
{
    struct committer *committer = export->committer;
    const struct inventory *tree = &export->cut->tree;
    struct commit intent = {.number = committer->commits.newest,
                            .writer = committer->writer,
                            .time_ns = (int64_t)clock_wall(clock_real())};
    bool is_flat = committer->sync->to->ops->is_flat;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < export->leftovers; i++)
        rc = commit_add(&intent.names, &export->intent.names.entries[i]);
    for (const struct item *item = tree->items;
         rc == 0 && item < tree->items + tree->count; item++)
        if (item->state == ITEM_COPY && (is_flat || item->is_tail) &&
            !commit_is_leftover(export, item->entry.key))
            rc = commit_add(&intent.names, &item->change->entry);
    commit_sort(&intent.names);
    if (rc == 0 &&
        (rc = commits_intend(&committer->commits, &intent, lock_out)) != 0)
        sync_fail(committer->sync, committer->sync->to);
    commit_fini(&intent);
    return rc;
}

static void count_deleted(struct sync *sync, const struct commit *next)
{
    for (size_t i = 0; i < next->removed.count; i++)
        if (next->removed.entries[i].step == STEP_DELETE)
            sync_count(
                sync, SYNC_DELETED,
                &(struct fs_entry){.key = next->removed.entries[i].key,
                                   .type = next->removed.entries[i].type});
}

/* @return 0, or a code. */
static int write_commit(struct export *export)
{
    struct commits *commits = &export->committer->commits;
    struct sync *sync = export->pass.sync;
    int rc = -EEXIST;

    for (unsigned i = 0; rc == -EEXIST && i < WRITE_TRIES; i++) {
        struct commit next = {.number = 0};

        if ((rc = commits_load(commits)) != 0 ||
            (rc = commits_finish(commits)) < 0)
            break;
        if ((rc = commit_build(export, &next)) < 0)
            return -ENOMEM;
        rc = commits_write(commits, &next);
        log_debug("export: the manifest of commit %" PRIu64 ": %s", next.number,
                  rc == 0 ? "written" : strerror(-rc));
        if (rc != -EEXIST && commits->last.number == next.number) {
            count_deleted(sync, &commits->last);
            report_commit(sync, &commits->last);
        }
        commit_fini(&next);
    }
    if (rc != 0)
        sync_fail(sync, sync->to);
    for (size_t i = 0; rc == 0 && i < commits->intent_count; i++)
        if (is_dead(export->committer, &commits->intents[i]))
            commits_withdraw(commits, commits->intents[i].writer);
    return rc;
}

/* Commit the removals alone, so that their files can go. */
static int commit_removals(struct export *export)
{
    struct inventory *tree = &export->cut->tree;
    int lock = -1, rc;

    for (size_t i = 0; i < tree->count; i++)
        if (tree->items[i].state == ITEM_COPY)
            tree->items[i].state = ITEM_DUE;
    export->is_removing = true;
    if ((rc = intend(export, &lock)) == 0)
        rc = write_commit(export);
    if (lock >= 0)
        close(lock);
    return rc;
}

/* Take back what was staged. @return -EAGAIN if room was made. */
static int give_up(struct export *export, int code)
{
    struct commits *commits = &export->committer->commits;
    const struct inventory *tree = &export->cut->tree;
    enum commit_room room;

    if (commits->repo->ops->is_flat || commits_load(commits) != 0 ||
        (commits->last.writer == export->committer->writer &&
         commits->last.number > export->listed))
        return code;
    for (const struct item *item = tree->items;
         item < tree->items + tree->count; item++)
        if (item->change != NULL &&
            commit_is_staged(item->change->entry.step) &&
            item->change->entry.step != STEP_INSIDE)
            commits_remove_staged(commits->repo, item->target);
    if (recover(export, code == -ESTALE) != 0 ||
        (code != -ENOSPC && code != -EDQUOT))
        return code;
    if ((room = commit_find_room(export)) == ROOM_NONE ||
        (room == ROOM_REMOVALS && commit_removals(export) != 0) ||
        commits_load(commits) != 0) {
        tool_error(commits->repo->top,
                   "is full, and keeps its commits; make room, as by `capstan "
                   "commits --free`");
        return code;
    }
    tool_error(commits->repo->top,
               "is full, so --delete gives up the commits before %" PRIu64,
               commits->last.number);
    commits_prune(commits, commits->last.number);
    return commits_load(commits) == 0 && commits->manifests.count == 1 ? -EAGAIN
                                                                       : code;
}

/* Fetch the cluster's files that were imported from those that leave the tree. */
static int fetch_dependents(struct pass *pass, const struct commit *next)
{
    for (size_t i = 0; i < next->removed.count; i++) {
        const struct item *there = inventory_find_kind(
            &pass->there, next->removed.entries[i].key, false);

        if (there != NULL &&
            copy_fetch_dependents(&pass->self.copier, &there->entry) != 0)
            return sync_fail(pass->sync, pass->sync->to);
    }
    return 0;
}

/* Take the removed files out of the tree that an older kind of manifest leaves there.
 * @return -EAGAIN if there are some: list the repository again. */
static int tidy(struct export *export)
{
    struct committer *committer = export->committer;
    struct commits *commits = &committer->commits;
    size_t left = 0;

    for (size_t i = 0; i < commits->last.removed.count; i++)
        left += commit_is_left(&commits->last.removed.entries[i]);
    if (left == 0 || committer->tidied == commits->last.number)
        return 0;
    if (fetch_dependents(&export->pass, &commits->last) != 0)
        return -EIO;
    if (commits_apply(commits, NULL) != 0)
        return sync_fail(committer->sync, commits->repo);
    committer->tidied = commits->last.number;
    return -EAGAIN;
}

/* A commit of what was found must not hide what an export has left unfinished, or
 * that a newer commit is damaged. */
static bool may_adopt(const struct committer *committer)
{
    const struct commits *commits = &committer->commits;

    return committer->base.number == committer->base.newest &&
           commits->newest == commits->last.number &&
           !commits_has_intent(commits, committer->writer) &&
           (commits->intent_count == 0 || !commits->repo->ops->is_flat);
}

static int run(struct export *export)
{
    struct pass *pass = &export->pass;
    struct cut *cut = export->cut;
    struct commit next = {.number = 0};
    int rc, lock = -1;

    if (!pass->sync->options.is_dry) {
        sweep_staged(export);
        if ((rc = tidy(export)) != 0)
            return rc;
    }
    pass_match(pass);
    commit_assert_invariants(export, EXPORT_LISTED);
    select_removed(export);
    pass->is_deleting &= cut->kind != COMMIT_FOUND && !cut->is_tails;
    pass->is_failed |= delete_check(pass) != 0;
    if (find_changes(export) != 0 || (rc = commit_build(export, &next)) < 0)
        return -EIO;
    commit_assert_invariants(export, EXPORT_COMPARED);
    if (pass->sync->options.is_dry)
        count_deleted(pass->sync, &next);
    else if (cut->kind != COMMIT_FOUND && fetch_dependents(pass, &next) != 0)
        rc = -EIO;
    commit_fini(&next);
    if (rc < 0)
        return rc;
    if (cut->kind == COMMIT_FOUND && !may_adopt(export->committer)) {
        for (size_t i = 0; i < cut->tree.count; i++)
            if (cut->tree.items[i].change != NULL)
                cut->tree.items[i].state = ITEM_DUE;
        return 0;
    }
    if (rc == 0 || cut->kind == COMMIT_FOUND)
        return rc == 0 ? 0 : write_commit(export);
    export->code = pass->sync->options.is_dry ? 0 : intend(export, &lock);
    log_debug("export: staging what differs from commit %" PRIu64,
              export->committer->commits.last.number);
    if (export->code == 0)
        commit_stage_all(export);
    if (pass->sync->options.is_dry)
        return 0;
    if (export->code == 0)
        commit_assert_invariants(export, EXPORT_STAGED);
    rc = export->code != 0   ? export->code
         : cut->is_overtaken ? -ESTALE
         : cut->is_tails     ? 0
                             : write_commit(export);
    if (lock >= 0)
        close(lock);
    return rc == 0 ? 0 : give_up(export, rc);
}

static int try_commit(struct committer *committer, struct cut *cut,
                      const struct cut *last)
{
    struct export export = {.committer = committer, .cut = cut, .last = last};
    struct sync *sync = committer->sync;
    int rc = sync->options.is_dry ? 0 : recover(&export, true);

    log_debug("export: a cut of %zu names; listing the repository",
              cut->tree.count);
    export.listed = committer->commits.newest;
    sync->unread = cut->unread;
    sync->has_news = false;
    sync->is_adopting = cut->kind == COMMIT_FOUND;
    if (rc == 0 && (rc = pass_begin(&export.pass, sync, &cut->tree)) == 0) {
        rc = run(&export);
        if (pass_end(&export.pass) != 0 && rc == 0)
            rc = 1;
    }
    for (struct item *item = cut->tree.items;
         item < cut->tree.items + cut->tree.count; item++) {
        if (rc < 0 && (item->change != NULL || item->is_compared))
            item->state = ITEM_DUE;
        item->has_copy = item->there != NULL || item->state == ITEM_DONE;
        free(item->change);
        item->change = NULL;
        item->target = NULL;
        item->committed = NULL;
        item->known = 0;
        item->is_foreign = item->has_grown = false;
        item->is_arrived &= cut->kind == COMMIT_FOUND;
        item->is_tail = item->has_tail = false;
    }
    end_intent(&export);
    return rc;
}

int commit_cut(struct committer *committer, struct cut *cut,
               const struct cut *last)
{
    struct sync *sync = committer->sync;
    const struct sync_counts before = sync->counts;
    int rc;

    /* Each further try follows the removal of files, and so there are few. */
    do {
        sync->counts = before;
        rc = try_commit(committer, cut, last);
    } while (rc == -EAGAIN && !tool_interrupted());
    if (rc >= 0) {
        committer->series = committer->commits.last.series;
        sync->report.commit = committer->commits.last.number;
        sync->report.kind = committer->commits.last.kind;
        return rc;
    }
    sync->counts.copied = before.copied;
    sync->counts.bytes = before.bytes;
    return rc == -ESTALE ? rc : -1;
}

int commit_set_aside(struct committer *committer, struct cut *cut)
{
    struct sync *sync = committer->sync;
    const struct sync_options options = sync->options;
    struct export export = {.committer = committer, .cut = cut};
    struct helpers *helpers = sync->helpers;
    struct fs *repo = sync->to;
    char key[PATH_MAX];
    int rc;

    if (recover(&export, false) != 0)
        return -1;
    end_intent(&export);
    tool_path(key, FS_COMMITS "/aside/unfinished-%016" PRIx64,
              committer->writer);
    if ((sync->to = directory_open_below(repo, key)) == NULL) {
        sync->to = repo;
        return tool_fail_memory("sync");
    }
    for (size_t i = 0; i < cut->tree.count; i++)
        if (cut->tree.items[i].state != ITEM_DUE)
            cut->tree.items[i].state = ITEM_LEFT;
    sync->report.is_aside = true;
    sync->helpers = NULL;
    sync->options.is_overwriting = true;
    sync->options.is_deleting = sync->options.is_updating = false;
    if ((rc = sync_pass(sync, &cut->tree, SYNC_ALL)) == 0 &&
        cut->emptied == NULL)
        tool_error(repo->top,
                   "another job has gone on here; so commit %" PRIu64
                   " stays the last, and the rescued files are in %s",
                   committer->commits.last.number, sync->to->top);
    else if (rc == 0)
        sync_tell(sync, sync->from, cut->emptied,
                  "a program has emptied it and has not closed it, or a write "
                  "has failed; so commit %" PRIu64
                  " stays the last, and the newer files are in %s",
                  sync->report.commit, sync->to->top);
    fs_close(sync->to);
    sync->to = repo;
    sync->helpers = helpers;
    sync->options = options;
    return rc;
}
