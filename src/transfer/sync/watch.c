/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan sync --watch. The source is listed every two seconds. A file has
 * rested when two listings in a row agree on it; so no clocks are compared.
 * settle.c says which of those are exported. The destination is listed only
 * when there is something to do. A pass holds its files (hold.h), so it ends
 * however often the program saves, and the next one takes the newest again.
 */
#include "transfer/sync/watch.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/mem.h"
#include "base/own_cluster.h"
#include "transfer/sync/exports.h"
#include "transfer/sync/helpers.h"
#include "transfer/sync/hold.h"

#define QUIET_MS 2000
#define TICK_MS 50
#define SHORT_PASS_NS (500 * NS_PER_MS)
#define RETRY_LOOKS 5 /* after a failure */
#define LOST_MAX 1024
#define FAST_GROWTH (1 << 20) /* bytes a look */

int sync_detach(void)
{
    int ends[2], null_fd;
    char ready;
    pid_t pid;

    if (pipe2(ends, O_CLOEXEC) != 0 || (pid = fork()) < 0)
        return tool_fail("--watch", "%m");
    if (pid > 0) {
        close(ends[1]);
        if (read(ends[0], &ready, 1) == 1)
            _exit(TOOL_OK);
        waitpid(pid, NULL, 0);
        _exit(TOOL_FAILED);
    }
    close(ends[0]);
    setsid();
    null_fd = open("/dev/null", O_RDONLY);
    if (null_fd > STDIN_FILENO) {
        dup2(null_fd, STDIN_FILENO);
        close(null_fd);
    }
    return ends[1];
}

void sync_ignore_signals(const struct sync_options *options)
{
    if (!options->is_watching && options->shares == 0)
        return;
    signal(SIGUSR1, SIG_IGN);
    signal(SIGUSR2, SIG_IGN);
    if (options->is_helper ||
        (options->is_watching && own_cluster_job() != NULL))
        signal(SIGTERM, SIG_IGN);
}

bool sync_is_looking(const struct sync *sync)
{
    return sync->watch != NULL && !sync->watch->is_last;
}

static uint16_t one_more(uint16_t count)
{
    return count < UINT16_MAX ? count + 1 : count;
}

static bool is_over(const struct item *item)
{
    return item->state == ITEM_DONE || item->state == ITEM_LEFT;
}

/* Set an item's state and history from the listing before. */
static void carry_over(const struct sync *sync, const struct item *old,
                       struct item *item)
{
    struct item_history *history = &item->history;

    if (old != NULL)
        *history = old->history;
    if (history->open_looks > 0 && old != NULL)
        history->open_looks = old->entry.ino == item->entry.ino &&
                                      old->entry.size <= item->entry.size
                                  ? one_more(history->open_looks)
                                  : 0;
    if (old != NULL && fs_is_same_version(&old->entry, &item->entry)) {
        history->streak = 0;
        history->rests = one_more(history->rests);
        if (old->state == ITEM_FAILED)
            history->failures = one_more(history->failures);
        item->state = is_over(old) ? old->state : ITEM_DUE;
        return;
    }
    if (item->entry.type == FS_DIRECTORY)
        return;
    item->state = ITEM_WAITING;
    history->is_replaced = old != NULL;
    history->is_rewritten |= old != NULL && old->entry.ino == item->entry.ino;
    history->changes =
        old != NULL && !is_over(old) ? one_more(history->changes) : 1;
    history->streak = one_more(history->streak);
    history->rests = history->failures = 0;
    history->is_growing =
        old != NULL && item->entry.size > old->entry.size + FAST_GROWTH;
    if (history->changes == WATCH_PATIENCE_LOOKS &&
        !fs_is_temporary(item->entry.key))
        tool_error(item->entry.key,
                   "keeps changing in %s, and is not exported until it rests",
                   sync->options.source);
}

/* Forget the markers that are back, and the oldest of too many. */
static void forget_markers(struct watch *watch, const struct inventory *now)
{
    for (size_t i = watch->lost_count; i-- > 0;)
        if (inventory_find(now, watch->lost[i]) != NULL ||
            i + LOST_MAX < watch->lost_count) {
            free(watch->lost[i]);
            memmove(&watch->lost[i], &watch->lost[i + 1],
                    (--watch->lost_count - i) * sizeof(*watch->lost));
        }
}

/* Record the names and markers that have left the source.
 * @return 0 or -ENOMEM. */
static int note_losses(struct watch *watch, const struct inventory *now)
{
    watch->has_lost = false;
    forget_markers(watch, now);
    for (size_t i = 0; i < watch->known.count; i++) {
        const struct fs_entry *old = &watch->known.items[i].entry;

        if (inventory_find(now, old->key) != NULL || fs_is_temporary(old->key))
            continue;
        watch->has_lost = true;
        if (old->type == FS_DIRECTORY || !publish_is_marker(old->key))
            continue;
        if (mem_reserve(&watch->lost, &watch->lost_room, watch->lost_count + 1,
                        sizeof(*watch->lost)) != 0 ||
            (watch->lost[watch->lost_count] = strdup(old->key)) == NULL)
            return -ENOMEM;
        watch->lost_count++;
    }
    return 0;
}

/* Make the markers above a file wait that has gone without being exported: the
 * program may be in the middle of removing their checkpoint. */
static void doubt_markers(const struct watch *watch,
                          const struct inventory *now, bool *has_loss)
{
    const struct inventory *known = &watch->known;

    for (size_t i = known->count; i-- > 0;)
        has_loss[known->items[i].parent] |= has_loss[i];
    for (size_t i = 0; i < known->count; i++) {
        const char *key = known->items[i].entry.key;
        struct item *marker;

        if (has_loss[known->items[i].parent] && publish_is_marker(key) &&
            !publish_is_pointer(key) &&
            (marker = inventory_find_kind(now, key, false)) != NULL &&
            marker->state == ITEM_DUE)
            marker->state = ITEM_WAITING;
    }
}

/* Note the versions that have gone without being exported.
 * @return 0 or -ENOMEM. */
static int note_misses(struct watch *watch, const struct inventory *now)
{
    bool *has_loss = mem_calloc(watch->known.count + 1, sizeof(bool));
    bool has_missed = false;

    if (has_loss == NULL)
        return -ENOMEM;
    for (size_t i = 0; i < watch->known.count; i++) {
        const struct item *old = &watch->known.items[i], *item;
        const char *key = old->entry.key;

        if (old->entry.type == FS_DIRECTORY ||
            (is_over(old) && old->history.rests > 0) || fs_is_temporary(key) ||
            publish_is_log(key) || publish_is_rows(key))
            continue;
        item = inventory_find(now, key);
        has_loss[i] = item == NULL && !is_over(old);
        has_missed |= old->history.rests == 0 &&
                      (item == NULL || item->state == ITEM_WAITING);
    }
    watch->misses = has_missed ? watch->misses + 1 : 0;
    doubt_markers(watch, now, has_loss);
    free(has_loss);
    return 0;
}

static int list(struct sync *sync, struct watch *watch)
{
    struct inventory now = {.count = 0};

    if (sync_list(sync, &now) != 0)
        return -1;
    for (size_t i = 0; i < now.count; i++)
        carry_over(sync, inventory_find(&watch->known, now.items[i].entry.key),
                   &now.items[i]);
    if (note_losses(watch, &now) != 0 || note_misses(watch, &now) != 0) {
        tool_error("--watch", "%s", strerror(ENOMEM));
        inventory_fini(&now);
        return -1;
    }
    watch->is_behind |= watch->has_lost && sync->options.is_deleting;
    inventory_fini(&watch->known);
    watch->known = now;
    return 0;
}

/* Export the due files, the newest checkpoint first. After a long export, older
 * ones wait for the next look, which may find a newer one. @return 0 or -1. */
static int export_due(struct sync *sync, struct watch *watch)
{
    uint64_t start_ns = tool_now_ns();
    int rc;

    watch->is_newest_first = true;
    watch->has_put_off = false;
    rc = sync_pass(sync, &watch->known, SYNC_ALL);
    if (!watch->has_put_off || watch->is_hurried ||
        (!watch->is_last && rc == 0 &&
         tool_now_ns() - start_ns > SHORT_PASS_NS))
        return rc;
    report_end_pass(sync, false, rc == 0);
    report_begin_pass(sync);
    for (size_t i = 0; i < watch->known.count; i++) {
        struct item *item = &watch->known.items[i];

        if (item->state == ITEM_LATER)
            item->state = ITEM_DUE;
    }
    watch->is_newest_first = false;
    return sync_pass(sync, &watch->known, SYNC_ALL) | rc;
}

static void run_pass(struct sync *sync, struct watch *watch)
{
    int rc;

    report_begin_pass(sync);
    rc = export_due(sync, watch);
    report_end_pass(sync, false, rc == 0);
    hold_release(sync);
    watch->is_behind =
        rc != 0 || (sync->is_behind && sync->options.is_deleting);
    if (rc != 0)
        watch->looks_since_failure = 0;
    if (helpers_hosts(sync) != NULL || watch->is_outrun)
        helpers_start(sync);
}

static void look(struct sync *sync, struct watch *watch)
{
    bool is_retry = ++watch->looks_since_failure >= RETRY_LOOKS;
    bool is_due = false;
    int rc;

    if (watch->is_unreachable && !is_retry)
        return;
    rc = list(sync, watch);
    for (size_t i = 0; rc == 0 && i < watch->known.count; i++) {
        const struct item *item = &watch->known.items[i];

        /* Failed items, and those they hold back, wait for the retry. */
        is_due |= item->state == ITEM_DUE && item->entry.type != FS_DIRECTORY &&
                  (is_retry || item->history.rests <= 1);
        watch->is_behind |= item->state == ITEM_DUE;
    }
    watch->is_unreachable = rc != 0;
    if (rc == 0 && (is_due || (watch->is_behind && is_retry))) {
        uint64_t start_ns = tool_now_ns();

        run_pass(sync, watch);
        /* Files that were saved meanwhile shall have rested at the next look. */
        if (tool_now_ns() - start_ns > QUIET_MS * NS_PER_MS)
            watch->is_unreachable = (rc = list(sync, watch)) != 0;
    }
    if (rc != 0)
        watch->looks_since_failure = 0;
}

/* Run the last pass, which compares every file anew, and does not wait for
 * files to stop changing. */
static int last_pass(struct sync *sync, struct watch *watch)
{
    watch->is_last = true;
    watch->closes_due_ns = tool_now_ns() + QUIET_MS * NS_PER_MS;
    sync->counts = (struct sync_counts){.copied = sync->counts.copied,
                                        .bytes = sync->counts.bytes,
                                        .deleted = sync->counts.deleted};
    sync->unread_said = 0;
    report_begin_pass(sync);
    if (list(sync, watch) != 0)
        return -1;
    for (size_t i = 0; i < watch->known.count; i++) {
        watch->known.items[i].state = ITEM_DUE;
        watch->known.items[i].history.failures = 0;
    }
    sync->counts.failed += sync->unread;
    return export_due(sync, watch) == 0 && sync->counts.failed == 0 ? 0 : -1;
}

/* Sleep until the next listing. @return false: it is time to end. */
static bool rest(const struct export_record *record)
{
    for (unsigned done = 0; !tool_interrupted() && !exports_is_ending(record);
         done += TICK_MS) {
        if (done >= QUIET_MS)
            return true;
        usleep(TICK_MS * 1000);
    }
    return false;
}

static void look_until_end(struct sync *sync,
                           const struct export_record *record)
{
    struct watch *watch = sync->watch;
    bool is_on = true;

    while (is_on) {
        look(sync, watch);
        watch->is_hurried = watch->misses >= WATCH_HURRY_LOOKS &&
                            !watch->is_unreachable && hurry_begin(sync);
        is_on = rest(record);
        if (is_on && watch->is_hurried && hurry_end(sync))
            run_pass(sync, watch);
        hold_release(sync);
        watch->is_hurried = false;
    }
}

int sync_watch(struct sync *sync, int ready_fd)
{
    const struct sync_options *options = &sync->options;
    struct watch watch = {.looks_since_failure = RETRY_LOOKS};
    struct export_record record;
    int rc;

    /* Fail on a wrong name or secret while the command still waits. */
    if (sync_once(sync, SYNC_CHECK) != 0 ||
        exports_register(&options->place, options->source, options->destination,
                         &record) != 0)
        return -1;
    fprintf(stderr, "capstan: process %d exports %s to %s\n", (int)getpid(),
            options->source, options->destination);
    if (write(ready_fd, "", 1) != 1)
        tool_error("--watch", "its command has ended: %m");
    close(ready_fd);
    /* A job that is being ended can start no more steps, so start them now. */
    if (helpers_hosts(sync) != NULL)
        helpers_start(sync);
    sync->watch = &watch;
    watch.is_staged = record.is_of_run;
    report_end_pass(sync, false, true);
    look_until_end(sync, &record);
    report_begin_pass(sync);
    rc = tool_interrupted() ? -1 : last_pass(sync, &watch);
    sync->watch = NULL;
    inventory_fini(&watch.known);
    while (watch.lost_count > 0)
        free(watch.lost[--watch.lost_count]);
    free(watch.lost);
    if (rc == 0)
        exports_withdraw(&record);
    return rc;
}
