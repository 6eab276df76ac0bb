/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Chooses the moment of a cut. Every cut is a true state, so a wrong choice costs
 * what a crash at that moment would cost on any file system. A good one lies
 * between two saves:
 *
 *   - Nothing but appends has happened for one interval. A tenth of it will do
 *     for files that change all the time, and when a cut is overdue.
 *   - No new or emptied file is open or growing, apart from logs and from files
 *     that have outlasted a save. holds_back() has those guesses.
 *
 * Whether a file is finished is no guess: its writer marks it until the close
 * (OWN_XATTR_WRITING). A file that is opened for appending is never marked.
 */
#include <stdlib.h>

#include <capstan/inode.h>

#include "base/number.h"
#include "base/own_xattrs.h"
#include "base/rng.h"
#include "transfer/fs/identity.h"
#include "repository/watch/cut.h"

/* In intervals: */
enum : uint64_t {
    OVERDUE = 10,     /* since the first change that waits */
    FORCED = 30,      /* the same */
    LOG_AGE = 2,      /* the age of text that stays open */
    IDLE = 5,         /* since an open file was written */
    SAVE_AGE = 30,    /* the age of an open file beside finished ones */
    NEW_AGE = 60,     /* the age of any new open file */
    EMPTIED_AGE = 450 /* the age of one that replaces a committed file */
};

constexpr unsigned CHATTER_LOOKS = 3; /* with changes; then more are expected */
constexpr size_t TEXT_SAMPLE = 4096;

/*
 * Looking.
 */

/* Make a link relative that leads into the source by way of a mount, since the
 * mount ends with the job. */
static void make_relative(struct sync *sync, struct item *item)
{
    struct side_entry top = {{sync->session}, sync->from->top, {.ino = 0}};
    const char *text = item->entry.text, *rest = text;
    char path[PATH_MAX];
    size_t length = 0;

    if (*text != '/' || sync->only != NULL ||
        side_stat(&top.side, *top.path != '\0' ? top.path : "/", true,
                  &top.stat))
        return;
    do {
        if (*rest == '\0')
            return;
        rest = strchrnul(rest + 1, '/');
        tool_path(path, "%.*s", (int)(rest - text), text);
    } while (!identity_leads_to(&(struct side){NULL}, path, &top));
    for (const char *at = item->entry.key; (at = strchr(at, '/')) != NULL; at++)
        if (length + 3 < PATH_MAX)
            length += (size_t)snprintf(path + length, PATH_MAX - length, "../");
    rest += strspn(rest, "/");
    snprintf(path + length, PATH_MAX - length, "%s",
             *rest != '\0' ? rest : ".");
    inventory_set_text(item, path);
}

/* The item of the last commit with this key and inode, or NULL. */
static const struct item *find_committed(const struct cutter *cutter,
                                         const struct item *item)
{
    const struct item *old =
        inventory_find(&cutter->last->tree, item->entry.key);

    return old != NULL && old->entry.ino == item->entry.ino &&
                   old->state != ITEM_DUE && old->state != ITEM_COPY
               ? old
               : NULL;
}

/* A program may put a file's time back, but not its ctime. */
static void compare_with_last(const struct cutter *cutter, struct item *item)
{
    const struct item *old = find_committed(cutter, item);

    if (old == NULL || old->is_moving || old->is_open != item->is_open ||
        !fs_is_same_version(&old->entry, &item->entry) ||
        (item->entry.type == FS_FILE &&
         item->entry.ctime_ns != old->entry.ctime_ns &&
         item->entry.ctime_ns != old->recorded_ns))
        return;
    item->state = old->state;
    item->mark = old->mark;
    item->history.changes = 0;
}

static bool has_only_grown(struct sync *sync, const struct item *old,
                           struct item *item)
{
    struct item_history *history = &item->history;
    uint64_t mark = history->mark, ino = item->entry.ino;

    if (mark != 0 && item->entry.size > old->entry.size &&
        cut_lowest_write(sync->session, ino, mark) >= history->mark_size)
        return true;
    history->mark_size = item->entry.size;
    cut_move_mark(sync->session, ino, mark, history->mark = rng_id());
    return false;
}

static void note_change(struct cutter *cutter, bool is_chatter)
{
    cutter->stirred_ns = cutter->look_ns;
    if (!is_chatter)
        cutter->active_ns = cutter->look_ns;
    if (cutter->waiting_ns == 0)
        cutter->waiting_ns = cutter->look_ns;
}

static void compare_with_seen(struct cutter *cutter, const struct item *old,
                              struct item *item)
{
    struct item_history *history = &item->history;
    bool is_same_inode = old != NULL && old->entry.ino == item->entry.ino;

    if (is_same_inode)
        *history = old->history;
    else if (old != NULL)
        history->changes = old->history.changes;
    if (item->entry.type == FS_SYMLINK && is_same_inode)
        inventory_set_text(item, old->entry.text);
    else if (item->entry.type == FS_SYMLINK)
        make_relative(cutter->sync, item);
    if (is_same_inode && fs_is_same_version(&old->entry, &item->entry))
        return;
    if (is_same_inode && item->entry.type != FS_FILE) {
        note_change(cutter, true);
        return;
    }
    if (is_same_inode && item->entry.size > old->entry.size)
        history->grown_ns = cutter->look_ns;
    if (is_same_inode && has_only_grown(cutter->sync, old, item))
        return;
    history->is_rewritten |=
        is_same_inode && item->entry.size <= old->entry.size;
    if (!is_same_inode || item->entry.size < old->entry.size ||
        !history->is_open)
        history->is_long_lived = false;
    if (old == NULL || !is_same_inode || old->state != ITEM_DUE ||
        item->entry.size < old->entry.size)
        history->begun_ns = cutter->look_ns;
    /* Without an earlier write mark, a committed file may just have grown. */
    if (!is_same_inode || old->state == ITEM_DUE ||
        item->entry.size <= old->entry.size)
        history->changed_ns = cutter->look_ns;
    note_change(cutter, ++history->changes > CHATTER_LOOKS);
}

void choose_read_mark(struct capstan_session *session, struct item *item)
{
    size_t length = 0;

    item->history.is_open = item->is_open =
        capstan_xattr_get(session, item->entry.ino, OWN_XATTR_WRITING, NULL, 0,
                          &length) == 0;
    item->history.is_killed = item->is_open && length > 0;
}

static bool ends_in_lines(struct capstan_session *session,
                          const struct fs_entry *entry)
{
    char text[TEXT_SAMPLE + 1];
    size_t size = least(entry->size, TEXT_SAMPLE), done = 0;
    struct capstan_file *file;

    if (capstan_inode_open(session, entry->ino, CAPSTAN_OPEN_READ, &file,
                           NULL) != 0)
        return false;
    if (capstan_file_read(file, entry->size - size, text, size, &done) != 0)
        done = 0;
    capstan_file_close(&file);
    text[done] = '\0';
    for (size_t i = 0; i < done; i++)
        if ((unsigned char)text[i] < '\a')
            return false;
    return strpbrk(text, "\n\r") != NULL;
}

/* Look into a file that has changed since the look before, or was open then. */
static void examine(struct cutter *cutter, const struct item *old,
                    struct item *item)
{
    struct item_history *history = &item->history;
    bool was_open = history->is_open,
         is_changed = old == NULL || old->entry.ino != item->entry.ino ||
                      old->entry.ctime_ns != item->entry.ctime_ns ||
                      !fs_is_same_version(&old->entry, &item->entry);

    if (item->entry.type != FS_FILE ||
        !(is_changed || was_open ||
          (old->state == ITEM_DUE && !history->is_examined)))
        return;
    choose_read_mark(cutter->sync->session, item);
    history->is_long_lived &= history->is_open || !was_open;
    if (history->is_open && !history->is_killed && !cutter->is_ending)
        history->open_ns = cutter->look_ns;
    if (is_changed && history->is_open && !was_open)
        history->begun_ns = cutter->look_ns;
    if (is_changed && history->is_open != was_open) {
        history->changed_ns = cutter->look_ns;
        history->was_closed = was_open;
    }
    if ((is_changed || !history->is_examined) &&
        (history->is_open || history->grown_ns == cutter->look_ns))
        history->is_text = ends_in_lines(cutter->sync->session, &item->entry);
    history->is_examined = true;
    cutter->has_lines |=
        history->is_text && history->grown_ns == cutter->look_ns;
}

int choose_look(struct cutter *cutter)
{
    struct inventory now = {.count = 0};

    if (sync_list(cutter->sync, &now) != 0)
        return -1;
    choose_take_look(cutter, now);
    return 0;
}

void choose_take_look(struct cutter *cutter, struct inventory now)
{
    bool is_first = cutter->look_ns == 0; /* it precedes an adoption */
    size_t known = 0;

    cutter->is_caught = false;
    cutter->look_ns = tool_now_ns();
    cutter->is_dirty = now.count != cutter->last->tree.count;
    for (struct item *item = now.items; item < now.items + now.count; item++) {
        const struct item *old = inventory_find(&cutter->seen, item->entry.key);

        known += old != NULL;
        compare_with_seen(cutter, old, item);
        if (!is_first)
            examine(cutter, old, item);
        compare_with_last(cutter, item);
        cutter->is_dirty |= item->state == ITEM_DUE;
    }
    if (known < cutter->seen.count)
        note_change(cutter, false);
    if (!cutter->is_dirty)
        cutter->waiting_ns = 0;
    inventory_fini(&cutter->seen);
    cutter->seen = now;
}

/*
 * Choosing.
 */

/* The intervals from a look to the last one. */
static uint64_t age_of(const struct cutter *cutter, uint64_t look_ns)
{
    return (cutter->look_ns - look_ns) / cutter->rest_ns;
}

/* A new file that is not marked may be open too. */
static bool is_being_written(const struct cutter *cutter,
                             const struct item *item)
{
    return item->is_open ||
           (item->history.grown_ns != 0 && !item->history.was_closed &&
            !cutter->is_ending && age_of(cutter, item->history.grown_ns) == 0 &&
            find_committed(cutter, item) == NULL);
}

/* The last commit's file of this name, unless that is empty; or NULL. */
static const struct item *find_replaced(const struct cutter *cutter,
                                        const struct item *item)
{
    const struct item *old =
        inventory_find(&cutter->last->tree, item->entry.key);

    return old != NULL && old->has_copy && old->entry.size > 0 ? old : NULL;
}

/* What the program has finished while it had a file open. */
enum progress_beside { BESIDE_NOTHING, BESIDE_FILE, BESIDE_RENAME };

static enum progress_beside find_progress(const struct cutter *cutter,
                                          const struct item *file)
{
    const struct inventory *seen = &cutter->seen;
    enum progress_beside found = BESIDE_NOTHING;

    for (const struct item *item = seen->items;
         item < seen->items + seen->count; item++) {
        const struct item *old;
        bool is_in_place;

        /* A kill sets the file's ctime. What follows it soon only reports it. */
        if (item->state != ITEM_DUE || item->entry.type != FS_FILE ||
            item->history.changed_ns < file->history.begun_ns ||
            is_being_written(cutter, item) ||
            (file->history.is_killed &&
             age_of(cutter, file->history.begun_ns) < SAVE_AGE &&
             item->entry.mtime_ns > file->entry.ctime_ns))
            continue;
        old = find_replaced(cutter, item);
        is_in_place = old != NULL && old->entry.ino == item->entry.ino;
        /* Within one look only the times tell the order, but not those of logs. */
        if (item->history.changed_ns == file->history.begun_ns &&
            item->entry.mtime_ns <= file->entry.mtime_ns &&
            (is_in_place || !file->history.is_text))
            continue;
        if (old != NULL && !is_in_place)
            return BESIDE_RENAME;
        found = BESIDE_FILE;
    }
    return found;
}

/* True if a file has stayed open for a while, or during a save or a cut. */
static bool has_lasted(const struct cutter *cutter, const struct item *item)
{
    uint64_t alive_ns = item->is_open ? item->history.open_ns : cutter->look_ns;

    return item->history.is_long_lived ||
           alive_ns >= item->history.begun_ns + LOG_AGE * cutter->rest_ns ||
           find_progress(cutter, item) != BESIDE_NOTHING;
}

static bool is_log(const struct cutter *cutter, const struct item *item)
{
    return item->history.is_text && has_lasted(cutter, item);
}

/* True if a file seems to be part of a save that is under way, or was killed.
 * @param is_urged  a log waits for its first commit. */
static bool holds_back(const struct cutter *cutter, const struct item *item,
                       bool is_urged)
{
    const struct item_history *history = &item->history;
    uint64_t age = age_of(cutter, history->begun_ns),
             idle = age_of(cutter,
                           greatest(history->changed_ns, history->grown_ns));
    bool is_new = find_replaced(cutter, item) == NULL;

    if (item->state != ITEM_DUE || history->is_long_lived ||
        !is_being_written(cutter, item) || is_log(cutter, item))
        return false;
    if (is_new ? age >= (is_urged ? LOG_AGE : NEW_AGE) : age >= EMPTIED_AGE)
        return false;
    return (idle < IDLE && age < SAVE_AGE) ||
           find_progress(cutter, item) == BESIDE_NOTHING;
}

static bool has_new_log(const struct cutter *cutter)
{
    for (const struct item *item = cutter->seen.items;
         item < cutter->seen.items + cutter->seen.count; item++)
        if (item->state == ITEM_DUE && item->history.is_text &&
            age_of(cutter, item->history.begun_ns) >= LOG_AGE &&
            (item->is_open ? !item->history.is_long_lived
                           : !item->history.was_closed &&
                                 find_committed(cutter, item) == NULL) &&
            is_log(cutter, item))
            return true;
    return false;
}

void choose_find_unfinished(struct cutter *cutter, enum commit_kind kind)
{
    for (struct item *item = cutter->seen.items;
         item < cutter->seen.items + cutter->seen.count; item++) {
        /* A log may have no line yet. */
        item->is_unfinished =
            item->is_open && !is_log(cutter, item) &&
            (kind != COMMIT_ASKED || item->history.is_killed) &&
            (item->entry.size > 0 || find_replaced(cutter, item) != NULL ||
             !has_lasted(cutter, item));
    }
}

const char *choose_find_emptied(const struct cutter *cutter)
{
    for (const struct item *item = cutter->seen.items;
         item < cutter->seen.items + cutter->seen.count; item++) {
        /* A save by rename needs no other file, and a log may have no line yet. */
        if (item->is_open && find_replaced(cutter, item) != NULL &&
            holds_back(cutter, item, false) &&
            find_progress(cutter, item) <
                (item->entry.size > 0 ? BESIDE_RENAME : BESIDE_FILE))
            return item->entry.key;
    }
    return NULL;
}

enum choice choose_moment(struct cutter *cutter, bool is_hinted)
{
    uint64_t waited =
        cutter->waiting_ns != 0 ? age_of(cutter, cutter->waiting_ns) : 0;
    bool is_still =
             cutter->look_ns - cutter->stirred_ns >= cutter->rest_ns / 10,
         is_urged = has_new_log(cutter);

    if (!cutter->is_dirty || (age_of(cutter, cutter->active_ns) == 0 &&
                              !is_hinted && !is_urged && waited < OVERDUE))
        return CHOICE_WAIT;
    if (!is_still && waited < FORCED)
        return CHOICE_SOON;
    for (size_t i = 0; i < cutter->seen.count; i++)
        if (holds_back(cutter, &cutter->seen.items[i], is_urged))
            return waited >= EMPTIED_AGE ? CHOICE_FORCED
                   : waited >= OVERDUE   ? CHOICE_SOON
                                         : CHOICE_WAIT;
    return is_still ? CHOICE_REST : CHOICE_FORCED;
}

/* It was in the middle if one of its new directories has got more names. */
bool choose_is_overtaken(const struct cutter *cutter, const struct cut *cut)
{
    const struct inventory *seen = &cutter->seen;

    for (const struct item *item = seen->items;
         item < seen->items + seen->count; item++) {
        const char *above = item->parent < seen->count
                                ? seen->items[item->parent].entry.key
                                : NULL;

        if (item->state == ITEM_DUE && above != NULL &&
            inventory_find(&cut->tree, item->entry.key) == NULL &&
            inventory_find(&cutter->last->tree, above) == NULL &&
            inventory_find(&cut->tree, above) != NULL &&
            seen->items[item->parent].parent == seen->count)
            return true;
    }
    return false;
}
