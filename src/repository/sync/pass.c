/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One pass:
 *
 *   1. List the destination, and match the source's items with its own.
 *   2. Check what --delete would take. Workers compare the files that the
 *      listings leave in doubt.
 *   3. Remove what is in the way, and make the directories.
 *   4. Copy files and links, and give the new directories their names.
 *   5. Delete the rest, if all else is copied: an old checkpoint goes only when
 *      the new one is there.
 *
 * Nothing is written below a name that is not a directory in the destination,
 * so a symbolic link there cannot lead a file out of it.
 */
#include "repository/sync/pass.h"

#include <argz.h>
#include <errno.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>

#include "admin/deploy/hosts.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "console/tool.h"
#include "transfer/fs/directory.h"
#include "transfer/fs/side.h"
#include "transfer/fs/walk.h"
#include "repository/sync/helpers.h"
#include "repository/sync/stage_in.h"
#include "repository/tier/origin.h"

constexpr unsigned PASSES_MAX = 10; /* of a sync that others overtake */

struct fs *pass_reopen(const struct fs *repo, struct capstan_session *session)
{
    return repo->ops->is_flat ? fs_s3_clone(repo)
                              : directory_open(repo->session ? session : NULL,
                                               repo->top, repo->is_stopped);
}

/* Build a worker and its copier. An import replaces only files that it has
 * made, so it guards no origins. */
static struct worker worker_of(struct pass *pass,
                               struct capstan_session *session, struct fs *from,
                               struct fs *to)
{
    struct sync *sync = pass->sync;

    return (struct worker){
        .pass = pass,
        .session = session,
        .from = from,
        .to = to,
        .copier = {
            .from = from,
            .to = to,
            .progress = &sync->progress,
            .guard = {.index = sync->import == NULL ? &pass->origins : NULL,
                      .session = session,
                      .repo = sync->evictor != NULL ? to : NULL,
                      .writer = sync->writer},
            .is_summing = true,
            .is_forced = sync->options.is_overwriting,
            .announce = transfer_tell_loss,
            .delegate = sync->helpers != NULL ? helpers_copy : NULL,
            .ctx = sync}};
}

/* Create a thread's worker. An import reads no file, so it gets no source. */
static int worker_create(void *ctx, struct capstan_session *session,
                         void **state_out)
{
    struct worker *worker = *state_out = mem_calloc(1, sizeof(*worker));
    struct pass *pass = ctx;
    struct sync *sync = pass->sync;

    if (worker != NULL) {
        *worker = worker_of(pass, session, pass_reopen(sync->from, session),
                            pass_reopen(sync->to, session));
        if (worker->from != NULL && worker->to != NULL) {
            worker->to->hidden = sync->to->hidden;
            return 0;
        }
    }
    return tool_fail_memory("sync");
}

static void worker_destroy(void *thread_state)
{
    struct worker *worker = thread_state;

    if (worker == NULL)
        return;
    fs_close(worker->from);
    fs_close(worker->to);
    copier_fini(&worker->copier);
    free(worker);
}

static int work(void *ctx, struct capstan_session *session, void *thread_state,
                void *job)
{
    struct pass *pass = ctx;

    if (!sync_is_stopped(pass->sync))
        return pass->work(thread_state, job);
    pass->work(NULL, job);
    return -1;
}

static void drop(void *ctx, void *job)
{
    ((struct pass *)ctx)->work(NULL, job);
}

static uint64_t weigh(void *ctx, const void *job)
{
    const struct pass *pass = ctx;

    return pass->batching != NULL ? pass->batching->weigh(pass->sync, job)
                                  : POOL_ALONE;
}

static int work_many(void *ctx, struct capstan_session *session,
                     void *thread_state, void **jobs, size_t count)
{
    struct pass *pass = ctx;

    if (!sync_is_stopped(pass->sync))
        return pass->batching->work(thread_state, jobs, count);
    for (size_t i = 0; i < count; i++)
        drop(pass, jobs[i]);
    return -1;
}

/* The number of workers. Helpers need enough files under way to stay busy. */
static unsigned count_workers(const struct sync *sync)
{
    const struct hosts *hosts = helpers_hosts(sync);
    unsigned count =
        (unsigned)sync->options.jobs + (hosts != NULL ? 2 * hosts->count : 0);

    return count < POOL_JOBS_MAX ? count : POOL_JOBS_MAX;
}

void pass_add(struct pass *pass, pass_job_fn *job_fn, void *job)
{
    struct sync *sync = pass->sync;

    if (pass->work != job_fn)
        pass->work = job_fn;
    if (pass->pool != NULL || pool_start(&pass->ops, count_workers(sync),
                                         sync->session, &pass->pool) == 0) {
        pool_add(pass->pool, job);
        return;
    }
    pass->is_failed = true;
    job_fn(NULL, job);
}

void pass_wait(struct pass *pass)
{
    if (pass->pool != NULL && pool_wait(pass->pool) != 0)
        pass->is_failed = true;
}

void pass_outside_path(const struct pass *pass, const char *key, char *path)
{
    snprintf(path, PASS_PATH_MAX, "%s/%s", pass->outside, key);
}

int pass_fail_inside(struct worker *worker, const char *key, int code)
{
    struct sync *sync = worker->pass->sync;
    struct fs *inside =
        sync->options.is_from_cluster ? worker->from : worker->to;

    fs_fail(inside, code, key, "%s",
            side_cause(&(struct side){worker->session}, code));
    return sync_fail(sync, inside);
}

/* Fail an item that can never become a file. It holds no directory back. */
static void refuse(struct pass *pass, struct item *item, const char *cause)
{
    fs_fail(pass->sync->from, -EINVAL, item->entry.key, "%s", cause);
    sync_fail(pass->sync, pass->sync->from);
    item->state = ITEM_LEFT;
    pass->is_failed = true;
}

/* True if this host copies the item, with --hosts. Bad names, conflicts and large
 * files are left to the controlling host. */
static bool is_of_share(const struct sync *sync, const struct item *item)
{
    const char *key = item->entry.key;

    return item->entry.type == FS_FILE && fs_key_is_valid(key) &&
           crc32c(0, key, strlen(key)) % 65521 % sync->options.shares ==
               sync->options.share &&
           !sync_is_large(sync, &item->entry) && item->obstacle == NULL &&
           (item->there == NULL || item->there->entry.type == FS_FILE);
}

/* True if the source, in S3, also has a directory of this name. */
static bool is_second(const struct pass *pass, const struct item *item)
{
    return item > pass->source->items &&
           strcmp(item[-1].entry.key, item->entry.key) == 0;
}

static void match(struct pass *pass, struct item *item)
{
    bool is_directory = item->entry.type == FS_DIRECTORY;
    const char *key = item->entry.key;
    struct item *there = inventory_find_kind(&pass->there, key, is_directory);

    item->there = there;
    item->obstacle = inventory_find_kind(&pass->there, key, !is_directory);
    item->loss = NULL;
    item->may_be_renamed = item->may_be_moved = false;
    if (there != NULL && !is_second(pass, item))
        there->state = ITEM_DONE;
    if (fs_is_temporary(key))
        item->state = ITEM_LEFT;
}

static void visit(struct pass *pass, struct item *item)
{
    const struct fs_entry *entry = &item->entry;
    struct sync *sync = pass->sync;

    if (sync->options.shares > 0 &&
        (is_second(pass, item) || !is_of_share(sync, item))) {
        item->state = ITEM_LEFT;
    } else if (!fs_key_is_valid(entry->key)) {
        refuse(pass, item,
               "a key with an empty name, . or .. cannot become a file");
    } else if (is_second(pass, item)) {
        refuse(pass, item,
               "is an object and a prefix; only the prefix is copied");
    } else if (entry->type == FS_SPECIAL ||
               (entry->type == FS_SYMLINK && sync->to->ops->is_flat)) {
        sync_tell(sync, sync->from, entry->key, "skipped: %s",
                  entry->type == FS_SPECIAL
                      ? "not a regular file"
                      : "S3 has no symbolic links; --copy-links follows them");
        sync_count(sync, SYNC_SKIPPED, entry);
        item->state = ITEM_LEFT;
    } else if (entry->type == FS_SYMLINK) {
        sync->counts.outward_links += walk_link_leaves(entry->key, entry->text);
        pass->is_failed |= compare_item(&pass->self, item) != 0;
    } else if (sync->import != NULL && item->there == NULL) {
        pass->is_failed |= compare_item(&pass->self, item) != 0;
    } else if (item->there == NULL && !sync->options.is_from_cluster) {
        item->state = ITEM_COPY;
    } else if (sync->import == NULL && compare_looks_same(pass, item)) {
        compare_item(&pass->self, item);
    } else {
        pass_add(pass, compare_item, item);
    }
}

void pass_visit_all(struct pass *pass)
{
    struct item *items = pass->source->items;

    for (size_t i = 0; i < pass->source->count && !sync_is_stopped(pass->sync);
         i++)
        if (items[i].entry.type != FS_DIRECTORY && items[i].state == ITEM_DUE)
            visit(pass, &items[i]);
    pass_wait(pass);
}

/* Mark the directories that are to be made. An export skips one whose files are
 * all left out, since its owner may have removed it. With --include, empty ones
 * are skipped too. */
void pass_mark_needed(struct pass *pass)
{
    struct inventory *source = pass->source;

    for (size_t i = 0; i < source->count; i++)
        source->items[i].is_needed = false;
    for (size_t i = source->count; i-- > 0;) {
        struct item *item = &source->items[i];

        if (item->entry.type != FS_DIRECTORY)
            item->is_needed = item->state == ITEM_DUE ||
                              item->state == ITEM_COPY ||
                              item->state == ITEM_DONE ||
                              !pass->sync->options.is_from_cluster;
        else if (item->is_empty)
            item->is_needed = !pass->sync->options.patterns.has_include;
        if (item->is_needed && item->parent < source->count)
            source->items[item->parent].is_needed = true;
    }
}

static int make_directory(struct pass *pass, struct item *item)
{
    struct sync *sync = pass->sync;

    if (item->there == NULL && !sync->to->ops->is_flat &&
        !sync->options.is_dry) {
        size_t names = inventory_count_in(pass->source,
                                          (size_t)(item - pass->source->items));

        if (hidden_add(pass, item->entry.key) != 0 ||
            transfer_make_directory(&pass->self, item, names) != 0)
            return -1;
        if (sync->import != NULL &&
            sync->import->make(sync, sync->session, sync->to, item, NULL) != 0)
            return -1;
    }
    item->state = ITEM_DONE;
    return 0;
}

/* Remove what is in an item's way, and make it if it is a directory. An import
 * replaces a file by a link only if it could delete the file. */
static int prepare(struct pass *pass, struct item *item)
{
    bool is_directory = item->entry.type == FS_DIRECTORY;

    if (is_directory ? !item->is_needed : item->state != ITEM_COPY)
        return 0;
    if (item->obstacle != NULL && delete_obstacle(pass, item->obstacle) != 0)
        return -1;
    if (pass->sync->import != NULL && item->entry.type == FS_SYMLINK &&
        item->there != NULL && item->there->entry.type == FS_FILE)
        return delete_allows(pass,
                             inventory_find(&pass->there, item->entry.key),
                             "is a symbolic link in the repository");
    return is_directory ? make_directory(pass, item) : 0;
}

static void keep_below(struct inventory *inventory, struct item *top,
                       enum item_state from, enum item_state to)
{
    for (struct item *end = inventory_behind(inventory, top); top < end; top++)
        if (top->state == from)
            top->state = to;
}

static void prepare_all(struct pass *pass)
{
    struct inventory *source = pass->source;

    pass_mark_needed(pass);
    for (size_t i = 0; i < source->count && !sync_is_stopped(pass->sync); i++) {
        struct item *item = &source->items[i];

        if (item->parent < source->count &&
            (item->state == ITEM_COPY || item->there == NULL))
            source->items[item->parent].is_written = true;
        if (prepare(pass, item) != 0) {
            pass->is_failed = true;
            keep_below(source, item, ITEM_COPY, ITEM_FAILED);
            i = (size_t)(inventory_behind(source, item) - source->items) - 1;
        } else if (item->obstacle != NULL && item->state != ITEM_DONE) {
            keep_below(&pass->there, item->obstacle, ITEM_DUE, ITEM_DONE);
        } else if (item->entry.type == FS_DIRECTORY && !item->is_needed) {
            item->state = ITEM_LEFT;
        }
    }
}

/* Exclude an unreadable entry of the destination, so that it is not deleted. It
 * is a failure only if the source has something below that name. */
static void pass_over_there(void *ctx, const struct fs *repo, const char *key)
{
    struct pass *pass = ctx;
    struct item *item = inventory_find(pass->source, key);

    if (item != NULL && inventory_behind(pass->source, item) > item + 1)
        pass->is_failed |= sync_fail(pass->sync, repo) != 0;
    for (size_t i = pass->there.count; i-- > 0;)
        if (strcmp(pass->there.items[i].entry.key, key) == 0) {
            pass->there.items[i].is_excluded = true;
            break;
        }
}

static int list_destination(struct pass *pass)
{
    struct fs_entry top = {.key = "", .type = FS_DIRECTORY, .mode = 0777};
    struct sync *sync = pass->sync;
    const struct inventory_options options = {
        &sync->options.patterns, true, sync->only,
        sync->to->hidden != NULL ? hidden_final_key : NULL, pass};
    struct fs *to = sync->to;
    int rc;

    to->pass_over = pass_over_there;
    to->pass_over_ctx = pass;
    rc = inventory_read(to, &options, &pass->there);
    to->pass_over = NULL;
    if ((rc == 0 || rc == -ENOENT) && overlap_check(pass) != 0)
        return -1;
    if (rc == -ENOENT && (to->ops->is_flat || sync->options.is_dry))
        return 0;
    /* A host that does not see the directory must not make one of its own. */
    if (rc == -ENOENT && sync->options.shares == 0) {
        if (!sync->from->ops->is_flat && sync->only == NULL &&
            !sync->is_missing && sync->from->ops->stat(sync->from, &top) != 0)
            return sync_fail(sync, sync->from);
        return transfer_make_directory(
            &pass->self, &(struct item){.entry = top, .parent = SIZE_MAX},
            inventory_count_in(pass->source, pass->source->count));
    }
    return rc == 0 ? 0 : sync_fail(sync, to);
}

void pass_name_place(const struct fs *repo, char *path)
{
    if (repo->ops->is_flat || realpath(repo->top, path) == NULL)
        tool_path(path, "%s", repo->top);
    if (strcmp(path, "/") == 0)
        *path = '\0';
}

void pass_match(struct pass *pass)
{
    delete_sweep(pass);
    for (size_t i = 0; i < pass->source->count; i++)
        match(pass, &pass->source->items[i]);
}

/* Give the directories their times, where their owner is the caller. Programs order
 * their checkpoints by them. */
static void set_times(struct pass *pass)
{
    struct fs *to = pass->sync->to;
    char path[PATH_MAX];

    for (size_t i = 0; i < pass->source->count; i++) {
        const struct item *item = &pass->source->items[i];

        if (item->entry.type == FS_DIRECTORY && item->state == ITEM_DONE &&
            item->entry.mtime_ns != 0 &&
            (item->there == NULL || item->is_written ||
             !fs_time_fits(item->entry.mtime_ns,
                           item->there->entry.mtime_ns)) &&
            fs_path(to, item->entry.key, path) == 0)
            side_set_mtime(&(struct side){to->session}, path,
                           item->entry.mtime_ns);
    }
}

static void run(struct pass *pass, enum sync_extent extent)
{
    struct sync *sync = pass->sync;

    pass_match(pass);
    pass->is_failed |= delete_check(pass) != 0;
    if (extent == SYNC_CHECK)
        return;
    if (!sync->options.is_from_cluster)
        narrow_all(pass, NULL);
    if (extent == SYNC_ALL) {
        pass->is_failed |= compare_mark_renamed(pass) != 0;
        compare_read_first_sync(pass);
        pass_visit_all(pass);
        if (sync->options.is_from_cluster)
            narrow_all(pass, NULL);
    }
    if (sync->options.shares == 0 && !sync->options.is_dry)
        hidden_sweep(pass);
    if (sync->options.shares == 0)
        prepare_all(pass);
    if (extent != SYNC_ALL || sync_is_stopped(sync))
        return;
    pass->is_failed |= publish_all(pass) != 0;
    if (pass->is_deleting && !pass->is_failed &&
        sync->counts.failed == sync->failed_before && !sync_is_stopped(sync))
        pass->is_failed |= delete_rest(pass) != 0;
    if (!sync->to->ops->is_flat && !sync->options.is_dry &&
        sync->options.shares == 0 && sync->import == NULL &&
        !sync_is_stopped(sync))
        set_times(pass);
    compare_write_first_sync(pass);
}

int pass_begin(struct pass *pass, struct sync *sync, struct inventory *source)
{
    *pass = (struct pass){
        .sync = sync,
        .source = source,
        .is_deleting = sync->options.is_deleting && sync->unread == 0 &&
                       sync->options.shares == 0,
        .origins = ORIGIN_INDEX_INIT,
        .ops = {&sync->options.place, pass, worker_create, worker_destroy, work,
                drop, weigh, work_many}};
    pass->self = worker_of(pass, sync->session, sync->from, sync->to);
    sync->failures_in_a_row = 0;
    sync->failed_before = sync->counts.failed;
    if (!sync->to->ops->is_flat && sync->import == NULL &&
        !sync->is_committing && !sync->report.is_aside &&
        !sync->options.is_on_demand)
        sync->to->hidden = &pass->hidden;
    if (list_destination(pass) != 0) {
        pass_end(pass);
        return -1;
    }
    pass_name_place(sync->options.is_from_cluster ? sync->to : sync->from,
                    pass->outside);
    return 0;
}

int pass_end(struct pass *pass)
{
    if (pass->pool != NULL && pool_end(&pass->pool) != 0)
        pass->is_failed = true;
    copier_fini(&pass->self.copier);
    origin_index_fini(&pass->origins);
    inventory_fini(&pass->there);
    tdestroy(pass->hidden, free);
    pass->sync->to->hidden = NULL;
    return pass->is_failed || sync_is_stopped(pass->sync) ? -1 : 0;
}

int sync_pass(struct sync *sync, struct inventory *source,
              enum sync_extent extent)
{
    struct pass pass;

    if (pass_begin(&pass, sync, source) != 0)
        return -1;
    sync->has_commits = pass.there.has_commits && sync->options.is_from_cluster;
    if (!sync->has_commits)
        run(&pass, extent);
    return pass_end(&pass);
}

/* The keys of the source that cannot be read, as argz(3) has them. */
struct gaps {
    struct sync *sync;
    char *keys;
    size_t length;
    bool is_short; /* of memory */
};

/* Record an unreadable part of the source, which must not count as deleted.
 * --watch reports it once. */
static void pass_over(void *ctx, const struct fs *repo, const char *key)
{
    struct gaps *gaps = ctx;
    struct sync *sync = gaps->sync;

    if (*key != '\0' && patterns_exclude(&sync->options.patterns, key, true))
        return;
    if (strcmp(key, "lost+found") != 0)
        gaps->is_short |= argz_add(&gaps->keys, &gaps->length, key) != 0;
    if (++sync->unread <= sync->unread_said)
        return;
    sync->unread_said = sync->unread;
    tool_say("%s", repo->error);
    if (sync->options.is_deleting && sync->unread == 1)
        tool_error("--delete", "nothing is deleted while a part of the source "
                               "cannot be read; --exclude leaves it out");
}

/* Sync a source that is a single file: open its parent, and take only that
 * name. */
static void try_single_file(struct sync *sync)
{
    const struct fs *from = sync->from;
    const char *name = basename(from->top);
    struct fs_entry entry = {.key = name, .is_followed = true};
    char parent[PATH_MAX];

    tool_path(parent, "%.*s", (int)(name - from->top), from->top);
    if (from->ops->is_flat && strlen(parent) <= strlen(FS_S3))
        return;
    sync->parent =
        from->ops->is_flat
            ? origin_open(parent, &sync->how, NULL)
            : directory_open(sync->options.is_from_cluster ? sync->session
                                                           : NULL,
                             name > from->top ? parent : ".", from->is_stopped);
    if (sync->parent != NULL &&
        sync->parent->ops->stat(sync->parent, &entry) == 0) {
        sync->only = name;
        sync->from = sync->parent;
    }
}

static void mark_gap(struct inventory *source, const char *key)
{
    size_t directory = SIZE_MAX;
    char path[PATH_MAX + 2];

    snprintf(path, sizeof(path), "%s/.", key);
    while ((directory = inventory_directory_of(source, path)) == SIZE_MAX)
        *strrchr(path, '/') = '\0';
    if (directory < source->count)
        source->items[directory].has_gap = true;
}

/* Report the names of --files-from that the source lacks; not with --watch and
 * --if-exists, which expect that. */
static void find_listed(struct gaps *gaps, const struct inventory *source)
{
    const struct sync_options *options = &gaps->sync->options;
    const struct patterns *patterns = &options->patterns;

    if (options->is_watching || options->may_miss || options->shares > 0)
        return;
    for (size_t i = 0; i < patterns->name_count; i++) {
        const char *key = patterns->names[i];

        if (*key == '\0' || inventory_find(source, key) != NULL ||
            patterns_exclude(patterns, key, false))
            continue;
        fs_fail(gaps->sync->from, -ENOENT, key,
                "is listed by --files-from, but is not there");
        pass_over(gaps, gaps->sync->from, key);
    }
}

static int read_source(struct sync *sync, struct inventory *source_out)
{
    const struct inventory_options options = {
        .patterns = &sync->options.patterns, .only = sync->only};
    struct gaps gaps = {.sync = sync};
    int rc;

    sync->unread = 0;
    sync->from->is_following = sync->options.is_following || sync->only != NULL;
    sync->from->pass_over = pass_over;
    sync->from->pass_over_ctx = &gaps;
    rc = inventory_read(sync->from, &options, source_out);
    sync->from->pass_over = NULL;
    if (rc == 0)
        find_listed(&gaps, source_out);
    for (char *key = NULL; (key = argz_next(gaps.keys, gaps.length, key));)
        mark_gap(source_out, key);
    free(gaps.keys);
    return gaps.is_short ? fs_fail_memory(sync->from) : rc;
}

int pass_list(struct sync *sync, struct inventory *source_out)
{
    int rc = read_source(sync, source_out);

    if (sync->import == NULL && sync->parent == NULL &&
        rc == (sync->from->ops->is_flat ? -ENOENT : -ENOTDIR)) {
        try_single_file(sync);
        if (sync->only != NULL)
            rc = read_source(sync, source_out);
    }
    sync->is_missing = rc == -ENOENT && sync->options.may_miss;
    return rc == 0 || sync->is_missing ? 0 : sync_fail(sync, sync->from);
}

int sync_list(struct sync *sync, struct inventory *source_out)
{
    return sync->options.is_from_cluster ? pass_list(sync, source_out)
                                         : stage_in_list(sync, source_out);
}

int sync_once(struct sync *sync, enum sync_extent extent)
{
    const struct sync_counts before = sync->counts;
    struct inventory source = {.count = 0};
    int rc;

    sync->passes_left = PASSES_MAX;
    do {
        sync->passes_left--;
        sync->is_overtaken = false;
        sync->counts = before;
        if ((rc = sync_list(sync, &source)) == 0)
            rc = sync_pass(sync, &source, extent);
        inventory_fini(&source);
    } while (sync->is_overtaken);
    sync->passes_left = 0;
    if (extent != SYNC_ALL || sync->options.shares > 0 || sync->has_commits)
        return rc;
    sync->counts.failed += sync->unread;
    return sync->counts.failed > 0 ? -1 : rc;
}
