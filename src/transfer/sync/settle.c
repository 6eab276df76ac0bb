/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides which of the files that have stopped changing --watch exports now. It
 * cannot know where a checkpoint begins and ends, so it keeps the destination's
 * old files while there is a sign that the program is still at work. A
 * rewritten file waits
 *
 *   - while it, or one beside it, is open after it was emptied;
 *   - while a marker above it has left the source, but not the destination;
 *   - while another file is being rewritten;
 *   - for a minute, while a new file grows beside it, or while a marker above
 *     it is older than it and has not been written anew.
 *
 * The first two hold in the last pass too, which then fails. A file that is
 * being written also holds back all that is younger. Logs, and small files that
 * change all the time, hold back nothing. An open file counts as a log if it is
 * a table, or has stayed open for a minute and a marker was written meanwhile.
 */
#include <stdlib.h>

#include "base/mem.h"
#include "transfer/sync/pass.h"
#include "transfer/sync/watch.h"

#define CHATTER_LOOKS 3

/* The signs of a program's work in one directory. */
struct signs {
    bool has_open, has_growing, has_lost_marker, has_marker;
    int64_t marker_ns; /* of one that is exported and has not changed */
    int64_t newest_ns; /* of any marker */
};

struct survey {
    struct pass *pass;
    struct signs *signs; /* by the indices of the source's items */
    bool has_rewrite;    /* under way */
    bool has_restless;   /* the same, or one that is rewritten all the time */
};

static bool is_chatter(const struct item *item)
{
    return publish_is_log(item->entry.key) ||
           (item->history.open_looks > 0 &&
            publish_is_table(item->entry.key)) ||
           (item->history.streak >= CHATTER_LOOKS &&
            !item->history.is_growing && !publish_is_marker(item->entry.key));
}

static void survey_times(struct survey *survey, struct item *item)
{
    struct signs *signs = &survey->signs[item->parent];
    struct item_history *history = &item->history;

    if (item->entry.type != FS_DIRECTORY &&
        publish_is_marker(item->entry.key) &&
        item->entry.mtime_ns > signs->newest_ns)
        signs->newest_ns = item->entry.mtime_ns;
    if (item->state == ITEM_WAITING) /* it was not asked */
        return;
    if (!item->is_open) {
        history->open_looks = 0;
    } else if (history->open_looks == 0) {
        history->open_looks = 1;
        history->opened_ns = item->entry.mtime_ns;
    }
}

static bool is_open_log(const struct survey *survey, const struct item *item)
{
    if (!item->is_open || publish_is_marker(item->entry.key))
        return false;
    for (size_t at = item->parent;
         at != SIZE_MAX && item->history.open_looks >= WATCH_PATIENCE_LOOKS;
         at = inventory_above(survey->pass->source, at))
        if (survey->signs[at].newest_ns > item->history.opened_ns)
            return true;
    return publish_is_table(item->entry.key);
}

static void survey_item(struct survey *survey, struct item *item)
{
    struct signs *signs = &survey->signs[item->parent];

    if (fs_is_temporary(item->entry.key)) {
        signs->has_growing |= item->history.rests < WATCH_PATIENCE_LOOKS;
    } else if (item->state == ITEM_COPY && item->is_open) {
        signs->has_open |= item->there != NULL && !is_open_log(survey, item);
    } else if (item->state == ITEM_WAITING) {
        survey->has_restless |= publish_is_rewrite(item);
        if (is_chatter(item))
            return;
        item->hold = HOLD_ALL;
        signs->has_growing = true;
        survey->has_rewrite |= item->there != NULL;
    } else if (item->state == ITEM_DONE && item->entry.type != FS_DIRECTORY &&
               publish_is_marker(item->entry.key)) {
        signs->has_marker = true;
        signs->marker_ns = item->entry.mtime_ns;
    }
}

static void survey_lost(struct survey *survey, const char *key)
{
    size_t directory = inventory_directory_of(survey->pass->source, key);

    if (directory != SIZE_MAX &&
        inventory_find_kind(&survey->pass->there, key, false) != NULL)
        survey->signs[directory].has_lost_marker = true;
}

/* Find the markers that left before this watcher began, as in a rescue. */
static void survey_missing(struct survey *survey)
{
    const struct pass *pass = survey->pass;

    for (size_t i = 0; i < pass->there.count; i++) {
        const char *key = pass->there.items[i].entry.key;

        if (publish_is_marker(key) && inventory_find(pass->source, key) == NULL)
            survey_lost(survey, key);
    }
}

/* Return why a rewritten file must wait even in the last pass, or NULL. */
static const char *find_obstacle(const struct survey *survey,
                                 const struct item *item)
{
    if (item->is_open)
        return "a program has emptied it and has not closed it";
    if (survey->signs[item->parent].has_open)
        return "a program has emptied a file beside it and has not closed that";
    for (size_t at = item->parent; at != SIZE_MAX;
         at = inventory_above(survey->pass->source, at))
        if (survey->signs[at].has_lost_marker)
            return "the marker of its checkpoint was removed and has not come "
                   "back";
    return NULL;
}

/* True if a rewritten file should wait for its checkpoint's marker: an exported
 * marker is older than it, but not older than the file that it replaces. */
static bool awaits_marker(const struct survey *survey, const struct item *item)
{
    int64_t old_ns = item->history.has_exported
                         ? item->history.exported.mtime_ns
                         : item->there->entry.mtime_ns;

    for (size_t at = item->parent; at != SIZE_MAX;
         at = inventory_above(survey->pass->source, at)) {
        const struct signs *signs = &survey->signs[at];

        if (signs->has_marker && signs->marker_ns < item->entry.mtime_ns &&
            old_ns <= signs->marker_ns)
            return true;
    }
    return false;
}

static enum item_hold find_hold(const struct survey *survey,
                                const struct item *item)
{
    bool is_patient = item->history.rests < WATCH_PATIENCE_LOOKS;

    if (survey->has_rewrite ||
        (item->is_open && item->history.open_looks < WATCH_PATIENCE_LOOKS))
        return HOLD_ALL;
    if ((is_patient && (survey->signs[item->parent].has_growing ||
                        awaits_marker(survey, item))) ||
        (survey->has_restless && item->history.changes > CHATTER_LOOKS &&
         item->history.rests < CHATTER_LOOKS))
        return HOLD_MARKERS;
    return HOLD_NOTHING;
}

static void settle(const struct survey *survey, struct item *item)
{
    struct sync *sync = survey->pass->sync;
    const char *why = find_obstacle(survey, item);
    bool is_last = !sync_is_looking(sync);

    item->hold = is_last ? HOLD_NOTHING : find_hold(survey, item);
    if (why != NULL && item->hold == HOLD_NOTHING)
        item->hold = HOLD_MARKERS;
    if (item->hold == HOLD_NOTHING)
        return;
    item->state = ITEM_WAITING;
    if (is_open_log(survey, item))
        item->hold = HOLD_NOTHING;
    if (why != NULL && is_last) {
        sync_tell(sync, sync->from, item->entry.key,
                  "not exported over the old one: %s", why);
        sync_count(sync, SYNC_FAILED, &item->entry);
    } else if (why != NULL && item->history.rests == WATCH_PATIENCE_LOOKS) {
        sync_tell(sync, sync->from, item->entry.key, "not exported yet: %s",
                  why);
    }
}

int settle_all(struct pass *pass)
{
    const struct watch *watch = pass->sync->watch;
    const struct inventory *source = pass->source;
    struct survey survey = {
        .pass = pass,
        .signs = mem_calloc(source->count + 1, sizeof(struct signs))};

    if (survey.signs == NULL)
        return tool_fail_memory("--watch");
    for (size_t i = 0; i < source->count; i++)
        survey_times(&survey, &source->items[i]);
    for (size_t i = 0; i < source->count; i++)
        survey_item(&survey, &source->items[i]);
    for (size_t i = 0; i < watch->lost_count; i++)
        survey_lost(&survey, watch->lost[i]);
    if (watch->is_staged)
        survey_missing(&survey);
    for (size_t i = 0; i < source->count; i++)
        if (source->items[i].state == ITEM_COPY &&
            publish_is_rewrite(&source->items[i]))
            settle(&survey, &source->items[i]);
    /* A name that has just gone may be on its way back. */
    pass->is_incomplete |= watch->has_lost && !watch->is_last;
    free(survey.signs);
    return 0;
}
