/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan sync --watch. The source is listed every two seconds. A file is
 * quiet, and is exported, when two listings in a row agree on it; so no clocks
 * are compared. The destination is listed only when there is something to do.
 */
#include <fcntl.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/sync/exports.h"
#include "tools/sync/sync.h"

#define QUIET_MS 2000
#define AFTER_FAILURE_MS 10000
#define TICK_MS 50
#define RESTLESS_LOOKS 30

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

/* Set an item's state from the listing before. */
static void carry_over(const struct sync *sync, const struct inventory *before,
                       struct item *item)
{
    const struct item *old = inventory_find(before, item->entry.key);
    bool is_same =
        old != NULL && repo_is_same_version(&old->entry, &item->entry);

    if (is_same && old->state == ITEM_DONE) {
        item->state = ITEM_DONE;
        return;
    }
    if (item->entry.type != REPO_FILE || repo_is_temporary(item->entry.key))
        return;
    item->state = is_same ? ITEM_DUE : ITEM_WAITING;
    item->changes =
        old != NULL && old->state != ITEM_DONE ? old->changes + !is_same : 0;
    if (!is_same && item->changes == RESTLESS_LOOKS)
        tool_error(item->entry.key,
                   "keeps changing in %s, and is not exported "
                   "until it rests",
                   sync->options.source);
}

/* @param is_behind  there may be something to delete. */
static int look(struct sync *sync, struct inventory *known, bool *is_behind)
{
    bool is_due = false, is_waiting = false;
    struct inventory now = {.count = 0};
    int rc = 0;

    if (sync_list(sync, &now) != 0)
        return -1;
    for (size_t i = 0; i < now.count; i++) {
        carry_over(sync, known, &now.items[i]);
        is_due |= now.items[i].state == ITEM_DUE;
        is_waiting |= now.items[i].state == ITEM_WAITING;
    }
    *is_behind |= now.count != known->count || is_waiting;
    inventory_fini(known);
    *known = now;
    if (is_due || (*is_behind && !is_waiting)) {
        rc = sync_pass(sync, known);
        *is_behind = rc != 0 || is_waiting;
    }
    return rc;
}

/* @return false: it is time to end. */
static bool rest(const struct export_record *record, unsigned ms)
{
    for (unsigned done = 0; !tool_interrupted() && !exports_is_ending(record);
         done += TICK_MS) {
        if (done >= ms)
            return true;
        usleep(TICK_MS * 1000);
    }
    return false;
}

int sync_watch(struct sync *sync, int ready_fd)
{
    const struct sync_options *options = &sync->options;
    struct inventory known = {.count = 0};
    struct export_record record;
    bool is_behind = true;
    int rc;

    /* A wrong name or secret is to fail the command, not its background. */
    if (sync_once(sync, true) != 0 ||
        exports_register(&options->place, options->source, options->destination,
                         &record) != 0)
        return -1;
    fprintf(stderr, "capstan: process %d exports %s to %s\n", (int)getpid(),
            options->source, options->destination);
    if (write(ready_fd, "", 1) != 1)
        tool_error("--watch", "its command has ended: %m");
    close(ready_fd);
    sync->progress.is_shown = false;
    do
        rc = look(sync, &known, &is_behind);
    while (rest(&record, rc == 0 ? QUIET_MS : AFTER_FAILURE_MS));
    inventory_fini(&known);
    if (tool_interrupted())
        return -1;
    sync->counts.unchanged = sync->counts.skipped = sync->counts.failed = 0;
    rc = sync_once(sync, false);
    if (rc == 0)
        exports_withdraw(&record);
    return rc;
}
