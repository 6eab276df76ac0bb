/* SPDX-License-Identifier: BSD-3-Clause */
#include "tools/tier/actions.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/mem.h"
#include "tools/show.h"
#include "tools/trees/walk.h"
#include "tools/trees/workers.h"

struct job {
    uint64_t ino, size;
    int64_t mtime_ns;
    bool is_named; /* on the command line, not found in a directory */
    char path[];
};

struct kit {
    struct origin_checker checker;
    struct repo *archive;
};

struct walker {
    struct tier_task *task;
    struct crew *crew;
};

enum outcome { FAILED = -1, DONE, UNCHANGED, SKIPPED };

static void kit_destroy(void *kit_p)
{
    struct kit *kit = kit_p;

    if (kit == NULL)
        return;
    origin_checker_reset(&kit->checker);
    repo_close(kit->archive);
    free(kit);
}

static int kit_create(void *ctx, struct capstan_session *session,
                      void **kit_out)
{
    struct kit *kit = *kit_out = mem_calloc(1, sizeof(*kit));
    const struct tier_task *task = ctx;

    (void)session;
    if (kit == NULL) {
        tool_error("tier", "%s", strerror(ENOMEM));
        return -1;
    }
    kit->checker.options = (struct repo_options){
        .is_anonymous = task->is_anonymous, .is_stopped = tool_interrupted};
    if (task->action != TIER_ARCHIVE)
        return 0;
    kit->archive = origin_open(task->repository, &kit->checker.options, NULL);
    return kit->archive != NULL ? 0 : -1;
}

static const char *state_word(const struct capstan_tier_stat *st)
{
    switch (st->state) {
    case CAPSTAN_WRITABLE:
        return "writable";
    case CAPSTAN_SEALING:
        return "sealing";
    case CAPSTAN_ABSENT:
        return st->is_queued ? "queued" : "absent";
    default:
        return !st->has_origin ? "sealed"
               : st->is_unread ? "unread"
                               : "present";
    }
}

/* Listings have one worker. */
static void print_file(struct json *json, const struct job *job,
                       const struct capstan_tier_stat *st)
{
    if (json == NULL) {
        printf("%-8s %-6s %12" PRIu64 "  ", state_word(st),
               st->is_pinned ? "pinned" : "-", job->size);
        show_name(job->path, isatty(STDOUT_FILENO));
        putchar('\n');
        return;
    }
    json_open(json, NULL, '{');
    json_text(json, "path", job->path);
    json_text(json, "state", state_word(st));
    json_number(json, "size", job->size);
    json_bool(json, "is_pinned", st->is_pinned);
    if (st->has_origin) {
        json_text(json, "repository", st->origin.repository);
        json_text(json, "key", st->origin.key);
        json_bool(json, "is_archived", st->origin.is_archive);
    }
    json_close(json, '}');
}

static enum outcome refuse(const struct job *job, const char *cause)
{
    if (!job->is_named)
        return SKIPPED;
    tool_error(job->path, "%s", cause);
    return FAILED;
}

/* Is there something to do? DONE: yes. */
static enum outcome judge(const struct tier_task *task, struct kit *kit,
                          const struct job *job,
                          const struct capstan_tier_stat *st)
{
    int64_t used_ns = st->state >= CAPSTAN_SEALED ? st->used_ns : job->mtime_ns;

    if (task->older != 0 && used_ns > (int64_t)(clock_wall(clock_real()) -
                                                task->older * NS_PER_SEC))
        return SKIPPED;
    if (task->action == TIER_STATUS)
        return DONE;
    if (task->action == TIER_FETCH)
        return st->state == CAPSTAN_ABSENT ? DONE : UNCHANGED;
    if (task->action == TIER_ARCHIVE)
        return st->has_origin &&
                       (task->is_policy ||
                        (st->origin.is_archive &&
                         strcmp(st->origin.repository, task->repository) == 0 &&
                         origin_check(&kit->checker, st) == 0))
                   ? UNCHANGED
                   : DONE;
    if (!st->has_origin)
        return refuse(
            job,
            "is in no repository; `capstan tier archive` puts it into one");
    if (task->action != TIER_RELEASE)
        return st->is_pinned == (task->action == TIER_PIN) ? UNCHANGED : DONE;
    if (st->state == CAPSTAN_ABSENT || st->size == 0)
        return UNCHANGED;
    if (st->is_pinned)
        return refuse(job, "is pinned; `capstan tier unpin` ends that");
    if (task->is_forced || origin_check(&kit->checker, st) == 0)
        return DONE;
    tool_error(job->path,
               "not released, for this may be its only copy: %s; "
               "`capstan tier archive` makes another",
               kit->checker.error);
    return FAILED;
}

static enum outcome act(struct tier_task *task, struct capstan_session *session,
                        struct kit *kit, const struct job *job)
{
    int rc;

    if (task->action == TIER_ARCHIVE) {
        rc = archive_file(session, job->path, job->ino, kit->archive,
                          &task->progress);
        if (rc == -2)
            task->is_stopped = true;
        return rc == 0 ? DONE : FAILED;
    }
    if (task->action == TIER_FETCH)
        rc = capstan_want(session, job->ino, CAPSTAN_WANT_WAIT);
    else if (task->action == TIER_RELEASE)
        rc = capstan_release(session, job->ino, CAPSTAN_RELEASE_FORCE);
    else
        rc = capstan_pin(session, job->ino, task->action == TIER_PIN);
    if (rc == 0) {
        progress_add(&task->progress, job->size);
        return DONE;
    }
    progress_clear(&task->progress);
    tool_session_error(session, job->path);
    return FAILED;
}

static int work(void *ctx, struct capstan_session *session, void *kit,
                void *job_p)
{
    struct tier_task *task = ctx;
    enum outcome outcome = FAILED;
    struct capstan_tier_stat st = {.size = 0};
    struct job *job = job_p;

    if (task->is_stopped)
        outcome = SKIPPED;
    else if (capstan_tier_stat(session, job->ino, &st) != 0)
        tool_session_error(session, job->path);
    else
        outcome = judge(task, kit, job, &st);
    if (outcome == DONE && (task->is_dry || task->action == TIER_STATUS))
        print_file(task->json, job, &st);
    else if (outcome == DONE)
        outcome = act(task, session, kit, job);
    if (outcome != DONE) /* it was counted as to come; the sum wraps */
        progress_more(&task->progress, 0 - job->size);
    else if (task->action == TIER_STATUS && st.state == CAPSTAN_ABSENT)
        task->absent_bytes += job->size;
    else
        task->bytes += job->size;
    task->done += outcome == DONE;
    task->unchanged += outcome == UNCHANGED;
    task->skipped += outcome == SKIPPED;
    task->failed += outcome == FAILED;
    free(job);
    return outcome == FAILED ? -1 : 0;
}

static void drop(void *ctx, void *job)
{
    (void)ctx;
    free(job);
}

static int found(void *ctx, const struct walk_entry *entry)
{
    const struct walker *walker = ctx;
    size_t size = strlen(entry->path) + 1;
    struct job *job;

    if (entry->stat->type != CAPSTAN_FILE || repo_is_temporary(entry->path)) {
        walker->task->skipped += entry->stat->type != CAPSTAN_DIRECTORY;
        return 0;
    }
    job = malloc(sizeof(*job) + size);
    if (job == NULL) {
        tool_error(entry->path, "%s", strerror(ENOMEM));
        walker->task->failed++;
        return -1;
    }
    *job = (struct job){entry->stat->ino, entry->stat->size,
                        entry->stat->mtime_ns, entry->depth == 0};
    memcpy(job->path, entry->path, size);
    progress_more(&walker->task->progress, job->size);
    crew_add(walker->crew, job);
    return 0;
}

int tier_task_run(struct tier_task *task, const char *const *paths,
                  size_t count)
{
    const struct crew_trade trade = {&task->place, task, kit_create,
                                     kit_destroy,  work, drop};
    bool is_listing = task->is_dry || task->action == TIER_STATUS;
    struct walker walker = {.task = task};
    struct walk walk = {.depth_max = UINT_MAX,
                        .is_whole_needed = true,
                        .found = found,
                        .ctx = &walker};
    int rc;

    if (tool_session_open(&task->place, &walk.session) != TOOL_OK)
        return -1;
    progress_start(&task->progress, 0);
    task->progress.is_shown &= !is_listing && !task->is_policy;
    rc = crew_start(&trade, is_listing ? 1 : (unsigned)task->jobs, walk.session,
                    &walker.crew);
    if (rc == 0) {
        for (size_t i = 0; i < count; i++)
            rc |= walk_tree(&walk, tool_remote(paths[i]));
        rc |= crew_end(&walker.crew);
    }
    if (task->progress.is_drawn)
        progress_stop(&task->progress);
    capstan_session_close(&walk.session);
    return rc == 0 && task->failed == 0 ? 0 : -1;
}
