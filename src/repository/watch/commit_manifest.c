/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Builds the next manifest from the last one and an export's changes. It lists the
 * names that leave the tree too, so that anybody can finish the commit.
 */
#include <errno.h>

#include "base/clock.h"
#include "base/rng.h"
#include "repository/watch/commit.h"

struct builder {
    const struct export *export;
    const struct committer *committer;
    const struct commit *last;
    struct commit next;
    bool differs, lacks_memory;
    bool has_more; /* than appends, times and states */
};

static void add(struct builder *builder, struct commit_list *list,
                struct commit_entry entry, enum commit_step step)
{
    entry.step = step;
    if (entry.number == 0)
        entry.number = builder->next.number;
    builder->differs |= step != STEP_NONE;
    builder->lacks_memory |= commit_add(list, &entry) != 0;
}

/* The item that gets a new entry under this key, or NULL. */
static const struct item *find_changed(const struct builder *builder,
                                       const char *key)
{
    const struct item *item = inventory_find(&builder->export->cut->tree, key);

    return item != NULL && item->change != NULL && item->state != ITEM_FAILED &&
                   !builder->export->is_removing
               ? item
               : NULL;
}

static const struct item *find_there(const struct builder *builder,
                                     const struct commit_entry *entry)
{
    return inventory_find_kind(&builder->export->pass.there, entry->key,
                               entry->type == FS_DIRECTORY);
}

/* True if a name that the cut lacks is removed. An adoption knows that only where a
 * person has taken the name out of a directory repository. */
static bool is_in_sight(const struct builder *builder,
                        const struct commit_entry *entry)
{
    const struct sync *sync = builder->committer->sync;
    const struct cut *cut = builder->export->cut;

    return (cut->kind != COMMIT_FOUND ||
            (!sync->to->ops->is_flat && find_there(builder, entry) == NULL)) &&
           !cut->is_tails && sync->unread == 0 && sync->only == NULL &&
           !patterns_exclude(&sync->options.patterns, entry->key,
                             entry->type == FS_DIRECTORY);
}

static enum commit_step step_of_removed(const struct builder *builder,
                                        const struct item *there)
{
    const struct export *export = builder->export;

    return export->cut->kind == COMMIT_FOUND                      ? STEP_NONE
           : export->pass.is_deleting && there->state == ITEM_DUE ? STEP_DELETE
                                                                  : STEP_MOVE;
}

/* S3 can have a leftover file beside a directory or link of its name. The file
 * needs the list's one entry: a prefix goes with its objects, and a link has none. */
static bool hides_object(const struct builder *builder,
                         const struct commit_entry *entry)
{
    const struct item *object =
        inventory_find_kind(&builder->export->pass.there, entry->key, false);

    return entry->type != FS_FILE && object != NULL &&
           object->entry.type == FS_FILE &&
           commit_is_leftover(builder->export, entry->key);
}

/* List a name that has left the source, if the repository still has our file. */
static void add_removed(struct builder *builder, struct commit_entry entry,
                        bool is_listed)
{
    const struct item *there = find_there(builder, &entry);

    builder->differs |= is_listed;
    builder->has_more |= is_listed;
    if (there == NULL || hides_object(builder, &entry))
        return;
    if (!is_listed || !commit_matches(&entry, &there->entry)) {
        if (!commit_is_leftover(builder->export, entry.key))
            return;
        entry.size = there->entry.size;
        entry.etag = fs_etag_hash(there->entry.text);
        entry.id = rng_id();
    }
    entry.number = builder->next.number;
    add(builder, &builder->next.removed, entry,
        step_of_removed(builder, there));
}

/* A new file that stays open, and at most grows while the program saves, is a log. */
static void add_name(struct builder *builder, struct commit_entry entry,
                     enum commit_step step)
{
    const struct commit_entry *old =
        commit_find(&builder->last->names, entry.key);
    const struct item *item = find_changed(builder, entry.key);
    bool is_continued = old != NULL && (old->id == entry.id ||
                                        (item != NULL && item->has_grown));

    if (entry.state == STATE_UNFINISHED && is_continued &&
        builder->committer->sync->has_news)
        entry.state = STATE_OPEN;
    if (entry.state >= STATE_UNFINISHED && builder->next.kind < COMMIT_BUSY)
        builder->next.kind = COMMIT_TORN;
    builder->has_more |= !is_continued;
    add(builder, &builder->next.names, entry, step);
}

static void carry_name(struct builder *builder,
                       const struct commit_entry *entry)
{
    const struct item *item = find_changed(builder, entry->key);

    if (item != NULL) {
        if ((item->entry.type == FS_DIRECTORY) !=
                (entry->type == FS_DIRECTORY) ||
            (item->entry.type == FS_SYMLINK && entry->type == FS_FILE &&
             builder->committer->sync->to->ops->is_flat))
            add_removed(builder, *entry, true);
        else if (item->change->spares_old &&
                 !builder->committer->sync->to->ops->is_flat)
            add(builder, &builder->next.removed, *entry, STEP_MOVE);
    } else if (commit_is_ours(builder->committer, entry) &&
               is_in_sight(builder, entry) &&
               inventory_find(&builder->export->cut->tree, entry->key) ==
                   NULL) {
        add_removed(builder, *entry, true);
    } else {
        add_name(builder, *entry, STEP_NONE);
    }
}

static void add_lists(struct builder *builder)
{
    const struct export *export = builder->export;
    const struct inventory *tree = &export->cut->tree;
    struct commit *next = &builder->next;

    for (size_t i = 0; i < builder->last->names.count; i++)
        carry_name(builder, &builder->last->names.entries[i]);
    for (size_t i = 0; i < export->leftovers; i++) {
        const struct commit_entry *entry = &export->intent.names.entries[i],
                                  *old = commit_find(&builder->last->names,
                                                     entry->key);
        const struct item *item = inventory_find(tree, entry->key);

        if ((old == NULL || old->type != FS_FILE) &&
            (item == NULL || item->entry.type != FS_FILE))
            add_removed(builder, *entry, false);
    }
    for (const struct item *item = tree->items;
         item < tree->items + tree->count; item++)
        if (export->is_removing ||
            (item->state == ITEM_FAILED && export->cut->kind != COMMIT_FOUND))
            next->kind = COMMIT_PARTIAL;
        else if (item->change != NULL)
            add_name(builder, item->change->entry, item->change->entry.step);
    commit_sort(&next->names);
    commit_sort(&next->removed);
}

int commit_build(const struct export *export, struct commit *next_out)
{
    const struct committer *committer = export->committer;
    const struct commit *last = &committer->commits.last;
    enum commit_kind kind = export->cut->kind;
    struct builder builder = {
        export, committer, last,
        .next = {.number = committer->commits.newest + 1,
                 .series = last->number != 0 ? last->series : rng_id(),
                 .writer = committer->writer,
                 .time_ns = (int64_t)clock_wall(clock_real()),
                 .kind = kind}};
    bool is_clean, was_clean;

    add_lists(&builder);
    if (builder.lacks_memory) {
        commit_fini(&builder.next);
        return tool_fail_memory("sync");
    }
    is_clean = commit_kind_is_clean(builder.next.kind);
    was_clean = commit_kind_is_clean(last->kind);
    /* A commit of appends replaces the last, but no doubtful one a clean one. */
    builder.next.since = !builder.has_more && (is_clean || !was_clean) &&
                                 last->number == committer->commits.newest
                             ? last->since
                             : 0;
    *next_out = builder.next;
    return builder.differs ||
           (last->number != 0 && last->number == committer->tidied) ||
           (kind == COMMIT_ASKED && last->number == 0) ||
           (is_clean && !was_clean && kind != COMMIT_FOUND &&
            last->writer == committer->writer && !export->cut->is_tails);
}
