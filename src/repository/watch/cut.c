/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Takes a cut, without stopping the program:
 *
 *   1. Hold the files of a listing that differ from the last commit.
 *   2. Capture the young ones: note the length, and set a write mark. Read a
 *      small file. Copy a large one within the cluster if it is rewritten in place.
 *   3. Go round them, and capture again what has changed, until a round finds
 *      nothing. A file that has only grown counts up to its captured length.
 *   4. List the tree again. If the names, the times of all directories and all
 *      other files are the same, the tree had the captured state when that round
 *      began. A listing can show both names of a rename, so those are looked up.
 *
 * Afterwards a file may grow, move or go. If the program overwrites bytes that
 * have no copy, their export notices that by the write mark, and fails.
 */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include <capstan/cache.h>
#include <capstan/commit.h>
#include <capstan/tier.h>

#include "base/array.h"
#include "base/mem.h"
#include "base/rng.h"
#include "transfer/fs/batch.h"
#include "transfer/fs/directory.h"
#include "repository/watch/hold.h"

#define YOUNG_MAX 256 /* beside those that were seen to change in place */
#define SMALL_MAX (64u << 10)
#define ROUNDS_EXACT 8 /* after them, several files may be growing */
#define ROUNDS_MAX 16
#define TICK_US 20000 /* within which a write may leave the time as it is */
#define CHUNK (1u << 20)

uint64_t cut_lowest_write(struct capstan_session *session, uint64_t ino,
                          uint64_t mark)
{
    struct capstan_file *file;
    uint64_t lowest;

    if (mark == 0 ||
        capstan_inode_open(session, ino, CAPSTAN_OPEN_READ, &file, NULL) != 0)
        return 0;
    lowest = directory_lowest_write(file, mark);
    capstan_file_close(&file);
    return lowest;
}

bool cut_has_only_grown(struct capstan_session *session, const struct cut *last,
                        const struct item *item)
{
    const struct item *old = inventory_find(&last->tree, item->entry.key);

    return old != NULL && old->state == ITEM_DONE &&
           old->entry.ino == item->entry.ino &&
           old->entry.size <= item->entry.size && old->mark != 0 &&
           cut_lowest_write(session, old->entry.ino, old->mark) >=
               old->entry.size;
}

void cut_move_mark(struct capstan_session *session, uint64_t ino,
                   uint64_t old_mark, uint64_t new_mark)
{
    struct capstan_file *file;

    if (capstan_inode_open(session, ino, CAPSTAN_OPEN_READ, &file, NULL) != 0)
        return;
    if (old_mark != 0)
        capstan_write_mark_drop(file, old_mark);
    if (new_mark != 0)
        capstan_write_mark_set(file, new_mark);
    capstan_file_close(&file);
}

static int by_youth(const void *a_p, const void *b_p)
{
    const struct item *a = *(struct item *const *)a_p,
                      *b = *(struct item *const *)b_p;

    return (a->entry.ctime_ns < b->entry.ctime_ns) -
           (a->entry.ctime_ns > b->entry.ctime_ns);
}

/* The changed files that are most likely to change again, the youngest first. */
static struct item **find_young(const struct inventory *tree, size_t *count_out)
{
    struct item **young = mem_calloc(tree->count + 1, sizeof(struct item *));
    size_t count = 0;

    for (size_t i = 0; young != NULL && i < tree->count; i++)
        if (tree->items[i].state == ITEM_DUE &&
            tree->items[i].entry.type == FS_FILE &&
            !fs_is_temporary(tree->items[i].entry.key))
            young[count++] = &tree->items[i];
    if (count > 0)
        qsort(young, count, sizeof(struct item *), by_youth);
    *count_out = 0;
    for (size_t i = 0; i < count; i++)
        if (i < YOUNG_MAX || young[i]->history.mark != 0 ||
            young[i]->history.is_open)
            young[(*count_out)++] = young[i];
    return young;
}

/*
 * Capturing.
 */

struct capture {
    struct item *item;
    struct capstan_file *file; /* NULL: it is not watched any more */
    uint64_t version;
    bool is_absent;   /* so it is not read */
    bool has_changed; /* since it was captured */
};

struct taking {
    struct cutter *cutter;
    struct cut *cut;
    struct capture *all;
    size_t count;
};

static int copy_bytes(struct capstan_file *from, struct capstan_file *to,
                      uint64_t offset, uint64_t end)
{
    char *bytes = offset < end ? malloc(CHUNK) : NULL;
    int rc = offset < end && bytes == NULL ? -ENOMEM : 0;

    for (size_t length, done; rc == 0 && offset < end; offset += CHUNK)
        if ((rc = capstan_file_read(from, offset, bytes,
                                    end - offset < CHUNK ? end - offset : CHUNK,
                                    &length)) == 0)
            rc = capstan_file_write(to, offset, bytes, length, &done);
    free(bytes);
    return rc;
}

/* Copy into a file's snapshot what was written since a mark. */
static int refresh_snapshot(struct capstan_session *session,
                            const struct capture *capture, uint64_t mark)
{
    struct held *held = capture->item->held;
    const struct fs_entry *entry = &capture->item->entry;
    uint64_t size = entry->size, done = 0, ino = held->source.ino;
    struct capstan_byte_range *ranges = NULL;
    struct capstan_file *copy = NULL;
    struct capstan_stat st;
    size_t count = 0;
    int rc = capstan_write_mark_get(capture->file, mark, &ranges, &count);

    if (rc == 0)
        rc = capstan_inode_open(
            session, ino, CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE, &copy, NULL);
    for (size_t i = 0; rc == 0 && i < count; i++) {
        uint64_t begin = ranges[i].begin > done ? ranges[i].begin : done;

        done = ranges[i].end > done ? ranges[i].end : done;
        rc = copy_bytes(capture->file, copy, begin, done < size ? done : size);
    }
    if (rc == 0 &&
        (rc = copy_bytes(capture->file, copy, held->source.size, size)) == 0 &&
        (rc = capstan_file_truncate(copy, size)) == 0 &&
        (rc = capstan_file_version(copy, &held->source.version, &st)) == 0)
        held->source.size = size;
    capstan_file_close(&copy);
    free(ranges);
    return rc;
}

static void read_small(const struct capture *capture)
{
    struct held *held = capture->item->held;
    size_t size = capture->item->entry.size, done = 0;

    free(held->bytes);
    held->bytes =
        size <= SMALL_MAX && !capture->is_absent ? malloc(size + 1) : NULL;
    if (held->bytes != NULL &&
        (capstan_file_read(capture->file, 0, held->bytes, size, &done) != 0 ||
         done != size)) {
        free(held->bytes);
        held->bytes = NULL;
    }
}

static int capture_file(struct capstan_session *session,
                        struct capture *capture)
{
    struct item *item = capture->item;
    struct held *held = item->held;
    uint64_t old_mark = item->mark;
    struct capstan_stat st;
    struct fs_entry now;
    int rc = capstan_file_version(capture->file, &capture->version, &st);

    if (rc != 0)
        return rc;
    now = directory_entry(item->entry.key, &st, item->entry.is_followed);
    item->is_moving |=
        capture->has_changed || !fs_is_same_version(&now, &item->entry);
    now.text = item->entry.text;
    now.is_held = true;
    now.version = st.nlink > 0 ? capture->version : CAPSTAN_VERSION_UNKNOWN;
    item->mark = rng_id();
    if (capstan_write_mark_set(capture->file, item->mark) != 0)
        item->mark = 0;
    now.mark = item->mark;
    item->entry = now;
    if (held->source.ino != now.ino) {
        held->source.mtime_ns = now.mtime_ns;
        rc = refresh_snapshot(session, capture, old_mark);
    } else {
        held->source = now;
        read_small(capture);
    }
    if (old_mark != 0)
        capstan_write_mark_drop(capture->file, old_mark);
    /* A save may have begun since the look. */
    if (item->is_moving && !item->is_open) {
        choose_read_mark(session, item);
        item->is_unfinished = item->is_open;
    }
    return rc;
}

static bool needs_snapshot(const struct taking *taking, const struct item *item)
{
    enum commit_kind kind = taking->cut->kind;

    return item->held->bytes == NULL && item->history.is_rewritten &&
           (taking->cutter->is_outrun || kind == COMMIT_ASKED ||
            kind == COMMIT_FORCED) &&
           hold_has_room(taking->cutter, taking->cut);
}

/* A file of save_checkpoint() keeps its last commit whole during the next save,
 * and so need not stand still. */
static int begin_capture(const struct taking *taking, struct capture *capture)
{
    struct sync *sync = taking->cutter->sync;
    struct item *item = capture->item;
    struct held *held = item->held;
    struct capstan_tier_stat tier;
    int rc = capstan_inode_open(sync->session, item->entry.ino,
                                CAPSTAN_OPEN_READ, &capture->file, NULL);

    if (rc == -EACCES) /* its export will say so */
        return 0;
    capture->is_absent =
        sync->options.is_on_demand &&
        capstan_tier_stat(sync->session, item->entry.ino, &tier) == 0 &&
        tier.state == CAPSTAN_ABSENT;
    if (rc != 0 || (rc = capture_file(sync->session, capture)) != 0)
        return rc;
    if (capture->is_absent)
        return 0;
    if (item->entry.size > BATCH_FILE_MAX && held->bytes == NULL)
        held->commit = fs_commit_find(sync->from, &held->source, true);
    if (held->commit.outlives_save)
        capstan_file_close(&capture->file);
    else
        held->commit = (struct fs_commit){.end = 0};
    if (needs_snapshot(taking, item))
        hold_snapshot(taking->cutter, taking->cut, item);
    return 0;
}

/* What a round has found. */
struct round {
    const struct capture *grown; /* a file that has only grown */
    bool has_more_grown, has_rewrite;
};

static int check_all(const struct taking *taking, struct round *round)
{
    for (struct capture *at = taking->all; at < taking->all + taking->count;
         at++) {
        struct item *item = at->item;
        struct capstan_stat st;
        uint64_t version;
        int rc;

        if (at->file == NULL)
            continue;
        if ((rc = capstan_file_version(at->file, &version, &st)) != 0)
            return rc;
        if (!(at->has_changed = version != at->version))
            continue;
        if (directory_lowest_write(at->file, item->mark) < item->entry.size ||
            st.size <= item->entry.size) {
            round->has_rewrite = true;
            inventory_find(&taking->cutter->seen, item->entry.key)
                ->history.is_rewritten = true;
        }
        round->has_more_grown |= round->grown != NULL && round->grown != at;
        round->grown = at;
    }
    return 0;
}

/* A length that was captured between two rounds without a rewrite belongs to the
 * same moment as all files that stood still. @return 0, -EAGAIN or a failure. */
static int settle(const struct taking *taking)
{
    struct round before = {.has_rewrite = true};
    int rc = 0;

    for (unsigned turn = 0; rc == 0 && turn < ROUNDS_MAX; turn++) {
        struct round round = {.grown = NULL};

        if ((rc = check_all(taking, &round)) != 0 || round.grown == NULL)
            return rc;
        if (!round.has_rewrite && !before.has_rewrite &&
            (turn >= ROUNDS_EXACT ||
             (round.grown == before.grown && !round.has_more_grown &&
              !before.has_more_grown)))
            return 0;
        for (size_t i = 0; rc == 0 && i < taking->count; i++)
            if (taking->all[i].has_changed)
                rc = capture_file(taking->cutter->sync->session,
                                  &taking->all[i]);
        before = round;
    }
    return rc == 0 ? -EAGAIN : rc;
}

int64_t cut_top_time(const struct sync *sync)
{
    const char *top = sync->from->top;
    struct capstan_stat st;

    return sync->only == NULL &&
                   capstan_stat(sync->session, *top != '\0' ? top : "/", &st) ==
                       0
               ? st.mtime_ns
               : 0;
}

/* @param top_ns_out  the top's time, after the snapshots were made there.
 * @return 0, -EAGAIN (they do not stand still), or a code of the session. */
static int capture_young(struct cutter *cutter, struct cut *cut,
                         int64_t *top_ns_out)
{
    struct taking taking = {cutter, cut, NULL, 0};
    struct item **young = find_young(&cut->tree, &taking.count);
    int rc = 0;

    taking.all = mem_calloc(taking.count + 1, sizeof(*taking.all));
    if (young == NULL || taking.all == NULL)
        rc = -ENOMEM;
    if (taking.count > 0)
        usleep(TICK_US);
    for (size_t i = 0; rc == 0 && i < taking.count; i++) {
        taking.all[i].item = young[i];
        rc = begin_capture(&taking, &taking.all[i]);
    }
    *top_ns_out = cut_top_time(cutter->sync);
    if (rc == 0)
        rc = settle(&taking);
    for (size_t i = 0; taking.all != NULL && i < taking.count; i++)
        capstan_file_close(&taking.all[i].file);
    free(taking.all);
    free(young);
    return rc;
}

/*
 * The whole tree.
 */

/* A lookup of a rename's old name waits for the end of that rename. */
static bool is_still_named(struct sync *sync, const struct item *item)
{
    struct fs_entry entry = {.key = item->entry.key,
                             .is_followed = item->entry.is_followed};

    return sync->from->ops->stat(sync->from, &entry) == 0 &&
           entry.ino == item->entry.ino;
}

/* Check all names of each inode that has several, and a changed one among them.
 * @return 1 if they are there, 0 if not, or -1. */
static int check_links(struct sync *sync, const struct inventory *tree)
{
    uint64_t *due = mem_calloc(tree->count + 1, sizeof(*due));
    size_t *names = mem_calloc(tree->count + 1, sizeof(*names)), count = 0;
    int rc = due != NULL && names != NULL ? 1 : tool_fail_memory("--watch");

    for (size_t i = 0; rc > 0 && i < tree->count; i++)
        if (tree->items[i].state == ITEM_DUE)
            due[count++] = tree->items[i].entry.ino;
    ARRAY_SORT(due, count, array_by_number);
    for (unsigned turn = 0; turn < 2; turn++) {
        for (size_t i = 0; rc > 0 && i < tree->count; i++) {
            const uint64_t *found = ARRAY_FIND(&tree->items[i].entry.ino, due,
                                               count, array_by_number);

            if (found != NULL && turn == 0)
                names[found - due]++;
            else if (found != NULL && names[found - due] > 1)
                rc = is_still_named(sync, &tree->items[i]);
        }
    }
    free(names);
    free(due);
    return rc;
}

/* True if a file is as at a caught moment, whatever has become of its name. */
static bool is_as_caught(struct sync *sync, const struct inventory *now,
                         const struct item *item)
{
    const struct item *later = inventory_find(now, item->entry.key);
    struct capstan_stat st;
    struct fs_entry entry;

    if (item->entry.type != FS_FILE || item->entry.is_held)
        return !item->is_moving;
    if (later != NULL && later->entry.ino == item->entry.ino)
        return fs_is_same_version(&item->entry, &later->entry);
    if (capstan_inode_stat(sync->session, item->entry.ino, &st) != 0)
        return false;
    entry = directory_entry(item->entry.key, &st, false);
    return fs_is_same_version(&item->entry, &entry);
}

/* @return 1 if a new listing agrees with the cut, 0 if not, or -1. */
static int list_again(struct cutter *cutter, const struct cut *cut,
                      int64_t top_ns)
{
    struct inventory now = {.count = 0};
    int rc = sync_list(cutter->sync, &now) != 0
                 ? -1
                 : cutter->is_caught || now.count == cut->tree.count;

    for (size_t i = 0; rc > 0 && i < cut->tree.count; i++) {
        const struct fs_entry *old = &cut->tree.items[i].entry;

        if (cutter->is_caught)
            rc = is_as_caught(cutter->sync, &now, &cut->tree.items[i]);
        else
            rc = now.items[i].entry.ino == old->ino &&
                 strcmp(old->key, now.items[i].entry.key) == 0 &&
                 (old->is_held || fs_is_temporary(old->key) ||
                  fs_is_same_version(old, &now.items[i].entry));
    }
    inventory_fini(&now);
    if (rc > 0)
        rc = check_links(cutter->sync, &cut->tree);
    return rc > 0 ? cutter->is_caught || cut_top_time(cutter->sync) == top_ns
                  : rc;
}

/* True if the capture has met an open file of which the look knew nothing. */
static bool has_begun_save(const struct cutter *cutter, const struct cut *cut)
{
    for (size_t i = 0; i < cut->tree.count; i++)
        if (cut->tree.items[i].is_open && !cutter->seen.items[i].is_open)
            return true;
    return false;
}

static int fill(struct cutter *cutter, struct cut *cut, bool is_lenient)
{
    int64_t top_ns;
    int rc, agrees;

    if (hold_take(cutter, cut) != 0)
        return -1;
    rc = capture_young(cutter, cut, &top_ns);
    if (rc == -ESTALE || rc == -ENOENT || rc == -ENODATA ||
        (rc == -EAGAIN && !is_lenient))
        return -EAGAIN;
    if (rc != 0 && rc != -EAGAIN)
        return tool_fail(cutter->sync->options.source, "%s",
                         rc == -ENOMEM
                             ? strerror(ENOMEM)
                             : capstan_session_error(cutter->sync->session));
    if (cut->is_tails)
        return 0;
    if (!is_lenient && cut->kind != COMMIT_ASKED && has_begun_save(cutter, cut))
        return -EAGAIN;
    if ((agrees = list_again(cutter, cut, top_ns)) < 0)
        return -1;
    if (rc != 0 || agrees == 0)
        cut->kind = COMMIT_BUSY;
    return agrees > 0 || is_lenient ? 0 : -EAGAIN;
}

static struct cut *cut_create(const struct cutter *cutter,
                              const struct inventory *tree,
                              enum commit_kind kind)
{
    struct cut *cut = mem_calloc(1, sizeof(*cut));

    if (cut == NULL || inventory_copy(tree, &cut->tree) != 0) {
        free(cut);
        tool_error("--watch", "%s", strerror(ENOMEM));
        return NULL;
    }
    cut->kind = kind;
    cut->unread = cutter->sync->unread;
    return cut;
}

int cut_take(struct cutter *cutter, enum commit_kind kind, bool is_lenient,
             struct cut **cut_out)
{
    struct cut *cut;
    int rc;

    choose_find_unfinished(cutter, kind);
    cut = cut_create(cutter, &cutter->seen, kind);
    if ((rc = cut != NULL ? fill(cutter, cut, is_lenient) : -1) != 0) {
        cut_destroy(cutter, &cut, cutter->last);
        return rc;
    }
    for (size_t i = 0; i < cutter->seen.count; i++)
        cutter->seen.items[i].history.is_long_lived |=
            cutter->seen.items[i].is_open;
    cutter->waiting_ns = 0;
    cutter->has_lines = false;
    *cut_out = cut;
    return 0;
}

int cut_take_tails(struct cutter *cutter, struct cut **cut_out)
{
    struct cut *cut = cut_create(cutter, &cutter->last->tree, COMMIT_REST);
    int rc;

    if (cut == NULL)
        return -1;
    cut->is_tails = true;
    cutter->has_lines = false;
    for (struct item *item = cut->tree.items;
         item < cut->tree.items + cut->tree.count; item++) {
        const struct item *now = inventory_find(&cutter->seen, item->entry.key);
        bool is_log = item->state == ITEM_DONE && now != NULL &&
                      now->history.is_text &&
                      now->entry.ino == item->entry.ino &&
                      now->entry.size > item->entry.size;

        item->state = is_log ? ITEM_DUE : ITEM_LEFT;
        item->mark = 0;
        item->history.is_rewritten = false;
    }
    if ((rc = fill(cutter, cut, true)) != 0)
        cut_destroy(cutter, &cut, cutter->last);
    *cut_out = cut;
    return rc;
}

void cut_destroy(struct cutter *cutter, struct cut **cut_p,
                 const struct cut *heir)
{
    struct cut *cut = *cut_p;

    if (cut == NULL)
        return;
    hold_release(cut);
    for (size_t i = 0; heir != NULL && i < cut->tree.count; i++) {
        const struct item *item = &cut->tree.items[i], *same;

        if (item->mark != 0 &&
            ((same = inventory_find(&heir->tree, item->entry.key)) == NULL ||
             same->mark != item->mark))
            cut_move_mark(cutter->sync->session, item->entry.ino, item->mark,
                          0);
    }
    inventory_fini(&cut->tree);
    free(cut);
    *cut_p = NULL;
}
