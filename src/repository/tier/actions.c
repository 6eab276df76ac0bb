/* SPDX-License-Identifier: BSD-3-Clause */
#include "repository/tier/actions.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include <capstan/cluster.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "transfer/fs/acls.h"
#include "transfer/fs/directory.h"
#include "transfer/fs/identity.h"
#include "transfer/fs/walk.h"
#include "console/show.h"
#include "repository/tier/archive.h"
#include "transfer/trees/workers.h"

#define INODE_LOCKS 256
#define INTERRUPTED_SEC 4 /* of patience for the manifest, after a signal */

struct tier_item {
    uint64_t ino, size; /* as the walk saw them */
    struct capstan_stat stat;
    bool is_named;     /* on the command line, not found in a directory */
    bool is_queued;    /* FETCH: it was absent, and a prefetch is asked for */
    const char *real;  /* ARCHIVE: the path without links; it follows `path` */
    uint64_t resident; /* bytes, once it has been looked at */
    char path[];
};

struct thread_state {
    struct origin_checker checker;
    struct archive archive;
};

struct tier_walk {
    struct tier_task *task;
    struct capstan_session *session; /* the walk's */
    struct pool *pool;
    bool is_archiving; /* and not dry */
    struct manifest manifest;
    /* The names of one file take turns, so that it gets one object. */
    pthread_mutex_t locks[INODE_LOCKS];
    size_t top_len;               /* of the path that is being walked */
    char real_top[PATH_MAX];      /* "" or "/a/b" */
    struct side_entry repository; /* its directory; ino 0: it has none */
    struct side_entry objects;    /* this cluster's in it; likewise */
    char objects_path[PATH_MAX];
};

enum outcome { FAILED = -1, DONE, UNCHANGED, SKIPPED };

static void thread_state_destroy(void *kit_p)
{
    struct thread_state *thread_state = kit_p;

    if (thread_state == NULL)
        return;
    origin_checker_reset(&thread_state->checker);
    fs_close(thread_state->archive.repo);
    free(thread_state);
}

static int thread_state_create(void *ctx, struct capstan_session *session,
                               void **state_out)
{
    struct thread_state *thread_state = *state_out =
        mem_calloc(1, sizeof(*thread_state));
    struct tier_task *task = ((struct tier_walk *)ctx)->task;

    if (thread_state == NULL)
        return tool_fail_memory("tier");
    thread_state->checker.options = task->how;
    thread_state->checker.options.is_stopped = tool_interrupted;
    if (task->action != TIER_ARCHIVE)
        return 0;
    thread_state->archive = (struct archive){
        .session = session,
        .repo =
            origin_open(task->repository, &thread_state->checker.options, NULL),
        .options = &thread_state->checker.options,
        .progress = &task->progress};
    return thread_state->archive.repo != NULL ? 0 : -1;
}

static const char *state_word(const struct tier_item *job,
                              const struct capstan_tier_stat *st)
{
    switch (st->state) {
    case CAPSTAN_WRITABLE:
        return "writable";
    case CAPSTAN_SEALING:
        return "sealing";
    case CAPSTAN_ABSENT:
        return st->is_queued       ? "queued"
               : job->resident > 0 ? "partial"
                                   : "absent";
    default:
        return !st->has_origin ? "sealed"
               : st->is_unread ? "unread"
                               : "present";
    }
}

/* Print a file's state. Needs no lock, since listings have one worker. */
static void print_file(struct json *json, const struct tier_item *job,
                       const struct capstan_tier_stat *st)
{
    if (json == NULL) {
        printf("%-8s %-6s %12" PRIu64 "  ", state_word(job, st),
               st->is_pinned ? "pinned" : "-", job->size);
        show_name(job->path, isatty(STDOUT_FILENO));
        putchar('\n');
        return;
    }
    json_open(json, NULL, '{');
    json_text(json, "path", job->path);
    json_text(json, "state", state_word(job, st));
    json_number(json, "size", job->size);
    json_number(json, "resident", job->resident);
    json_bool(json, "is_pinned", st->is_pinned);
    if (st->has_origin) {
        json_text(json, "repository", st->origin.repository);
        json_text(json, "key", st->origin.key);
        json_bool(json, "is_archived", st->origin.is_archive);
    }
    json_close(json, '}');
}

static enum outcome refuse(const struct tier_item *job, const char *cause)
{
    if (!job->is_named)
        return SKIPPED;
    tool_error(job->path, "%s", cause);
    return FAILED;
}

static bool is_in_archive(const struct tier_task *task,
                          const struct capstan_tier_stat *st)
{
    return st->has_origin && st->origin.is_archive &&
           strcmp(st->origin.repository, task->repository) == 0;
}

/* True if the file has to be archived. An object in cold storage counts as
 * archived: its owner wants it there. */
static bool needs_upload(const struct tier_task *task,
                         struct thread_state *thread_state,
                         const struct capstan_tier_stat *st)
{
    int rc;

    if (task->is_policy || !is_in_archive(task, st))
        return !task->is_policy || !st->has_origin;
    rc = origin_check(&thread_state->checker, st);
    return rc != 0 && rc != -ENOMEDIUM;
}

/* Decide whether the action applies to a file. @return DONE if it does. */
static enum outcome check_applies(const struct tier_task *task,
                                  struct thread_state *thread_state,
                                  const struct tier_item *job,
                                  const struct capstan_tier_stat *st)
{
    int64_t used_ns =
        st->state >= CAPSTAN_SEALED ? st->used_ns : job->stat.mtime_ns;
    int rc;

    if (task->older != 0 && used_ns > (int64_t)(clock_wall(clock_real()) -
                                                task->older * NS_PER_SEC))
        return SKIPPED;
    if (task->action == TIER_STATUS)
        return DONE;
    if (task->action == TIER_FETCH)
        return st->state == CAPSTAN_ABSENT ? DONE : UNCHANGED;
    if (task->action == TIER_ARCHIVE)
        return needs_upload(task, thread_state, st) ? DONE : UNCHANGED;
    if (!st->has_origin)
        return refuse(
            job,
            "is in no repository; `capstan tier archive` puts it into one");
    if (task->action != TIER_RELEASE)
        return st->is_pinned == (task->action == TIER_PIN) ? UNCHANGED : DONE;
    if (job->resident == 0)
        return UNCHANGED;
    if (st->is_pinned)
        return refuse(job, "is pinned; `capstan tier unpin` ends that");
    if (task->is_forced || st->state == CAPSTAN_ABSENT ||
        (rc = origin_check(&thread_state->checker, st)) == 0)
        return DONE;
    tool_error(job->path, "not released, for this may be its only %s: %s; %s",
               rc == -ENOMEDIUM ? "readable copy" : "copy",
               thread_state->checker.error,
               rc == -ENOMEDIUM ? "--force releases it all the same"
                                : "`capstan tier archive` makes another");
    return FAILED;
}

static enum outcome act(struct tier_task *task, struct capstan_session *session,
                        struct thread_state *thread_state,
                        const struct tier_item *job)
{
    int rc;

    if (task->action == TIER_ARCHIVE) {
        rc = archive_file(&thread_state->archive, job->real, job->ino);
        if (rc == -2)
            task->is_stopped = true;
        return rc == 0 ? DONE : FAILED;
    }
    if (task->action == TIER_FETCH)
        rc = capstan_want(session, job->ino, CAPSTAN_WANT_WAIT);
    else if (task->action == TIER_RELEASE)
        rc = capstan_release(
            session, job->ino,
            CAPSTAN_RELEASE_FORCE |
                (task->is_forced ? CAPSTAN_RELEASE_UNCHECKED : 0));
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

static struct manifest_entry entry_of(const char *real,
                                      const struct capstan_stat *st)
{
    return (struct manifest_entry){.path = real + 1,
                                   .text = "",
                                   .etag = "",
                                   .type = directory_entry("", st, false).type,
                                   .mode = st->mode,
                                   .uid = st->uid,
                                   .gid = st->gid,
                                   .size = st->size,
                                   .mtime_ns = st->mtime_ns};
}

/* Add an entry to the manifest, with its ACLs. @return 0, or -1 (said). */
static int add_entry(struct tier_walk *run, const struct side_entry *from,
                     struct manifest_entry entry)
{
    char text[ACLS_TEXT_MAX];
    struct acls acls;
    int rc = acls_read(from, &acls);

    if (rc != 0)
        return side_fail(&from->side, from->path, rc);
    acls_format(&acls, text);
    entry.acls = text;
    entry.mode = acls_floor(&acls, entry.mode);
    manifest_add(&run->manifest, &entry);
    return 0;
}

static int describe_file(struct tier_walk *run, struct capstan_session *session,
                         const struct tier_item *job,
                         const struct capstan_tier_stat *st)
{
    struct manifest_entry entry = entry_of(job->real, &job->stat);
    char etag[CAPSTAN_VERSION_MAX];

    origin_etag(&st->origin, etag);
    entry.text = st->origin.key;
    entry.etag = etag;
    entry.size = st->size;
    entry.crc = st->origin.crc;
    return add_entry(run, &(struct side_entry){{session}, job->path, job->stat},
                     entry);
}

/* Apply the action to one file. @param st  kept up to date. */
static enum outcome do_job(struct tier_walk *run,
                           struct capstan_session *session,
                           struct thread_state *thread_state,
                           struct tier_item *job, struct capstan_tier_stat *st)
{
    struct tier_task *task = run->task;
    enum outcome outcome;

    if (task->is_stopped)
        return SKIPPED;
    if (job->is_queued)
        return act(task, session, thread_state, job);
    job->resident = job->size;
    if (capstan_tier_stat(session, job->ino, st) != 0 ||
        (st->state == CAPSTAN_ABSENT &&
         capstan_tier_resident(session, job->ino, &job->resident) != 0)) {
        tool_session_error(session, job->path);
        return FAILED;
    }
    outcome = check_applies(task, thread_state, job, st);
    if (outcome == DONE && (task->is_dry || task->action == TIER_STATUS))
        print_file(task->json, job, st);
    else if (outcome == DONE)
        outcome = act(task, session, thread_state, job);
    if (!run->is_archiving || outcome == FAILED)
        return outcome;
    if (outcome == DONE &&
        (capstan_tier_stat(session, job->ino, st) != 0 ||
         capstan_inode_stat(session, job->ino, &job->stat))) {
        tool_session_error(session, job->path);
        return FAILED;
    }
    if (is_in_archive(task, st) &&
        (outcome == DONE || job->stat.ctime_ns >= task->described_ns) &&
        describe_file(run, session, job, st) != 0)
        return FAILED;
    return outcome;
}

static int work(void *ctx, struct capstan_session *session, void *thread_state,
                void *job_p)
{
    struct tier_walk *run = ctx;
    struct tier_task *task = run->task;
    struct capstan_tier_stat st = {.size = 0};
    struct tier_item *job = job_p;
    pthread_mutex_t *lock = &run->locks[hash_ino(job->ino) % INODE_LOCKS];
    bool counts_resident =
        task->action == TIER_STATUS || task->action == TIER_RELEASE;
    bool is_shared = run->is_archiving && job->stat.nlink > 1;
    enum outcome outcome;

    if (is_shared)
        pthread_mutex_lock(lock);
    outcome = do_job(run, session, thread_state, job, &st);
    if (is_shared)
        pthread_mutex_unlock(lock);
    if (outcome != DONE) /* it was counted as to come; the sum wraps */
        progress_more(&task->progress, 0 - job->size);
    else
        task->bytes += counts_resident ? job->resident : job->size;
    if (outcome == DONE && task->action == TIER_STATUS)
        task->absent_bytes += job->size - job->resident;
    task->done += outcome == DONE;
    task->unchanged += outcome == UNCHANGED;
    task->skipped += outcome == SKIPPED;
    task->failed += outcome == FAILED;
    free(job);
    return outcome == FAILED ? -1 : 0;
}

static void drop(void *ctx, void *job)
{
    free(job);
}

static uint64_t weigh(void *ctx, const void *job)
{
    const struct tier_task *task = ((struct tier_walk *)ctx)->task;

    return task->action == TIER_FETCH && !task->is_dry
               ? ((const struct tier_item *)job)->size
               : POOL_ALONE;
}

/* Fetch several files. All are queued before the first is waited for, since
 * movers take prefetches in batches, and awaited files one by one. Failures are
 * left to work(). */
static int fetch_many(void *ctx, struct capstan_session *session,
                      void *thread_state, void **jobs, size_t count)
{
    const struct tier_task *task = ((struct tier_walk *)ctx)->task;
    struct capstan_tier_stat st;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < count && !tool_interrupted(); i++) {
        struct tier_item *job = jobs[i];

        rc = capstan_tier_stat(session, job->ino, &st);
        if (rc == 0 && check_applies(task, thread_state, job, &st) == DONE) {
            rc = capstan_want(session, job->ino, 0);
            job->is_queued = rc == 0;
        }
    }
    rc = 0;
    for (size_t i = 0; i < count; i++)
        if (tool_interrupted())
            drop(ctx, jobs[i]);
        else
            rc |= work(ctx, session, thread_state, jobs[i]);
    return tool_interrupted() ? -1 : rc;
}

static int fail(struct tier_walk *run, const char *path, int code)
{
    tool_error(path, "%s", strerror(code));
    run->task->failed++;
    return -1;
}

/* Add a directory or symbolic link to the manifest. Its stat is read anew,
 * since a listing lacks a directory's last change. */
static int describe(struct tier_walk *run, const char *real)
{
    char target[PATH_MAX];
    struct manifest_entry entry;
    struct capstan_stat st;
    size_t len = 0;

    if (*real == '\0')
        return 0;
    if (capstan_lstat(run->session, real, &st) != 0 ||
        (st.type == CAPSTAN_SYMLINK &&
         capstan_readlink(run->session, real, target, PATH_MAX - 1, &len) !=
             0)) {
        tool_session_error(run->session, real);
        run->task->failed++;
        return -1;
    }
    target[len] = '\0';
    entry = entry_of(real, &st);
    entry.text = target;
    if ((st.type == CAPSTAN_DIRECTORY ||
         (st.type == CAPSTAN_SYMLINK &&
          st.ctime_ns >= run->task->described_ns)) &&
        add_entry(run, &(struct side_entry){{run->session}, real, st}, entry) !=
            0) {
        run->task->failed++;
        return -1;
    }
    return 0;
}

/* Resolve `top` into real_top. As in the walk, a link at its end stays. */
static int resolve_top(struct tier_walk *run, const char *top)
{
    char rest[PATH_MAX], target[PATH_MAX], *real = run->real_top, *name = rest;
    unsigned links = 0;

    tool_path(rest, "%s", top);
    for (*real = '\0'; *name != '\0';) {
        size_t len = strcspn(name, "/"), used = strlen(real), target_len;
        char *next = name + len + (name[len] == '/');

        if (len == 2 && strncmp(name, "..", 2) == 0 && used > 0)
            *strrchr(real, '/') = '\0';
        if (len > 2 || strspn(name, ".") < len)
            snprintf(real + used, PATH_MAX - used, "/%.*s", (int)len, name);
        if (strlen(real) > used && name[len] == '/' &&
            capstan_readlink(run->session, real, target, PATH_MAX,
                             &target_len) == 0) {
            if (++links > CAPSTAN_LINKS_MAX ||
                target_len + strlen(name + len) >= PATH_MAX)
                return fail(run, top, ELOOP);
            memmove(rest + target_len, name + len, strlen(name + len) + 1);
            next = memcpy(rest, target, target_len);
            real[*target == '/' ? 0 : used] = '\0';
        }
        name = next;
    }
    return 0;
}

static int describe_parents(struct tier_walk *run)
{
    char *real = run->real_top, *end = real;
    int rc = 0;

    while (rc == 0 && *end != '\0' && (end = strchr(end + 1, '/')) != NULL) {
        *end = '\0';
        rc = describe(run, real);
        *end = '/';
    }
    return rc;
}

static int add_job(struct tier_walk *run, const struct walk_entry *entry,
                   const char *real)
{
    size_t size = strlen(entry->path) + 1;
    struct tier_item *job = malloc(sizeof(*job) + size + strlen(real) + 1);

    if (job == NULL)
        return fail(run, entry->path, ENOMEM);
    *job = (struct tier_item){entry->stat->ino,
                              entry->stat->size,
                              *entry->stat,
                              entry->depth == 0,
                              false,
                              job->path + size,
                              0};
    memcpy(mempcpy(job->path, entry->path, size), real, strlen(real) + 1);
    progress_more(&run->task->progress, job->size);
    pool_add(run->pool, job);
    return 0;
}

/* Stat the repository's directories. The workers name the cause of a failure. */
static void find_repository(struct tier_walk *run)
{
    const struct side here = {NULL};
    struct capstan_cluster cluster;

    capstan_session_cluster(run->session, &cluster);
    tool_path(run->objects_path, "%s/%016" PRIx64, run->task->repository,
              cluster.digest);
    run->repository.path = run->task->repository;
    run->objects.path = run->objects_path;
    side_stat(&here, run->repository.path, true, &run->repository.stat);
    side_stat(&here, run->objects.path, true, &run->objects.stat);
}

/* True if a mount shows an entry as the repository, or an operand among its
 * objects. */
static bool is_repository(const struct tier_walk *run,
                          const struct walk_entry *entry)
{
    const struct side_entry own = {{run->session}, entry->path, *entry->stat};

    return identity_is_same(&own, &run->repository) ||
           (entry->depth == 0 && run->objects.stat.ino != 0 &&
            own.stat.type != CAPSTAN_SYMLINK &&
            identity_is_inside(&own.side, own.path, &run->objects));
}

/* Skip the archive, which each run would double. Naming it is an error. */
static int leave_repository_out(struct tier_task *task,
                                const struct walk_entry *entry)
{
    if (entry->depth == 0) {
        tool_error(entry->path,
                   "is the archive or a part of it, and cannot be put into it");
        task->failed++;
        return -1;
    }
    if (!task->is_policy)
        tool_error(entry->path, "warning: left out, for it is the archive");
    task->skipped++;
    return -1;
}

static int found(void *ctx, const struct walk_entry *entry)
{
    struct tier_walk *run = ctx;
    enum capstan_type type = entry->stat->type;
    bool is_temporary = fs_is_temporary(entry->path);
    char real[PATH_MAX] = "";

    if (is_repository(run, entry))
        return leave_repository_out(run->task, entry);
    if (run->is_archiving) {
        const char *below = entry->depth > 0 ? entry->path + run->top_len : "";

        if (entry->depth == 0 &&
            (resolve_top(run, entry->path) != 0 || describe_parents(run) != 0))
            return -1;
        tool_path(real, "%s%s%s", run->real_top, *below != '\0' ? "/" : "",
                  below + strspn(below, "/"));
        if (!is_temporary &&
            (type == CAPSTAN_DIRECTORY || type == CAPSTAN_SYMLINK))
            return describe(run, real);
    }
    if (type == CAPSTAN_FILE && !is_temporary)
        return add_job(run, entry, real);
    run->task->skipped += type != CAPSTAN_DIRECTORY;
    return 0;
}

/* Store the manifest; also after a signal or a failure, if files have reached
 * the archive. */
static int store_manifest(struct tier_walk *run, int64_t start_ns)
{
    struct tier_task *task = run->task;
    struct fs_options how = task->how;
    struct archive archive = {.session = run->session, .options = &how};
    int rc;

    if (run->manifest.count == 0 ||
        (run->manifest.files == 0 &&
         (task->is_policy || task->older != 0 || task->failed > 0)) ||
        (task->done == 0 && (task->is_stopped || tool_interrupted())))
        return 0;
    if (tool_interrupted())
        how.patience_sec = INTERRUPTED_SEC;
    else
        how.is_stopped = tool_interrupted;
    archive.repo = origin_open(task->repository, &how, NULL);
    rc = archive.repo != NULL ? archive_manifest(&archive, &run->manifest) : -1;
    fs_close(archive.repo);
    task->described_ns = rc == 0 && task->failed == 0 ? start_ns : 0;
    return rc;
}

static int walk_all(struct tier_walk *run, const char *const *paths,
                    size_t count)
{
    const struct walk walk = {.session = run->session,
                              .depth_max = UINT_MAX,
                              .is_whole_needed = true,
                              .stats_subdirs = run->is_archiving,
                              .found = found,
                              .ctx = run};
    int rc = 0;

    for (size_t i = 0; i < count; i++) {
        const char *top = tool_remote(paths[i]);

        for (run->top_len = strlen(top);
             run->top_len > 0 && top[run->top_len - 1] == '/';)
            run->top_len--;
        rc |= walk_tree(&walk, top);
    }
    return rc | pool_end(&run->pool);
}

int tier_task_run(struct tier_task *task, const char *const *paths,
                  size_t count)
{
    struct tier_walk run = {.task = task,
                            .is_archiving =
                                task->action == TIER_ARCHIVE && !task->is_dry,
                            .manifest = MANIFEST_INIT};
    const struct pool_ops ops = {.place = &task->place,
                                 .ctx = &run,
                                 .create_state = thread_state_create,
                                 .destroy_state = thread_state_destroy,
                                 .work = work,
                                 .drop = drop,
                                 .weigh = weigh,
                                 .work_many = fetch_many};
    bool is_listing = task->is_dry || task->action == TIER_STATUS;
    int64_t start_ns = (int64_t)clock_wall(clock_real());
    int rc;

    for (size_t i = 0; i < INODE_LOCKS; i++)
        pthread_mutex_init(&run.locks[i], NULL);
    if (tool_session_open(&task->place, &run.session) != TOOL_OK)
        return -1;
    if (task->action == TIER_ARCHIVE && *task->repository == '/')
        find_repository(&run);
    progress_start(&task->progress, 0);
    task->progress.is_shown &= !is_listing && !task->is_policy;
    rc = pool_start(&ops, is_listing ? 1 : (unsigned)task->jobs, run.session,
                    &run.pool);
    if (rc == 0)
        rc = walk_all(&run, paths, count);
    if (task->progress.is_drawn)
        progress_stop(&task->progress);
    rc |= store_manifest(&run, start_ns);
    manifest_fini(&run.manifest);
    capstan_session_close(&run.session);
    return rc == 0 && task->failed == 0 ? 0 : -1;
}
