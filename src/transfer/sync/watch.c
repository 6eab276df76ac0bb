/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan sync --watch. The source is listed every two seconds. A file has
 * rested when two listings in a row agree on it; so no clocks are compared.
 * settle.c says which of those are exported. The destination is listed only
 * when there is something to do.
 */
#include "transfer/sync/watch.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "transfer/sync/exports.h"
#include "transfer/sync/pass.h"

#define QUIET_MS 2000
#define TICK_MS 50
#define RETRY_LOOKS 5 /* after a failure */
#define LOST_MAX 1024
#define FAST_GROWTH (1 << 20) /* bytes a look */

int sync_detach(void)
{
    int ends[2], null_fd;
    char ready;
    pid_t pid;

    if (pipe2(ends, O_CLOEXEC) != 0 || (pid = fork()) < 0) {
        tool_error("--watch", "%m");
        return -1;
    }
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

static int list(struct sync *sync, struct watch *watch)
{
    struct inventory now = {.count = 0};

    if (sync_list(sync, &now) != 0)
        return -1;
    if (note_losses(watch, &now) != 0) {
        tool_error("--watch", "%s", strerror(ENOMEM));
        inventory_fini(&now);
        return -1;
    }
    for (size_t i = 0; i < now.count; i++)
        carry_over(sync, inventory_find(&watch->known, now.items[i].entry.key),
                   &now.items[i]);
    inventory_fini(&watch->known);
    watch->known = now;
    return 0;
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
    watch->is_behind |= watch->has_lost && sync->options.is_deleting;
    watch->is_unreachable = rc != 0;
    if (rc == 0 && (is_due || (watch->is_behind && is_retry))) {
        rc = sync_pass(sync, &watch->known, SYNC_ALL);
        watch->is_behind =
            rc != 0 || (sync->is_behind && sync->options.is_deleting);
    }
    if (rc != 0)
        watch->looks_since_failure = 0;
}

/* Run the last pass, which compares every file anew, and does not wait for
 * files to stop changing. */
static int last_pass(struct sync *sync, struct watch *watch)
{
    watch->is_last = true;
    sync->counts = (struct sync_counts){.copied = sync->counts.copied,
                                        .bytes = sync->counts.bytes,
                                        .deleted = sync->counts.deleted};
    sync->unread_said = 0;
    if (list(sync, watch) != 0)
        return -1;
    for (size_t i = 0; i < watch->known.count; i++) {
        watch->known.items[i].state = ITEM_DUE;
        watch->known.items[i].history.failures = 0;
    }
    sync->counts.failed += sync->unread;
    return sync_pass(sync, &watch->known, SYNC_ALL) == 0 &&
                   sync->counts.failed == 0
               ? 0
               : -1;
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
    sync->progress.is_shown = false;
    sync->watch = &watch;
    do
        look(sync, &watch);
    while (rest(&record));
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
