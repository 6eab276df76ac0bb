/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Counts and reports the events of a sync, from any of its threads.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <unistd.h>

#include "admin/deploy/agents.h"
#include "base/clock.h"
#include "base/utf8.h"
#include "console/show.h"
#include "console/tool.h"
#include "repository/sync/sync.h"

#define FAILURES_IN_A_ROW_MAX 32
#define PROGRESS_SEC 10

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
    tool_say("%s/%s: %s", repo->top, key, text);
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
    if (sync->passes_left > 0 && repo->hidden != NULL &&
        *repo->hidden != NULL &&
        (repo->code == -ENOENT || repo->code == -ESTALE)) {
        sync->is_overtaken = true;
        pthread_mutex_unlock(&sync->lock);
        return -1;
    }
    progress_clear(&sync->progress);
    tool_say("%s", repo->error);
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
    is_stopped =
        sync->is_overtaken || sync->failures_in_a_row >= FAILURES_IN_A_ROW_MAX;
    pthread_mutex_unlock(&sync->lock);
    return is_stopped || tool_interrupted();
}

static void tick(struct sync *sync)
{
    const struct sync_options *options = &sync->options;
    struct progress *progress = &sync->progress;
    char total[20] = " of ";
    uint64_t sec;

    /* A task's input never ends if its srun is killed, as with a batch script. */
    if (options->is_helper && options->place.cluster != NULL &&
        access(options->place.cluster, F_OK) != 0 && errno == ENOENT)
        _exit(TOOL_OK);
    pthread_mutex_lock(&progress->lock);
    sec = (tool_now_ns() - progress->start_ns) / NS_PER_SEC;
    if (!options->shows_progress) {
        printf(AGENTS_ALIVE " %" PRIu64 "\n", progress->done);
        fflush(stdout);
    } else if (sync->report.start_ns != 0 && !progress->is_shown && sec > 0 &&
               sec % PROGRESS_SEC == 0) {
        progress_size(total + 4, (double)progress->total);
        tool_error(options->destination, "%s%s copied in %" PRIu64 " s, %s/s",
                   SIZE_TEXT(progress->done),
                   progress->total > progress->done ? total : "", sec,
                   SIZE_TEXT((double)progress->done / (double)sec));
    }
    pthread_mutex_unlock(&progress->lock);
}

static void *tick_each_second(void *arg)
{
    struct sync *sync = arg;

    while (!thread_stop_wait(&sync->report.has_ended, NS_PER_SEC))
        tick(sync);
    return NULL;
}

int report_start(struct sync *sync)
{
    const struct sync_options *options = &sync->options;
    struct sync_report *report = &sync->report;

    if (options->report != NULL &&
        (report->file = fopen(options->report, "ae")) == NULL)
        return tool_fail(options->report, "%m");
    report->start_ns = tool_now_ns();
    thread_stop_init(&report->has_ended);
    report->has_ticker =
        (options->shows_progress || options->shares > 0) &&
        pthread_create(&report->ticker, NULL, tick_each_second, sync) == 0;
    return 0;
}

void report_stop(struct sync *sync)
{
    if (sync->report.has_ticker) {
        thread_stop_raise(&sync->report.has_ended);
        pthread_join(sync->report.ticker, NULL);
    }
    if (sync->report.file != NULL)
        fclose(sync->report.file);
}

void report_begin_pass(struct sync *sync)
{
    sync->report.before = sync->counts;
    sync->report.has_save = false;
    pthread_mutex_lock(&sync->progress.lock);
    sync->progress.done = sync->progress.total = 0;
    sync->progress.start_ns = sync->report.start_ns = tool_now_ns();
    pthread_mutex_unlock(&sync->progress.lock);
}

void report_commit(struct sync *sync, const struct commit *commit)
{
    struct sync_report *report = &sync->report;
    const struct commit_entry *largest = NULL;

    report->commit = commit->number;
    report->kind = commit->kind;
    for (size_t i = 0; i < commit->names.count; i++) {
        const struct commit_entry *entry = &commit->names.entries[i];

        if (commit_is_staged(entry->step) && entry->type == FS_FILE &&
            (largest == NULL || entry->size >= largest->size))
            largest = entry;
    }
    report->has_save |=
        largest != NULL && commit->kind != COMMIT_FOUND && sync->has_news;
    if (largest != NULL && sync->has_news)
        snprintf(report->checkpoint, sizeof(report->checkpoint), "%.*s",
                 (int)strcspn(largest->key, "/"), largest->key);
}

void report_end_pass(struct sync *sync, bool is_last, bool is_complete)
{
    struct sync_report *report = &sync->report;
    const struct sync_counts *now = &sync->counts, *before = &report->before;
    uint64_t ms = (tool_now_ns() - report->start_ns) / NS_PER_MS;
    bool has_checkpoint = *report->checkpoint != '\0';
    char commit[24];

    pthread_mutex_lock(&sync->progress.lock);
    report->start_ns = 0;
    pthread_mutex_unlock(&sync->progress.lock);
    if (report->file == NULL || (sync->is_looking && is_complete &&
                                 report->commit == report->commit_said))
        return;
    report->commit_said = report->commit;
    snprintf(commit, sizeof(commit), "%" PRIu64, report->commit);
    fprintf(report->file,
            "{\"files\": %" PRIu64 ", \"bytes\": %" PRIu64
            ", \"seconds\": %" PRIu64 ".%03" PRIu64 ", \"failed\": %" PRIu64
            ", \"last\": %s, \"complete\": %s, \"commit\": %s, \"kind\": "
            "\"%s\", \"saves\": %d, \"aside\": %d, \"checkpoint\": %s",
            now->copied - before->copied, now->bytes - before->bytes, ms / 1000,
            ms % 1000, now->failed - before->failed, is_last ? "true" : "false",
            is_complete ? "true" : "false",
            report->commit != 0 ? commit : "null",
            commit_kind_word(report->kind), report->has_save, report->is_aside,
            has_checkpoint ? "\"" : "null");
    utf8_print_json(report->file, report->checkpoint);
    fputs(has_checkpoint ? "\"}\n" : "}\n", report->file);
    if (fflush(report->file) != 0)
        tool_error(sync->options.report, "%m");
}
