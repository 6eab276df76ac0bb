/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan sync --watch. This thread looks at the source and takes cuts (cut.h).
 * A second one exports them (commit.h), and a third serves capstan_commit(). So a
 * program that asks for a cut waits for no export. Of the cuts that are taken
 * during an export, the newest follows it.
 */
#include "repository/watch/watch.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include <capstan/tier.h>

#include "admin/deploy/exports.h"
#include "admin/deploy/job.h"
#include "base/clock.h"
#include "base/commit_status.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/thread.h"
#include "console/tool.h"
#include "repository/sync/helpers.h"
#include "repository/watch/hold.h"

#define TICK_NS (50 * NS_PER_MS)
#define TOP_TICKS 20
#define CLOSE_NS (2 * NS_PER_SEC)
#define CLOSE_POLL_US 50000
#define CUT_TRIES                                                              \
    5 /* of each way: as usual, at a caught moment, as COMMIT_BUSY */
#define SPOILS_MAX 5
#define FAILURES_MAX 3 /* in a row; then no writer waits for the export */
#define RETRY_INTERVALS 5
/* Spoiled exports in a row, before writes fail on a full scratch. Writers that wait
 * spoil nothing, so the export mostly succeeds before that. */
#define SPOILS_HOPELESS 30
/* Appends alone wait for an interval, and so many times their last export. */
#define APPEND_SHARE 3

struct watch {
    struct sync *sync; /* the exporter's */
    struct committer committer;
    struct sync eye; /* the cutter's */
    struct cutter cutter;
    struct cut *last, *running, *pending;
    pthread_t exporter, desk;
    int rc;                                /* of the export of `running` */
    uint64_t number;                       /* of the last commit */
    uint64_t start_ns;                     /* of the last export */
    uint64_t look_ns, append_ns, retry_ns; /* when these are due */
    uint64_t spent_ns;                     /* by the last look */
    unsigned spoils, failures;             /* of exports in a row */
    bool was_overtaken, has_seen_hint, has_desk;
    bool is_late; /* a rescue after another job: it makes no commit */
    struct capstan_session *desk_session;
    uint64_t place; /* stage_in_hash_place() */
    _Atomic bool is_hinted, has_result, is_over;
    pthread_mutex_t lock; /* over the rest */
    pthread_cond_t has_news;
    struct commit_status status;
    bool has_status; /* a new one, which the desk has yet to show */
};

/*
 * Requests of capstan_commit().
 */

static void name_xattr(const struct watch *watch, const char *prefix,
                       char *name)
{
    snprintf(name, COMMIT_XATTR_NAME_MAX, "%s%016" PRIx64, prefix,
             watch->place);
}

/* Wait for news from another thread, with the lock held. */
static void await_news(struct watch *watch, uint64_t ns)
{
    struct timespec due = thread_due(ns);

    pthread_cond_timedwait(&watch->has_news, &watch->lock, &due);
}

static uint64_t tick_ns(const struct watch *watch)
{
    return least(watch->cutter.rest_ns / 2, TICK_NS);
}

static struct commit_status read_status(struct watch *watch)
{
    struct commit_status status;

    pthread_mutex_lock(&watch->lock);
    status = watch->status;
    pthread_mutex_unlock(&watch->lock);
    return status;
}

static bool take_request(struct watch *watch, uint64_t ino, const char *prefix,
                         const char *names, size_t length)
{
    char name[COMMIT_XATTR_NAME_MAX];

    name_xattr(watch, prefix, name);
    return memmem(names, length, name, strlen(name)) != NULL &&
           capstan_xattr_remove(watch->desk_session, ino, name) == 0;
}

/* Take the requests, and show the status. A cut begins only after its ticket is
 * shown, so that no later caller takes the cut for its own.
 * @param shown  the status as last set. */
static void serve_requests(struct watch *watch, uint64_t ino, char *shown)
{
    char names[CAPSTAN_XATTRS_MAX], text[COMMIT_STATUS_MAX];
    struct commit_status status;
    size_t length = 0;
    bool is_now, is_soon;

    capstan_xattr_list(watch->desk_session, ino, names, sizeof(names), &length);
    is_now = take_request(watch, ino, COMMIT_XATTR_NOW, names, length);
    is_soon = take_request(watch, ino, COMMIT_XATTR_SOON, names, length);
    status = read_status(watch);
    status.begun += is_now;
    if (status.begun > status.safe && status.begun > status.failed)
        status.beat = tool_now_ns() / NS_PER_MS / COMMIT_BEAT_MS;
    commit_status_format(&status, text);
    name_xattr(watch, COMMIT_XATTR_STATUS, names);
    if (strcmp(text, shown) != 0 &&
        capstan_xattr_set(watch->desk_session, ino, names, text, strlen(text),
                          0) == 0)
        memcpy(shown, text, sizeof(text));
    pthread_mutex_lock(&watch->lock);
    watch->status.begun = status.begun;
    watch->status.beat = status.beat;
    watch->is_hinted |= is_soon;
    if (is_now || is_soon)
        pthread_cond_broadcast(&watch->has_news);
    pthread_mutex_unlock(&watch->lock);
}

static uint64_t find_top(struct watch *watch)
{
    const char *top = watch->eye.from->top;
    struct capstan_stat st;

    return capstan_stat(watch->desk_session, *top != '\0' ? top : "/", &st) == 0
               ? st.ino
               : 0;
}

/* The program may replace the directory, so it is looked up now and then. */
static void *serve_desk(void *arg)
{
    char shown[COMMIT_STATUS_MAX] = "", name[COMMIT_XATTR_NAME_MAX];
    struct watch *watch = arg;
    uint64_t ino = 0, found;

    for (unsigned turn = 0; !watch->is_over; turn++) {
        if (turn % TOP_TICKS == 0 && (found = find_top(watch)) != ino) {
            ino = found;
            *shown = '\0';
        }
        if (ino != 0)
            serve_requests(watch, ino, shown);
        pthread_mutex_lock(&watch->lock);
        if (!watch->is_over && !watch->has_status)
            await_news(watch, tick_ns(watch));
        watch->has_status = false;
        pthread_mutex_unlock(&watch->lock);
    }
    name_xattr(watch, COMMIT_XATTR_STATUS, name);
    capstan_xattr_remove(watch->desk_session, ino, name);
    return NULL;
}

/* Go on from the status of a killed watcher, so that its callers get answers. */
static int open_desk(struct watch *watch)
{
    char name[COMMIT_XATTR_NAME_MAX], text[COMMIT_STATUS_MAX] = "";
    size_t length;
    int rc;

    if (tool_session_open(&watch->sync->options.place, &watch->desk_session) !=
        TOOL_OK)
        return -1;
    watch->place = stage_in_hash_place(watch->sync->to);
    name_xattr(watch, COMMIT_XATTR_STATUS, name);
    capstan_xattr_get(watch->desk_session, find_top(watch), name, text,
                      sizeof(text) - 1, &length);
    commit_status_parse(text, &watch->status);
    serve_requests(watch, find_top(watch), text);
    if ((rc = pthread_create(&watch->desk, NULL, serve_desk, watch)) != 0)
        return tool_fail("--watch", "%s", strerror(rc));
    watch->has_desk = true;
    return 0;
}

/* Raise a counter of the status to a ticket. */
static void answer(struct watch *watch, uint64_t *counter, uint64_t ticket)
{
    pthread_mutex_lock(&watch->lock);
    *counter = ticket > *counter ? ticket : *counter;
    watch->status.number = watch->number;
    watch->has_status = true;
    pthread_cond_broadcast(&watch->has_news);
    pthread_mutex_unlock(&watch->lock);
}

/*
 * Exporting.
 */

static void *export_cut(void *arg)
{
    struct watch *watch = arg;
    struct sync *sync = watch->sync;

    report_begin_pass(sync);
    watch->rc = commit_cut(&watch->committer, watch->running, watch->last);
    if (!watch->running->is_tails)
        report_end_pass(sync, false, watch->rc == 0);
    if (helpers_hosts(sync) != NULL)
        helpers_start(sync);
    pthread_mutex_lock(&watch->lock);
    watch->has_result = true;
    pthread_cond_broadcast(&watch->has_news);
    pthread_mutex_unlock(&watch->lock);
    return NULL;
}

static void keep_as_last(struct watch *watch, struct cut *cut)
{
    hold_release(cut);
    cut_destroy(&watch->cutter, &watch->last, cut);
    watch->cutter.last = watch->last = cut;
    watch->number = watch->sync->report.commit;
}

/* Draw the conclusions from the export of `running`. */
static void end_export(struct watch *watch)
{
    struct cut *cut = watch->running;
    struct cutter *cutter = &watch->cutter;
    uint64_t now_ns = tool_now_ns();
    bool is_spoiled = watch->rc == -ESTALE && !cut->is_overtaken;

    watch->running = NULL;
    watch->has_result = false;
    watch->look_ns = least(watch->look_ns, now_ns + watch->spent_ns);
    watch->append_ns =
        now_ns + cutter->rest_ns +
        (watch->sync->has_news ? 0 : APPEND_SHARE * (now_ns - watch->start_ns));
    if (watch->rc == -1)
        watch->retry_ns = now_ns + RETRY_INTERVALS * cutter->rest_ns;
    if (cut->is_tails) {
        cut_destroy(cutter, &cut, watch->last);
        return;
    }
    watch->was_overtaken = watch->rc == -ESTALE && cut->is_overtaken;
    watch->spoils = is_spoiled ? watch->spoils + 1 : 0;
    watch->failures = watch->rc == -1 ? watch->failures + 1 : 0;
    if (watch->spoils == SPOILS_MAX)
        tool_error(
            watch->sync->options.source,
            "is overwritten faster than it is exported; save less often");
    if (watch->spoils >= SPOILS_MAX &&
        (watch->sync->evictor == NULL || !watch->sync->evictor->is_starved ||
         watch->spoils >= SPOILS_HOPELESS))
        watch->retry_ns = now_ns + RETRY_INTERVALS * cutter->rest_ns;
    if (watch->rc >= 0)
        keep_as_last(watch, cut);
    if (watch->rc != -ESTALE || watch->spoils >= SPOILS_MAX)
        answer(watch,
               watch->rc == 0 ? &watch->status.safe : &watch->status.failed,
               cut->ticket);
    if (watch->rc >= 0)
        return;
    cutter->is_outrun |= is_spoiled;
    for (size_t i = 0; is_spoiled && i < cut->tree.count; i++) {
        struct item *seen =
            inventory_find(&cutter->seen, cut->tree.items[i].entry.key);

        if (seen != NULL && cut->tree.items[i].is_spoiled)
            seen->history.is_rewritten = true;
    }
    cutter->waiting_ns = watch->start_ns;
    cut_destroy(cutter, &cut, watch->last);
}

static void start_export(struct watch *watch)
{
    watch->running = watch->pending;
    watch->pending = NULL;
    watch->start_ns = tool_now_ns();
    if (pthread_create(&watch->exporter, NULL, export_cut, watch) != 0) {
        export_cut(watch);
        end_export(watch);
    }
}

static void await_export(struct watch *watch)
{
    if (watch->running == NULL)
        return;
    pthread_join(watch->exporter, NULL);
    end_export(watch);
}

/*
 * Cutting.
 */

/* Take a cut of the last look, and of further ones until the tree stands still. It
 * may be COMMIT_BUSY, unless the program has asked for it. @return 0 or -1. */
static int insist(struct watch *watch, enum commit_kind kind, uint64_t ticket,
                  struct cut **cut_out)
{
    int rc = -EAGAIN;

    for (unsigned i = 0;
         rc == -EAGAIN && i < 3 * CUT_TRIES && !tool_interrupted(); i++) {
        bool is_lenient = i >= 2 * CUT_TRIES && kind != COMMIT_ASKED;

        if ((rc = i > 0 ? choose_look(&watch->cutter) : 0) == 0 &&
            i >= CUT_TRIES && !is_lenient)
            rc = catch_moment(&watch->cutter);
        if (rc == 0)
            rc = cut_take(&watch->cutter, kind, is_lenient, cut_out);
    }
    if (rc == 0)
        (*cut_out)->ticket = ticket;
    else if (rc == -EAGAIN)
        tool_error(watch->sync->options.source, "changes too fast for a cut");
    return rc == 0 ? 0 : -1;
}

static void answer_request(struct watch *watch, uint64_t ticket)
{
    struct cut *cut;

    if (choose_look(&watch->cutter) != 0 ||
        insist(watch, COMMIT_ASKED, ticket, &cut) != 0) {
        answer(watch, &watch->status.failed, ticket);
        return;
    }
    cut_destroy(&watch->cutter, &watch->pending, watch->last);
    watch->pending = cut;
    answer(watch, &watch->status.cut, ticket);
}

/* Look at the source, and take a cut if it is time. Looks take at most a part of
 * the time, however large the tree is. */
static void look(struct watch *watch)
{
    struct watch_evictor *evictor = watch->sync->evictor;
    struct cutter *cutter = &watch->cutter;
    uint64_t start_ns = tool_now_ns(), pause_ns = cutter->rest_ns / 2;
    bool is_hinted = watch->is_hinted, is_free = watch->running == NULL &&
                                                 watch->pending == NULL &&
                                                 start_ns >= watch->retry_ns;
    enum choice choice = CHOICE_WAIT;
    int rc = choose_look(cutter);
    uint64_t spent_ns = tool_now_ns() - start_ns;

    watch->spent_ns = spent_ns;
    if (rc == 0 && watch->running != NULL &&
        watch->running->kind == COMMIT_REST && !watch->running->is_tails &&
        !watch->was_overtaken && choose_is_overtaken(cutter, watch->running))
        watch->running->is_overtaken = true;
    if (rc == 0 && is_free &&
        (cutter->waiting_ns != 0 || start_ns >= watch->append_ns))
        choice = choose_moment(cutter, is_hinted);
    if (rc == 0 && evictor != NULL &&
        evictor->must_force(evictor, cutter, choice,
                            watch->failures >= FAILURES_MAX ||
                                watch->spoils >= SPOILS_HOPELESS) &&
        is_free)
        choice = CHOICE_FORCED;
    if (choice == CHOICE_FORCED)
        rc = insist(watch, COMMIT_FORCED, 0, &watch->pending);
    else if (choice == CHOICE_REST)
        rc = cut_take(cutter, COMMIT_REST, false, &watch->pending);
    if (is_hinted && (watch->pending != NULL || !cutter->is_dirty))
        watch->is_hinted = false;
    if (rc != -1 && is_free && watch->pending == NULL && cutter->has_lines &&
        start_ns >= watch->append_ns && !watch->sync->to->ops->is_flat)
        cut_take_tails(cutter, &watch->pending);
    if (rc == -EAGAIN && cutter->waiting_ns == 0)
        cutter->waiting_ns = start_ns;
    if (rc == -EAGAIN)
        cutter->stirred_ns = cutter->look_ns;
    if (rc == -1)
        pause_ns = RETRY_INTERVALS * cutter->rest_ns;
    else if (choice == CHOICE_SOON || rc == -EAGAIN)
        pause_ns = cutter->rest_ns / 10;
    watch->look_ns =
        tool_now_ns() + (pause_ns > spent_ns ? pause_ns : spent_ns);
    watch->has_seen_hint = watch->is_hinted;
}

/* Assert what holds between any two moves of the cutter's thread. */
static void assert_invariants(const struct watch *watch)
{
    const struct cut *last = watch->last, *running = watch->running,
                     *pending = watch->pending;

    /* Changes are found against the last commit, whose cut pins no inodes. */
    assert(last != NULL && watch->cutter.last == last && last->holds == NULL);
    assert(running != last && pending != last);
    assert(!watch->has_result || running != NULL);
    /* Only a later request queues a cut behind an export. So answers come in order. */
    assert(running == NULL || pending == NULL ||
           running->ticket < pending->ticket);
}

static void tend(struct watch *watch, struct cut *last)
{
    const struct watch_cuts cuts = {&watch->committer, &watch->cutter, last,
                                    watch->pending};

    if (watch->sync->evictor != NULL && watch->running == NULL)
        watch->sync->evictor->tend(watch->sync->evictor, &cuts);
}

static void work_until_end(struct watch *watch,
                           const struct export_record *record)
{
    while (!tool_interrupted() && !exports_is_ending(record)) {
        struct commit_status status = read_status(watch);
        const struct cut *newest =
            watch->pending != NULL ? watch->pending : watch->running;

        assert_invariants(watch);
        if (watch->is_late) {
            usleep(CLOSE_POLL_US);
            continue;
        }
        tend(watch, watch->last);
        if (watch->has_result) {
            await_export(watch);
        } else if (watch->pending != NULL && watch->running == NULL) {
            start_export(watch);
        } else if (status.begun > status.safe && status.begun > status.failed &&
                   (newest == NULL || newest->ticket < status.begun)) {
            answer_request(watch, status.begun);
        } else if (tool_now_ns() >= watch->look_ns ||
                   (watch->is_hinted && !watch->has_seen_hint)) {
            look(watch);
        } else {
            pthread_mutex_lock(&watch->lock);
            if (!watch->has_result && watch->status.begun == status.begun)
                await_news(watch, tick_ns(watch));
            pthread_mutex_unlock(&watch->lock);
        }
    }
    await_export(watch);
}

static bool has_live_writers(const struct inventory *seen)
{
    for (size_t i = 0; i < seen->count; i++)
        if (seen->items[i].is_open && !seen->items[i].history.is_killed)
            return true;
    return false;
}

/* Linux tells a mount of a file's last close only after the program has ended. */
static int take_last_cut(struct watch *watch, struct cut **cut_out)
{
    struct cutter *cutter = &watch->cutter;
    uint64_t due_ns = tool_now_ns() + CLOSE_NS,
             ticket = read_status(watch).begun;
    char emptied[PATH_MAX] = "";
    int rc;

    cutter->is_ending = true;
    while ((rc = choose_look(cutter)) == 0 && has_live_writers(&cutter->seen) &&
           tool_now_ns() < due_ns)
        usleep(CLOSE_POLL_US);
    if (rc != 0)
        return -1;
    if (choose_find_emptied(cutter) != NULL)
        tool_path(emptied, "%s", choose_find_emptied(cutter));
    if (insist(watch, COMMIT_LAST, ticket, cut_out) != 0)
        return -1;
    if (inventory_find(&(*cut_out)->tree, emptied) != NULL && !watch->is_late &&
        !watch->sync->options.is_overwriting)
        (*cut_out)->emptied =
            inventory_find(&(*cut_out)->tree, emptied)->entry.key;
    return 0;
}

static int keep_old_file(struct watch *watch, struct cut *cut)
{
    struct sync *sync = watch->sync;

    if (!sync->options.is_watching) {
        fs_fail(sync->from, -ESTALE, cut->emptied, COMPARE_NOT_CLOSED);
        return sync_fail(sync, sync->from);
    }
    if (watch->pending != NULL && !watch->pending->is_tails)
        commit_cut(&watch->committer, watch->pending, watch->last);
    return commit_set_aside(&watch->committer, cut);
}

/* Commit the source as it is. Processes that the program has left may spoil that. */
static int commit_last(struct watch *watch)
{
    struct sync *sync = watch->sync;
    char doubt[PATH_MAX];
    int rc = -ESTALE;

    sync->is_looking = false;
    sync->counts = (struct sync_counts){.copied = sync->counts.copied,
                                        .bytes = sync->counts.bytes,
                                        .deleted = sync->counts.deleted};
    watch->eye.unread_said = 0;
    for (unsigned i = 0; rc == -ESTALE && i < SPOILS_MAX; i++) {
        struct cut *cut = NULL;

        if ((rc = take_last_cut(watch, &cut)) == 0)
            rc = cut->emptied != NULL || watch->is_late
                     ? keep_old_file(watch, cut)
                     : commit_cut(&watch->committer, cut, watch->last);
        watch->number = sync->report.commit;
        if (rc == 0)
            answer(watch,
                   cut->kind == COMMIT_BUSY || cut->emptied != NULL
                       ? &watch->status.failed
                       : &watch->status.safe,
                   cut->ticket);
        if (rc >= 0 && cut->emptied == NULL && !watch->is_late)
            tend(watch, cut);
        watch->cutter.is_outrun =
            i + 2 < SPOILS_MAX; /* a snapshot can be lost */
        cut_destroy(&watch->cutter, &cut, NULL);
    }
    if (rc == -ESTALE)
        tool_error(sync->options.source,
                   "is overwritten faster than it is exported");
    if (rc >= 0 && commit_doubt(&watch->committer.commits.last, doubt) != NULL)
        tool_error(sync->to->top, "commit %" PRIu64 " is doubtful: %s",
                   watch->number, doubt);
    sync->counts.failed += watch->eye.unread;
    return rc == 0 && sync->counts.failed == 0 ? 0 : -1;
}

/*
 * Start and end.
 */

static bool is_rescue(const struct sync_options *options)
{
    struct job job;

    return options->is_watching && options->is_updating &&
           options->place.root != NULL && job_read(options->place.root, &job) &&
           (job.flags & JOB_RUN);
}

/* True if a late rescue must keep a file. Bytes that the cluster lacks came from the
 * repository, or have gone there. */
static bool is_only_here(struct watch *watch, const struct fs_entry *file)
{
    const struct commit_entry *entry =
        commit_find(&watch->committer.commits.last.names, file->key);
    struct capstan_tier_stat tier;

    return (entry == NULL || !commit_matches(entry, file)) &&
           (file->type != FS_FILE ||
            capstan_tier_stat(watch->eye.session, file->ino, &tier) != 0 ||
            tier.state != CAPSTAN_ABSENT);
}

/* Find the files that the repository has already, and list them in a commit: the
 * program may remove them before the next one. */
static int adopt(struct watch *watch)
{
    struct cutter *cutter = &watch->cutter;
    struct cut *cut = mem_calloc(1, sizeof(*cut));
    struct sync_counts counts = watch->sync->counts;

    if (cut == NULL || choose_look(cutter) != 0 ||
        inventory_copy(&cutter->seen, &cut->tree) != 0) {
        free(cut);
        return -1;
    }
    cut->kind = COMMIT_FOUND;
    watch->is_late = is_rescue(&watch->sync->options) &&
                     commit_is_superseded(&watch->committer, &cut->tree);
    if (watch->sync->options.is_dry || watch->is_late ||
        commit_cut(&watch->committer, cut, watch->last) < 0)
        for (size_t i = 0; i < cut->tree.count; i++)
            cut->tree.items[i].state =
                !watch->is_late ||
                        is_only_here(watch, &cut->tree.items[i].entry)
                    ? ITEM_DUE
                    : ITEM_DONE;
    for (size_t i = 0; i < cut->tree.count; i++) {
        /* What --update skips, a rescue must not lose. */
        if (cut->tree.items[i].state == ITEM_FAILED ||
            (cut->tree.items[i].state == ITEM_LEFT &&
             watch->sync->options.is_updating &&
             watch->sync->options.is_watching))
            cut->tree.items[i].state = ITEM_DUE;
        cutter->seen.items[i].state =
            cut->tree.items[i].state == ITEM_DONE ? ITEM_DONE : ITEM_DUE;
        cutter->seen.items[i].history.begun_ns = cutter->look_ns;
        /* Go on with the open files of a killed watcher. */
        if (commit_has_open(&watch->committer, cut->tree.items[i].entry.key))
            cut->tree.items[i].is_open = cutter->seen.items[i].history.is_open =
                cutter->seen.items[i].history.is_long_lived = true;
    }
    watch->sync->counts = counts;
    keep_as_last(watch, cut);
    return 0;
}

static int watch_init(struct watch *watch, struct sync *sync)
{
    struct sync *eye = &watch->eye;

    pthread_mutex_init(&watch->lock, NULL);
    thread_cond_init(&watch->has_news);
    *eye = (struct sync){.options = sync->options,
                         .only = sync->only,
                         .parent = sync->parent,
                         .helpers = sync->helpers,
                         .evictor = sync->evictor,
                         .unread_said = sync->unread_said,
                         .lock = PTHREAD_MUTEX_INITIALIZER};
    progress_start(&eye->progress, 0);
    eye->progress.is_shown = false;
    watch->sync = sync;
    watch->last = mem_calloc(1, sizeof(*watch->last));
    watch->cutter =
        (struct cutter){.sync = eye,
                        .last = watch->last,
                        .rest_ns = sync->options.interval_ms * NS_PER_MS};
    sync->is_committing = sync->is_looking = true;
    if (committer_init(&watch->committer, sync) != 0 ||
        tool_session_open(&sync->options.place, &eye->session) != TOOL_OK)
        return -1;
    eye->to = sync->to; /* only its name is used */
    if ((eye->from = pass_reopen(sync->from, eye->session)) == NULL ||
        watch->last == NULL)
        return tool_fail_memory("sync");
    return adopt(watch);
}

static void watch_fini(struct watch *watch)
{
    watch->is_over = true;
    answer(watch, &watch->status.cut, 0);
    if (watch->has_desk)
        pthread_join(watch->desk, NULL);
    capstan_session_close(&watch->desk_session);
    cut_destroy(&watch->cutter, &watch->pending, NULL);
    cut_destroy(&watch->cutter, &watch->last, NULL);
    inventory_fini(&watch->cutter.seen);
    fs_close(watch->eye.from);
    capstan_session_close(&watch->eye.session);
    committer_fini(&watch->committer);
}

int sync_commit(struct sync *sync)
{
    struct watch watch = {.sync = NULL};
    int rc = watch_init(&watch, sync) == 0 ? commit_last(&watch) : -1;

    watch_fini(&watch);
    return rc;
}

int sync_watch(struct sync *sync, int ready_fd)
{
    const struct sync_options *options = &sync->options;
    struct watch watch = {.sync = NULL};
    struct export_record record;
    int rc;

    /* Fail on a wrong name or secret while the command still waits. */
    if (sync_once(sync, SYNC_CHECK) != 0)
        return -1;
    sync->is_watched = true;
    if (watch_init(&watch, sync) != 0 || open_desk(&watch) != 0 ||
        exports_register(&options->place, options->source, options->destination,
                         &record) != 0) {
        watch_fini(&watch);
        return -1;
    }
    sync->is_of_run = record.is_of_run;
    report_end_pass(sync, false, true);
    tool_say("process %d exports %s to %s", (int)getpid(), options->source,
             options->destination);
    if (write(ready_fd, "", 1) != 1)
        tool_error("--watch", "its command has ended: %m");
    close(ready_fd);
    /* A job that is being ended can start no more steps, so start them now. */
    if (helpers_hosts(sync) != NULL)
        helpers_start(sync);
    work_until_end(&watch, &record);
    report_begin_pass(sync);
    rc = tool_interrupted() ? -1 : commit_last(&watch);
    watch_fini(&watch);
    if (rc == 0)
        exports_withdraw(&record);
    return rc;
}
