/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Counts and reports the events of a sync, from any of its threads.
 */
#include <errno.h>
#include <stdarg.h>
#include <unistd.h>

#include "console/show.h"
#include "transfer/sync/sync.h"

#define FAILURES_IN_A_ROW_MAX 32

void sync_count(struct sync *sync, enum sync_event event,
                const struct fs_entry *entry)
{
    const char *action = event != SYNC_COPIED   ? "delete"
                         : sync->import != NULL ? "import"
                                                : "copy";
    bool is_shown =
        sync->options.is_dry && (event == SYNC_COPIED || event == SYNC_DELETED);
    uint64_t size = entry->type == FS_FILE ? entry->size : 0;

    pthread_mutex_lock(&sync->lock);
    sync->counts.copied += event == SYNC_COPIED;
    sync->counts.bytes += event == SYNC_COPIED ? size : 0;
    sync->counts.unchanged += event == SYNC_UNCHANGED;
    sync->counts.deleted += event == SYNC_DELETED;
    sync->counts.skipped += event == SYNC_SKIPPED;
    sync->counts.conflicts += event == SYNC_CONFLICT;
    sync->counts.failed += event == SYNC_CONFLICT || event == SYNC_FAILED;
    if (event == SYNC_COPIED || event == SYNC_DELETED)
        sync->failures_in_a_row = 0;
    if (is_shown && sync->options.is_json) {
        json_open(&sync->json, NULL, '{');
        json_text(&sync->json, "action", action);
        json_text(&sync->json, "path", entry->key);
        json_number(&sync->json, "size", size);
        json_close(&sync->json, '}');
    } else if (is_shown) {
        printf("%s ", action);
        show_name(entry->key, isatty(STDOUT_FILENO));
        puts(entry->type == FS_DIRECTORY ? "/" : "");
    }
    pthread_mutex_unlock(&sync->lock);
}

void sync_tell(struct sync *sync, const struct fs *repo, const char *key,
               const char *format, ...)
{
    char text[FS_ERROR_MAX];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    progress_clear(&sync->progress);
    fprintf(stderr, "capstan: %s/%s: %s\n", repo->top, key, text);
}

/* True if the error is likely to hit other files too. A file that changed, is
 * cold or private, or has a bad name, says nothing of the others. */
static bool concerns_all(const struct sync *sync, const struct fs *repo)
{
    return repo->code != -ESTALE && repo->code != -EINVAL &&
           repo->code != -ENOMEDIUM && repo->code != -ENAMETOOLONG &&
           (repo->code != -EACCES ||
            (repo->ops->is_flat && sync->to->ops->is_flat));
}

int sync_fail(struct sync *sync, const struct fs *repo)
{
    if (tool_interrupted())
        return -1;
    pthread_mutex_lock(&sync->lock);
    progress_clear(&sync->progress);
    fprintf(stderr, "capstan: %s\n", repo->error);
    sync->counts.failed++;
    if (concerns_all(sync, repo) &&
        ++sync->failures_in_a_row == FAILURES_IN_A_ROW_MAX)
        tool_error("sync",
                   "%d files in a row have failed; the rest is not tried",
                   FAILURES_IN_A_ROW_MAX);
    pthread_mutex_unlock(&sync->lock);
    return -1;
}

bool sync_is_stopped(struct sync *sync)
{
    bool is_stopped;

    pthread_mutex_lock(&sync->lock);
    is_stopped = sync->failures_in_a_row >= FAILURES_IN_A_ROW_MAX;
    pthread_mutex_unlock(&sync->lock);
    return is_stopped || tool_interrupted();
}
