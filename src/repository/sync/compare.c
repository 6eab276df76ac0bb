/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides whether a file is copied. Besides the two sides it uses their state
 * when they last agreed: the origin of an imported file, or a record.
 *
 *     source      destination
 *     as it was   as it was      unchanged
 *     changed     as it was      copied
 *     any         changed        a conflict, unless an option says who wins
 *     imported    changed, gone  skipped: the cluster has nothing new
 *     no record                  copied if size or time differ, and named
 *
 * An editor that renames leaves a file without a record. So such a file is in
 * conflict too if it is newer than its source, or has come into the cluster's
 * directory after the first sync from that source.
 *
 * Times in whole seconds prove nothing for a file that was copied in its first
 * seconds. Then the bytes are compared, with the other side or the record's checksum.
 * They are also compared if a file may have been renamed over one of the
 * same size and time, unless its record knows its inode. A write in the cluster may leave the time as it was, so a
 * file with a change token is unchanged only if its record has that token.
 */
#include <errno.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/mem.h"
#include "repository/sync/pass.h"
#include "repository/sync/stage_in.h"
#include "repository/tier/origin.h"

#define SECOND ((int64_t)NS_PER_SEC)
#define EARLY_COPY_NS (60 * SECOND) /* from a copy's last read to its name */

#define CHANGED "has changed since it was last synced"
#define NEWER "is newer than its source, and is no copy of it"

struct comparison {
    struct worker *worker;
    struct sync *sync;
    struct item *item;
    bool is_export, is_verifying;
    struct fs_entry inside, outside; /* of a missing one, `key` is NULL */
    bool has_times;                  /* S3 was asked for the file's own */
    struct sync_record record;
    struct record_marks marks;
    bool has_crc; /* compare_bytes() has summed all of the outside file */
    uint32_t crc;
    char path[PASS_PATH_MAX];
};

/* True if size and mtime prove a file unchanged. For whole seconds the time of
 * the copy counts too, which a file of the cluster keeps as its atime. */
static bool has_same_time(const struct pass *pass, const struct item *item)
{
    const struct sync *sync = pass->sync;
    const struct fs_entry *from = &item->entry, *to;

    if (item->there == NULL || item->may_be_renamed ||
        (sync->options.is_verifying && !sync->is_compared) ||
        sync->from->ops->is_flat || sync->to->ops->is_flat)
        return false;
    to = &item->there->entry;
    if (to->type != FS_FILE || from->size != to->size)
        return false;
    if (from->mtime_ns == to->mtime_ns && from->mtime_ns % SECOND != 0)
        return true;
    if (sync->options.is_from_cluster)
        return fs_time_fits(from->mtime_ns, to->mtime_ns) &&
               to->ctime_ns - EARLY_COPY_NS > from->mtime_ns;
    return from->mtime_ns == to->mtime_ns &&
           to->atime_ns - EARLY_COPY_NS > from->mtime_ns;
}

bool compare_looks_same(const struct pass *pass, const struct item *item)
{
    return has_same_time(pass, item) && !item->may_be_moved &&
           !compare_is_changed_since_copy(pass->sync, item) &&
           item->entry.token == CAPSTAN_TOKEN_NONE &&
           item->there->entry.token == CAPSTAN_TOKEN_NONE;
}

bool compare_is_alike(const struct fs_entry *a, const struct fs_entry *b)
{
    return a->type == FS_FILE && b->type == FS_FILE && a->size == b->size &&
           (fs_time_fits(a->mtime_ns, b->mtime_ns) ||
            fs_time_fits(b->mtime_ns, a->mtime_ns));
}

bool compare_is_changed_since_copy(const struct sync *sync,
                                   const struct item *item)
{
    return !sync->options.is_from_cluster && item->entry.type == FS_FILE &&
           item->entry.ctime_ns >
               item->there->entry.atime_ns - FILE_TIME_TICK_NS;
}

static int by_version(const void *a_p, const void *b_p)
{
    const struct file_version *a = a_p, *b = b_p;

    if (a->size != b->size)
        return a->size > b->size ? 1 : -1;
    return (a->mtime_ns > b->mtime_ns) - (a->mtime_ns < b->mtime_ns);
}

/* When the source's top may last have become another directory: by a rename, or
 * as a symbolic link that was replaced. A rename sets a directory's ctime
 * alone, while a change of its names sets its mtime too.
 * @param is_any  count those changes too: they may have followed a rename. */
static int64_t top_renamed_ns(const struct fs *from, bool is_any)
{
    const struct side side = {from->session};
    struct capstan_stat st;
    int64_t link_ns = 0;

    if (side_stat(&side, from->top, false, &st) != 0)
        return 0;
    if (st.type == CAPSTAN_SYMLINK) {
        link_ns = st.ctime_ns;
        side_stat(&side, from->top, true, &st);
    }
    return MAX(link_ns, is_any || st.ctime_ns != st.mtime_ns ? st.ctime_ns : 0);
}

/* When a file may last have got its key: by its own rename, or by that of a
 * directory above it. */
static int64_t renamed_ns(const struct inventory *source,
                          const struct item *item, int64_t top_ns, bool is_any)
{
    int64_t latest_ns = MAX(top_ns, item->entry.ctime_ns);

    while (item->parent < source->count) {
        item = &source->items[item->parent];
        if (is_any || item->entry.ctime_ns != item->entry.mtime_ns)
            latest_ns = MAX(latest_ns, item->entry.ctime_ns);
    }
    return latest_ns;
}

/*
 * True if the source may have been renamed over a file of its size and time.
 * Unpacked files often have one time, and labels one size. A rename of one over
 * another shows only in its ctime, and in the name that has left the source.
 * Clocks may differ, so either sign counts, as far as it does not make every
 * later sync read the file: a comparison renews the ctime of the cluster's
 * file, and an export has its record. Only an export heeds the directories
 * above here; see mark_moved().
 *
 * @param has_twin  only the destination has a file of this size and time.
 * @param top_ns  as top_renamed_ns().
 */
static bool may_be_renamed(const struct pass *pass, const struct item *item,
                           bool has_twin, int64_t top_ns)
{
    const struct fs_entry *from = &item->entry, *to = &item->there->entry;
    const struct sync *sync = pass->sync;

    if (sync->to->ops->is_flat) /* its time is that of the upload */
        return has_twin || renamed_ns(pass->source, item, top_ns, false) >
                               to->mtime_ns + SECOND;
    if (sync->options.is_from_cluster)
        return has_twin || renamed_ns(pass->source, item, top_ns, false) >
                               to->ctime_ns + FILE_TIME_TICK_NS;
    return from->ctime_ns > to->ctime_ns - FILE_TIME_TICK_NS ||
           (has_twin && (pass->is_deleting || from->ctime_ns > to->atime_ns));
}

static const struct fs_entry *inside_of(const struct sync *sync,
                                        const struct item *item)
{
    return sync->options.is_from_cluster ? &item->entry : &item->there->entry;
}

static bool takes_records(const struct fs_entry *inside)
{
    return inside->uid == geteuid() && (inside->mode & S_IWUSR) != 0;
}

/* True unless a file shows that its directory is the one that was synced. A file with
 * several names may lie in both. */
static bool may_be_moved(const struct pass *pass, const struct item *item,
                         int64_t top_ns)
{
    const struct sync *sync = pass->sync;
    const struct fs_entry *inside = inside_of(sync, item);
    bool is_export = sync->options.is_from_cluster;
    struct record_marks marks;
    struct sync_record record;
    char path[PASS_PATH_MAX];

    pass_outside_path(pass, item->entry.key, path);
    if (record_read(sync->session, inside->ino, path, &record, &marks) != 0)
        return true;
    if (marks.has_record && (is_export || record.stamp != 0))
        return item->entry.nlink > 1 ||
               (!is_export && record.stamp != file_stamp_of(&item->entry));
    return takes_records(inside) &&
           ((marks.has_others && !marks.has_record) ||
            renamed_ns(pass->source, item, top_ns, true) >
                item->there->entry.ctime_ns - FILE_TIME_TICK_NS);
}

/* Flag the files whose directory may have taken another's place. To read every record
 * would be slow, so each directory's oldest decides: a killed sync has not renewed it. */
static int mark_moved(struct pass *pass)
{
    const struct inventory *source = pass->source;
    struct item **oldest = mem_calloc(source->count + 1, sizeof(struct item *)),
                *behind = source->items + source->count;
    int64_t top_ns = top_renamed_ns(pass->sync->from, true);

    if (oldest == NULL)
        return tool_fail_memory("sync");
    for (struct item *item = source->items; item < behind; item++)
        if (item->state == ITEM_DUE && item->there != NULL &&
            compare_is_alike(&item->entry, &item->there->entry) &&
            (oldest[item->parent] == NULL ||
             inside_of(pass->sync, item)->ctime_ns <
                 inside_of(pass->sync, oldest[item->parent])->ctime_ns))
            oldest[item->parent] = item;
    for (size_t i = 0; i <= source->count && !tool_interrupted(); i++)
        if (oldest[i] != NULL && !may_be_moved(pass, oldest[i], top_ns))
            oldest[i] = NULL;
    for (struct item *item = source->items; item < behind; item++)
        item->may_be_moved = oldest[item->parent] != NULL;
    free(oldest);
    return 0;
}

int compare_mark_renamed(struct pass *pass)
{
    const struct fs *from = pass->sync->from;
    int64_t top_ns = from->session != NULL && pass->there.count > 0
                         ? top_renamed_ns(from, false)
                         : 0;
    struct file_version *left = NULL;
    size_t count = 0, room = 0;

    for (size_t i = 0; i < pass->there.count; i++) {
        const struct item *item = &pass->there.items[i];

        if (item->state != ITEM_DUE || item->entry.type != FS_FILE)
            continue;
        if (mem_reserve(&left, &room, count + 1, sizeof(*left)) != 0) {
            free(left);
            return tool_fail_memory("sync");
        }
        left[count++] = file_version_of(&item->entry);
    }
    ARRAY_SORT(left, count, by_version);
    for (size_t i = 0; i < pass->source->count; i++) {
        struct item *item = &pass->source->items[i];
        struct file_version own;

        if (item->there == NULL || item->there->entry.type != FS_FILE)
            continue;
        own = file_version_of(&item->there->entry);
        item->may_be_renamed = may_be_renamed(
            pass, item, ARRAY_FIND(&own, left, count, by_version) != NULL,
            top_ns);
    }
    free(left);
    return pass->there.count == 0 || from->ops->is_flat ||
                   pass->sync->import != NULL
               ? 0
               : mark_moved(pass);
}

static bool is_inward_copy(const struct sync *sync)
{
    return !sync->options.is_from_cluster && sync->import == NULL;
}

void compare_read_first_sync(struct pass *pass)
{
    struct sync *sync = pass->sync;
    struct record_marks marks;
    struct sync_record record;

    if (is_inward_copy(sync) && pass->there.count > 0 &&
        record_read(sync->session, stage_in_top(sync->to), pass->outside,
                    &record, &marks) == 0 &&
        marks.has_record)
        pass->first_sync_ns = record.inside.mtime_ns;
}

void compare_write_first_sync(struct pass *pass)
{
    const struct sync_record record = {.inside.mtime_ns =
                                           (int64_t)clock_wall(clock_real())};
    struct sync *sync = pass->sync;

    if (is_inward_copy(sync) && pass->first_sync_ns == 0 &&
        !sync->options.is_dry && sync->options.shares == 0 &&
        sync->only == NULL && !sync_is_stopped(sync))
        record_write(sync->session, stage_in_top(sync->to), pass->outside,
                     &record, true);
}

static int leave_unchanged(struct sync *sync, struct item *item)
{
    item->state = ITEM_DONE;
    sync_count(sync, SYNC_UNCHANGED, &item->entry);
    return 0;
}

/* Leave an item uncopied, and count it as skipped.
 * @param why  for the message; NULL: an option has asked for it. */
static int skip(struct worker *worker, struct item *item, const char *why)
{
    struct sync *sync = worker->pass->sync;

    if (why != NULL && sync->options.shares == 0)
        sync_tell(sync, worker->to, item->entry.key,
                  "skipped: has %s since it came into the cluster, where it "
                  "has not changed",
                  why);
    item->state = ITEM_LEFT;
    sync_count(sync, SYNC_SKIPPED, &item->entry);
    return 0;
}

static int copy(struct item *item, const char *loss)
{
    item->state = ITEM_COPY;
    item->loss = loss;
    return 0;
}

static const char *name_remedy(const struct sync *sync, const struct item *item)
{
    if (item->there == NULL)
        return "with --overwrite the source wins";
    return sync->is_of_run ? "move it away to let this job's file be exported"
                           : "with --overwrite the source wins, with --update "
                             "the newer file";
}

int compare_conflict(struct worker *worker, struct item *item, const char *what)
{
    struct sync *sync = worker->pass->sync;

    /* One conflict must not stop all commits. They set the other file aside. */
    if (sync->options.is_watching && !sync->options.is_updating) {
        item->is_foreign = true;
        return copy(item, NULL);
    }
    item->state = ITEM_FAILED;
    item->is_conflict = true;
    if (sync->options.shares > 0)
        return 0;
    if (!sync->is_adopting)
        sync_tell(sync, worker->to, item->entry.key,
                  "conflict: %s, and is left alone; %s", what,
                  name_remedy(sync, item));
    sync_count(sync, SYNC_CONFLICT, &item->entry);
    return -1;
}

/*
 * Mark the record of a file whose change token is another one. If the file was
 * sealed since, or the record has no token, nothing points to a write: then only
 * an export compares the bytes, once. @return false if it is not marked.
 */
static bool heed_token(struct sync_record *record, uint32_t now, bool is_export)
{
    bool is_known = record->token != CAPSTAN_TOKEN_SEALED;

    if (now == record->token || (!is_known && now == CAPSTAN_TOKEN_NONE))
        return false;
    if (is_known && now != CAPSTAN_TOKEN_SEALED)
        return record->is_touched = true;
    return is_export && record->is_export && (record->is_racy = true);
}

/* Check whether a file in the cluster has changed since its record.
 * @param is_newer  the answer for a file without a record.
 * @return 1, 0 or -1. */
static int has_changed_inside(struct worker *worker,
                              const struct fs_entry *inside, bool is_newer)
{
    char path[PASS_PATH_MAX];
    struct record_marks marks;
    struct sync_record record;
    int rc;

    pass_outside_path(worker->pass, inside->key, path);
    rc = record_read(worker->session, inside->ino, path, &record, &marks);
    if (rc != 0)
        return pass_fail_inside(worker, inside->key, rc);
    if (!marks.has_record)
        return is_newer;
    heed_token(&record, inside->token, false);
    return record.is_touched || inside->size != record.inside.size ||
           inside->mtime_ns != record.inside.mtime_ns;
}

/* Decide whether to copy a symbolic link. It has no record, but its copy gets
 * its time. */
static int compare_link(struct worker *worker, struct item *item)
{
    struct sync *sync = worker->pass->sync;
    const struct sync_options *options = &sync->options;
    const struct fs_entry *to =
        item->there != NULL ? &item->there->entry : NULL;
    bool is_newer = to != NULL && to->mtime_ns > item->entry.mtime_ns;

    if (to != NULL && to->type == FS_SYMLINK &&
        strcmp(to->text, item->entry.text) == 0)
        return leave_unchanged(sync, item);
    if (to == NULL || options->is_overwriting)
        return copy(item, NULL);
    if (options->is_updating)
        return is_newer ? skip(worker, item, NULL) : copy(item, NULL);
    if (is_newer && options->is_from_cluster)
        return compare_conflict(worker, item,
                                "is newer than the cluster's link");
    /* Whoever asks for an earlier commit wants its links. */
    if (is_newer && options->commit == 0 && to->type != FS_FILE)
        return compare_conflict(worker, item, NEWER);
    if (!options->is_from_cluster && to->type == FS_FILE) {
        int rc = has_changed_inside(worker, to, is_newer);

        if (rc != 0)
            return rc > 0 ? compare_conflict(worker, item, CHANGED) : -1;
    }
    return copy(item, to->type != FS_SYMLINK ? "was no symbolic link"
                      : is_newer             ? "was newer than its source"
                                             : NULL);
}

static struct fs *outside_of(const struct comparison *c)
{
    return c->is_export ? c->worker->to : c->worker->from;
}

/* Get an S3 object's own mtime, once: a listing has the time of the upload.
 * @return 0 or -1. */
static int ask_times(struct comparison *c)
{
    struct fs *repo = outside_of(c);
    struct fs_entry entry = c->outside;
    int rc = 0;

    if (repo->ops->is_flat && !c->has_times &&
        (rc = repo->ops->stat(repo, &entry)) == 0)
        c->outside.mtime_ns = entry.mtime_ns;
    c->has_times = true;
    return rc == 0 || rc == -ENOENT ? 0 : sync_fail(c->sync, repo);
}

static bool is_outside(const struct comparison *c,
                       const struct file_version *was)
{
    struct file_version now = file_version_of(&c->outside);

    return c->outside.type == FS_FILE && now.size == was->size &&
           (was->etag != 0 ? was->etag == now.etag
            : outside_of(c)->ops->is_flat
                ? was->mtime_ns == now.mtime_ns
                : fs_time_fits(was->mtime_ns, now.mtime_ns));
}

static bool is_inside_as_recorded(const struct comparison *c)
{
    return c->marks.has_record && !c->record.is_touched &&
           c->inside.size == c->record.inside.size &&
           c->inside.mtime_ns == c->record.inside.mtime_ns;
}

static bool is_outside_as_recorded(const struct comparison *c)
{
    return c->marks.has_record && is_outside(c, &c->record.outside);
}

/* True if the outside file is the one that the recorded export was to replace:
 * that export may not have taken place. */
static bool is_outside_as_before(const struct comparison *c)
{
    return c->marks.has_record && c->record.has_replaced &&
           is_outside(c, &c->record.replaced);
}

/* Compare both files by checksum; checkpoint files by their last commits.
 * @return 1: the same, 0: different, or -1. */
static int compare_bytes(struct comparison *c)
{
    struct fs *inside = c->is_export ? c->worker->from : c->worker->to;
    struct fs_entry in = c->inside, out = c->outside;
    uint32_t in_sum = 0, out_sum = 0;
    struct fs_commit commit;

    if (c->item->there->entry.type != FS_FILE || in.size != out.size)
        return 0;
    commit = fs_commit_find(inside, &in, false);
    if (fs_commit_sum(inside, &in, &commit, &in_sum) != 0)
        return sync_fail(c->sync, inside);
    if (commit.end != 0)
        commit = fs_commit_find(outside_of(c), &out, false);
    if (fs_commit_sum(outside_of(c), &out, &commit, &out_sum) != 0)
        return sync_fail(c->sync, outside_of(c));
    c->has_crc = commit.end == 0;
    c->crc = out_sum;
    return in_sum == out_sum;
}

static int keep_record(struct comparison *c, const struct sync_record *record)
{
    int rc = c->sync->options.is_dry
                 ? 0
                 : record_write(c->worker->session, c->inside.ino, c->path,
                                record, c->marks.is_crowded);

    return rc == 0 ? 0 : pass_fail_inside(c->worker, c->inside.key, rc);
}

/* Write a sync record that both files are equal, and count them unchanged.
 * @param is_racy  as it was before the two were compared. */
static int record_agreement(struct comparison *c, bool is_racy)
{
    const struct sync_record record = {
        .is_export = c->marks.has_record ? c->record.is_export : c->is_export,
        .is_racy = is_racy,
        .inside = file_version_of(&c->inside),
        .outside = file_version_of(&c->outside),
        .token = c->inside.token,
        .has_crc = c->has_crc,
        .crc = c->crc,
        .stamp = c->is_export ? c->record.stamp : file_stamp_of(&c->outside)};

    return keep_record(c, &record) == 0 ? leave_unchanged(c->sync, c->item)
                                        : -1;
}

/* Compare a file's origin with the outside file. The origin's repository may
 * end at any slash of the path. */
static enum origin_match match_origin(struct comparison *c,
                                      const struct capstan_origin *has)
{
    struct fs_entry entry = c->outside.key != NULL
                                ? c->outside
                                : (struct fs_entry){.key = "", .text = ""};
    enum origin_match match = ORIGIN_OTHER;
    struct capstan_origin here;

    origin_of(outside_of(c), &entry,
              &here); /* the version is set in any case */
    for (const char *slash = c->path;
         match == ORIGIN_OTHER && (slash = strchr(slash, '/')) != NULL;
         slash++) {
        snprintf(here.repository, sizeof(here.repository), "%.*s",
                 slash > c->path ? (int)(slash - c->path) : 1, c->path);
        snprintf(here.key, sizeof(here.key), "%s", slash + 1);
        match = origin_compare(has, &here);
    }
    return match == ORIGIN_SAME &&
                   (c->outside.key == NULL || c->outside.size != c->inside.size)
               ? ORIGIN_OLDER
               : match;
}

/* True if the destination's links still lead to the file's origin, and that has
 * its bytes. An import with --copy-links has followed those links. */
static bool is_origin_behind_links(struct comparison *c,
                                   const struct capstan_origin *has)
{
    struct comparison followed = *c;
    struct fs *repo = outside_of(c);
    uint32_t sum = 0;

    followed.outside =
        (struct fs_entry){.key = c->inside.key, .is_followed = true};
    return c->is_export && !repo->ops->is_flat &&
           repo->ops->stat(repo, &followed.outside) == 0 &&
           match_origin(&followed, has) == ORIGIN_SAME &&
           (!c->is_verifying ||
            (fs_stream(c->worker->from, &followed.inside, fs_sum_chunk, &sum) ==
                 0 &&
             fs_verify(repo, &followed.outside, c->inside.size, sum) == 0));
}

static bool is_newer_there(const struct comparison *c)
{
    return c->is_export ? c->outside.mtime_ns > c->inside.mtime_ns
                        : c->inside.mtime_ns > c->outside.mtime_ns;
}

/* Handle a destination that has changed since the two sides last agreed: copy,
 * skip, or report a conflict. */
static int settle_conflict(struct comparison *c, const char *what)
{
    const struct sync_options *options = &c->sync->options;
    bool is_stale = c->is_export && is_inside_as_recorded(c);
    int rc;

    if (options->is_overwriting ||
        (options->is_updating && c->outside.key != NULL))
        return copy(c->item, c->outside.key != NULL && !options->is_overwriting
                                 ? "had changed, but was older"
                                 : NULL);
    rc = c->outside.key != NULL ? compare_bytes(c) : 0;
    if (rc != 0)
        return rc > 0 ? copy(c->item, NULL) : -1;
    if (is_stale && !c->record.is_export && options->is_watching)
        return skip(c->worker, c->item,
                    c->outside.key != NULL ? "changed" : "been removed");
    return compare_conflict(c->worker, c->item, what);
}

/* Leave a newer destination alone. A rescue purges its source, so there a file
 * whose bytes are nowhere else is a conflict. */
static int keep_newer(struct comparison *c)
{
    int rc =
        c->sync->is_of_run && !is_inside_as_recorded(c) ? compare_bytes(c) : 1;

    if (rc != 0)
        return rc > 0 ? skip(c->worker, c->item, NULL) : -1;
    return compare_conflict(c->worker, c->item,
                            "is newer than this job's file");
}

/* True if the outside file fits its record only in whole seconds, and was last changed
 * within those: so would a file that has been written over the export. */
static bool is_rounded_early(const struct comparison *c)
{
    const struct fs_entry *now = &c->outside;

    return !outside_of(c)->ops->is_flat &&
           now->mtime_ns != c->record.outside.mtime_ns &&
           now->mtime_ns % SECOND == 0 && now->ctime_ns >= now->mtime_ns &&
           now->ctime_ns - FILE_TIME_RACY_NS < now->mtime_ns;
}

/* Export over a file that has its recorded size and time. In whole seconds these
 * may hide an edit, which the record's checksum shows. */
static int replace_recorded(struct comparison *c)
{
    struct fs *repo = outside_of(c);
    int rc;

    if (repo->ops->is_flat || c->outside.mtime_ns % SECOND != 0 ||
        !(c->record.is_racy || is_rounded_early(c)) ||
        c->sync->options.is_overwriting)
        return copy(c->item, NULL);
    if (!c->record.has_crc)
        return copy(
            c->item,
            "its time cannot show an edit in the second of its last sync");
    rc = fs_verify(repo, &c->outside, c->outside.size, c->record.crc);
    if (rc == -EBADMSG)
        return settle_conflict(c, CHANGED);
    return rc == 0 ? copy(c->item, NULL) : sync_fail(c->sync, repo);
}

/* True if the cluster's file lacks a record, although its owner's sync would have left one. */
static bool has_come_since(const struct comparison *c)
{
    int64_t first_ns = c->worker->pass->first_sync_ns;

    return first_ns != 0 && c->marks.is_read && c->inside.ctime_ns > first_ns &&
           (c->inside.mode & S_IWUSR) != 0;
}

/* Decide between copy, skip and conflict for two files that differ. */
static int choose(struct comparison *c)
{
    bool is_before = is_outside_as_before(c),
         is_same = is_outside_as_recorded(c);

    if (c->sync->options.is_updating && is_newer_there(c))
        return keep_newer(c);
    if (!c->marks.has_record) {
        if (c->sync->options.is_overwriting || c->sync->options.is_updating)
            return copy(c->item, NULL);
        if (is_newer_there(c) || has_come_since(c))
            return settle_conflict(c, is_newer_there(c) ? NEWER : CHANGED);
        return copy(c->item, "no earlier sync of it is on record");
    }
    if (c->is_export && is_same)
        return replace_recorded(c);
    if (c->is_export && is_before)
        return copy(c->item, "it was as before the last sync");
    if (!c->is_export && is_inside_as_recorded(c) && (is_same || !is_before))
        return copy(c->item, NULL);
    return settle_conflict(c, CHANGED);
}

/* True if equal sizes and times do not prove that the files are equal. */
static bool is_in_doubt(const struct comparison *c, bool is_as_recorded)
{
    const struct fs_entry *from = c->is_export ? &c->inside : &c->outside;
    const struct fs_entry *to = c->is_export ? &c->outside : &c->inside;

    /* A record follows the cluster's file through a rename. */
    if (c->item->may_be_renamed && !(is_as_recorded && c->is_export))
        return true;
    if (is_as_recorded)
        return c->record.is_racy || is_rounded_early(c) ||
               (is_outside_as_before(c) &&
                (!outside_of(c)->ops->is_flat ||
                 c->inside.token != CAPSTAN_TOKEN_NONE));
    if (c->marks.has_record)
        return true;
    if (outside_of(c)->ops->is_flat && from->mtime_ns != to->mtime_ns)
        return true;
    return c->outside.mtime_ns % SECOND == 0 && to->ctime_ns != 0 &&
           to->ctime_ns - EARLY_COPY_NS < from->mtime_ns &&
           to->ctime_ns + EARLY_COPY_NS > from->mtime_ns;
}

static int compare_alike(struct comparison *c, bool is_as_recorded)
{
    bool is_flat = outside_of(c)->ops->is_flat;
    bool is_doubted = is_in_doubt(c, is_as_recorded);
    bool is_racy = !is_flat && file_time_is_racy(c->outside.mtime_ns);
    int rc = is_doubted || c->is_verifying ? compare_bytes(c) : 1;

    if (rc < 0)
        return -1;
    if (rc > 0 && (is_doubted || (is_flat && (!is_as_recorded ||
                                              c->record.outside.etag == 0))))
        return record_agreement(c, is_racy);
    if (rc > 0)
        return leave_unchanged(c->sync, c->item);
    if (!is_doubted) /* --verify has found damage */
        return copy(c->item, "had other bytes, with the same size and time");
    if (!is_as_recorded)
        return choose(c);
    if (is_rounded_early(c) && !is_outside_as_before(c))
        return settle_conflict(c, CHANGED);
    /* The source of the recorded copy has changed, but has kept its time. */
    if (c->record.is_export != c->is_export)
        return settle_conflict(c, CHANGED);
    return c->is_export ? replace_recorded(c) : copy(c->item, NULL);
}

static int compare_imported(struct comparison *c, enum origin_match match,
                            const struct capstan_tier_stat *tier)
{
    /* The source may have other bytes than the cluster, under its size and time. */
    bool is_doubted =
        !c->is_export && tier->state == CAPSTAN_SEALED &&
        c->outside.ctime_ns > MAX(c->inside.ctime_ns, tier->fetched_ns);
    bool has_bytes = tier->state != CAPSTAN_ABSENT || tier->size == 0;
    int rc = 1;

    if (match == ORIGIN_SAME && (c->is_verifying || is_doubted))
        rc = compare_bytes(c);
    if (rc < 0)
        return -1;
    if (match == ORIGIN_SAME && rc > 0)
        return is_doubted ? record_agreement(c, false)
                          : leave_unchanged(c->sync, c->item);
    if (!c->is_export || c->sync->options.is_overwriting ||
        (c->outside.key == NULL && c->item->is_arrived && has_bytes))
        return copy(c->item, NULL);
    return skip(c->worker, c->item,
                c->outside.key != NULL ? "changed" : "been removed");
}

/* Decide on a file that is missing outside. It is copied, unless an earlier
 * sync brought it from there and the repository is not empty: that is a
 * conflict. */
static int compare_missing(struct comparison *c)
{
    bool was_missed = c->record.is_missed;

    c->item->is_arrived &= !(c->sync->is_adopting && was_missed);
    if (!is_inside_as_recorded(c) || c->record.is_export ||
        c->worker->pass->there.count == 0 || c->item->is_arrived)
        return copy(c->item, NULL);
    c->record.is_missed = true;
    if (!was_missed && keep_record(c, &c->record) != 0)
        return -1;
    return settle_conflict(c, "has been removed since it was last synced");
}

static bool has_name(const char *key, const char *const *patterns)
{
    while (*patterns != NULL && fnmatch(*patterns, basename(key), 0) != 0)
        patterns++;
    return *patterns != NULL;
}

static bool is_log(const char *key)
{
    static const char *const names[] = {"*.log",   "*.log.[0-9]*",
                                        "*.out",   "*.err",
                                        "log",     "log.txt",
                                        "*stdout", "*stderr",
                                        "*.wandb", "events.out.tfevents.*",
                                        NULL};

    return has_name(key, names);
}

/* True for the name of a text file of rows, unless it is a part of a save. */
static bool is_table(const char *key)
{
    static const char *const names[] = {"*.jsonl", "*.ndjson", "*.csv",
                                        "*.tsv",   "*.txt",    NULL};
    static const char *const parts[] = {"part-*",
                                        "*shard*",
                                        "*-of-*",
                                        "latest_checkpointed_iteration.txt",
                                        "commit_success.txt",
                                        NULL};

    return has_name(key, names) && !has_name(key, parts);
}

static int compare_files(struct comparison *c)
{
    struct capstan_tier_stat tier = {.has_origin = false};
    enum origin_match match = ORIGIN_OTHER;
    bool is_as_recorded;
    int rc = record_read(c->worker->session, c->inside.ino, c->path, &c->record,
                         &c->marks);
    bool may_be_written = rc == 0 && c->marks.has_record &&
                          heed_token(&c->record, c->inside.token, c->is_export);

    c->item->may_be_renamed |=
        !c->is_export && c->marks.has_record && c->record.stamp != 0
            ? c->record.stamp != file_stamp_of(&c->outside)
            : c->item->may_be_moved && takes_records(&c->inside);
    if (rc == 0 && !may_be_written && !is_outside_as_before(c) &&
        has_same_time(c->worker->pass, c->item))
        return leave_unchanged(c->sync, c->item);
    /* Every preemption cuts a job's metrics short, and must not stop its requeue. */
    c->item->is_open = c->marks.is_open && !is_log(c->inside.key) &&
                       !(c->marks.is_killed && is_table(c->inside.key));
    c->item->is_crowded = c->marks.is_crowded;
    c->item->lacks_acl = c->is_export && c->marks.lacks_acl;
    if (rc == 0 && (!is_inside_as_recorded(c) ||
                    (c->sync->options.is_on_demand &&
                     (!is_outside_as_recorded(c) || is_in_doubt(c, true)))))
        rc = capstan_tier_stat(c->worker->session, c->inside.ino, &tier);
    if (rc != 0 && rc != -EACCES && rc != -ENOENT && rc != -ESTALE)
        return pass_fail_inside(c->worker, c->inside.key, rc);
    /* Under a soft seal, a file that is here is an ordinary one. */
    if (rc == 0 && tier.has_origin && origin_is_import(&tier.origin) &&
        (!tier.is_soft || tier.state == CAPSTAN_ABSENT))
        match = match_origin(c, &tier.origin);
    if (match == ORIGIN_OLDER && is_origin_behind_links(c, &tier.origin)) {
        c->item->state =
            ITEM_LEFT; /* it needs no directory: that may be a link */
        sync_count(c->sync, SYNC_UNCHANGED, &c->item->entry);
        return 0;
    }
    if (match != ORIGIN_OTHER)
        return compare_imported(c, match, &tier);
    if (c->outside.key == NULL)
        return compare_missing(c);
    is_as_recorded = is_inside_as_recorded(c) && c->record.outside.etag != 0 &&
                     is_outside_as_recorded(c);
    if (!is_as_recorded && ask_times(c) != 0)
        return -1;
    is_as_recorded = is_inside_as_recorded(c) && is_outside_as_recorded(c);
    if (is_as_recorded ||
        (c->outside.type == FS_FILE && c->inside.size == c->outside.size &&
         fs_time_fits(c->inside.mtime_ns, c->outside.mtime_ns)))
        return compare_alike(c, is_as_recorded);
    return choose(c);
}

/* Fail a replacement while a program is rewriting the file. A commit has
 * its own rule. A checkpoint file's first save counts as such a rewrite. */
static int check_closed(const struct comparison *c)
{
    const struct sync_options *options = &c->sync->options;
    struct item *item = c->item;

    if (item->state == ITEM_COPY && c->is_export &&
        c->outside.size > CHECKPOINT_BEGIN &&
        fs_commit_is_pending(c->worker->from, &c->inside))
        item->is_open |=
            fs_commit_find(c->worker->to, &c->outside, false).end != 0;
    if (item->state != ITEM_COPY || !item->is_open || item->there == NULL ||
        c->sync->is_committing || options->is_overwriting)
        return 0;
    item->state = ITEM_FAILED;
    fs_fail(c->is_export ? c->worker->from : c->worker->to, -ESTALE,
            item->entry.key, COMPARE_NOT_CLOSED);
    return sync_fail(c->sync, c->is_export ? c->worker->from : c->worker->to);
}

int compare_item(struct worker *worker, void *job)
{
    struct item *item = job;
    struct comparison c = {.worker = worker, .item = item};
    struct fs_entry there = {.key = NULL, .text = ""};

    item->state = ITEM_FAILED;
    if (worker == NULL)
        return -1;
    c.sync = worker->pass->sync;
    c.is_verifying = c.sync->options.is_verifying && !c.sync->is_compared;
    if (c.sync->import != NULL)
        return c.sync->import->compare(c.sync, worker->session, worker->to,
                                       item);
    if (item->entry.type == FS_SYMLINK)
        return compare_link(worker, item);
    if (compare_looks_same(worker->pass, item))
        return leave_unchanged(c.sync, item);
    if (item->there != NULL)
        there = item->there->entry;
    c.is_export = c.sync->options.is_from_cluster;
    if (!c.is_export && there.type != FS_FILE)
        return there.mtime_ns > item->entry.mtime_ns &&
                       !c.sync->options.is_overwriting &&
                       !c.sync->options.is_updating &&
                       c.sync->options.commit == 0
                   ? compare_conflict(worker, item, NEWER)
                   : copy(item, "was no regular file");
    c.inside = c.is_export ? item->entry : there;
    c.outside = c.is_export ? there : item->entry;
    if (item->stored != NULL)
        c.outside.key = item->stored;
    pass_outside_path(worker->pass, item->entry.key, c.path);
    return compare_files(&c) == 0 ? check_closed(&c) : -1;
}
