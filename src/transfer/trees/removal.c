/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One thread walks the tree, and each entry but a directory becomes a job of a
 * thread pool. Each directory counts its remaining entries, itself included
 * while it is walked; the thread that removes the last one removes the
 * directory, and so on upwards. A tree of a few entries is removed by the
 * caller alone: more sessions would take longer to open. One operand is gone
 * before the next is looked at, since that may lead to the same files. The
 * walker itself removes the origins of imported files (origins.h); only if
 * there are imports does it need the sizes and times that identify those.
 *
 * Possible failure modes are: an entry that cannot be removed (its directories
 * stay, without a further word); entries that others make meanwhile (the
 * directory is not empty, which is said); an interruption (what was begun is
 * ended, the rest stays).
 */
#include "transfer/trees/removal.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/namespace.h>

#include "console/show.h"
#include "transfer/fs/batch.h"
#include "transfer/fs/walk.h"
#include "transfer/copy/origins.h"
#include "console/progress.h"
#include "transfer/trees/workers.h"

#define JOBS 4
#define ALONE_MAX 64 /* entries before there is a pool */

/* A directory that is being removed. */
struct doomed {
    struct doomed *above; /* NULL: the operand */
    char *path;
    size_t left;
    bool is_kept; /* an entry in it stays */
};

/* An entry that is no directory. */
struct removal_item {
    struct doomed *in; /* NULL: the operand */
    char path[];
};

struct removal {
    const struct removal_options *opts;
    struct capstan_session *session;
    struct progress progress;
    struct pool_ops ops;
    struct pool *pool; /* NULL: none yet */
    unsigned alone;    /* entries removed without it */
    struct origin_index origins;
    struct origin_guard guard;
    bool is_failed;
    bool has_slash;       /* the operand: only a directory is meant */
    struct doomed *at;    /* the directory that is walked */
    pthread_mutex_t lock; /* over `left` and `is_kept` of all directories */
};

static bool is_missing(int rc)
{
    return rc == -ENOENT || rc == -ENOTDIR;
}

/* Count or report the result of a removal.
 * @param rc  of the call that was to remove the entry.
 * @return 0: it is gone. */
static int tell(struct removal *removal, struct capstan_session *session,
                const char *path, bool is_directory, int rc)
{
    if (rc == 0) {
        progress_add(&removal->progress, 1);
        if (removal->opts->is_verbose)
            printf("removed %s'%s'\n", is_directory ? "directory " : "",
                   SHOW_PLAIN(path));
        return 0;
    }
    if (removal->opts->is_forced && is_missing(rc))
        return 0;
    progress_clear(&removal->progress);
    if (rc == -EISDIR)
        tool_error(path, "is a directory; -r removes it");
    else
        tool_session_error(session, path);
    return -1;
}

static int remove_entry(struct removal *removal,
                        struct capstan_session *session, const char *path)
{
    return tell(removal, session, path, false, capstan_unlink(session, path));
}

/* Decrement a directory's remaining entries. @return true if none is left. */
static bool is_last(struct removal *removal, struct doomed *dir, bool is_gone)
{
    bool is_last;

    pthread_mutex_lock(&removal->lock);
    dir->is_kept = dir->is_kept || !is_gone;
    is_last = --dir->left == 0;
    pthread_mutex_unlock(&removal->lock);
    return is_last;
}

/* Account for an entry that is gone or stays, and remove the directories that
 * become empty.
 * @param session  NULL: nothing more is removed.
 * @return 0, or -1: a directory could not be removed. */
static int settle(struct removal *removal, struct capstan_session *session,
                  struct doomed *dir, bool is_gone)
{
    struct doomed *above;
    int rc = 0;

    for (; dir != NULL && is_last(removal, dir, is_gone); dir = above) {
        is_gone = session != NULL && !dir->is_kept;
        if (is_gone && tell(removal, session, dir->path, true,
                            capstan_rmdir(session, dir->path)) != 0) {
            is_gone = false;
            rc = -1;
        }
        above = dir->above;
        free(dir->path);
        free(dir);
    }
    return rc;
}

/*
 * The pool.
 */

/* Account for a job's entry, and free the job.
 * @param rc  0: the entry is gone. */
static int end_job(struct removal *removal, struct capstan_session *session,
                   struct removal_item *job, int rc)
{
    if (settle(removal, session, job->in, rc == 0) != 0)
        rc = -1;
    free(job);
    return rc;
}

static int work(void *ctx, struct capstan_session *session, void *thread_state,
                void *job_p)
{
    struct removal_item *job = job_p;

    return end_job(ctx, session, job, remove_entry(ctx, session, job->path));
}

static uint64_t weigh(void *ctx, const void *job)
{
    return 0;
}

static int work_many(void *ctx, struct capstan_session *session,
                     void *thread_state, void **jobs, size_t count)
{
    struct removal *removal = ctx;
    struct batch batch;
    int rc = 0;

    batch_begin(&batch, &(struct side){session});
    for (size_t i = 0; i < count; i++)
        batch_add(&batch, ((struct removal_item *)jobs[i])->path);
    batch_call(&batch, capstan_batch_unlink);
    for (size_t i = 0; i < count; i++) {
        struct removal_item *job = jobs[i];

        if (batch.files[i].rc == 0) {
            rc |= end_job(removal, session, job,
                          tell(removal, session, job->path, false, 0));
        } else if (batch_has_timed_out(&batch, i)) {
            tool_error(job->path, "%s", batch.timeout);
            rc |= end_job(removal, session, job, -1);
        } else {
            rc |= tool_interrupted() ? end_job(removal, session, job, -1)
                                     : work(ctx, session, thread_state, job);
        }
    }
    batch_end(&batch);
    return rc;
}

static void drop(void *ctx, void *job_p)
{
    struct removal_item *job = job_p;

    settle(ctx, NULL, job->in, false);
    free(job);
}

/* Queue an unlink; do it inline for the first ALONE_MAX entries, an operand, or
 * an origin with pinned dependents. */
static void add_job(struct removal *removal, struct removal_item *job)
{
    uint64_t jobs = removal->opts->jobs > 0 ? removal->opts->jobs : JOBS;

    if (removal->pool == NULL && removal->alone++ == ALONE_MAX)
        pool_start(&removal->ops, (unsigned)jobs, removal->session,
                   &removal->pool);
    if (removal->pool != NULL && job->in != NULL && removal->guard.count == 0)
        pool_add(removal->pool, job);
    else if (work(removal, removal->session, NULL, job) != 0)
        removal->is_failed = true;
}

/*
 * The walk.
 */

/* Count one more entry in the directory that is being walked. */
static struct doomed *hold(struct removal *removal)
{
    if (removal->at != NULL) {
        pthread_mutex_lock(&removal->lock);
        removal->at->left++;
        pthread_mutex_unlock(&removal->lock);
    }
    return removal->at;
}

static int fail(struct removal *removal, const char *path, const char *reason)
{
    tool_error(path, "%s", reason);
    removal->is_failed = true;
    return -1;
}

/* Fetch and pin the files whose origin this is.
 * @param st  NULL: not known.
 * @return 0, or -1: the file must stay. */
static int hold_dependents(struct removal *removal, const char *path,
                           const struct capstan_stat *st)
{
    const struct side side = {removal->session};

    if (!origins_may_exist(&removal->guard) ||
        origins_hold_path(&removal->guard, &side, path, st) == 0)
        return 0;
    removal->is_failed = true;
    return -1;
}

static int found(void *ctx, const struct walk_entry *entry)
{
    struct removal *removal = ctx;
    size_t len = strlen(entry->path) + 1;
    struct removal_item *job;

    if (entry->stat->type == CAPSTAN_DIRECTORY)
        return 0;
    if (entry->depth == 0 && removal->has_slash)
        return fail(removal, entry->path, strerror(ENOTDIR));
    if (hold_dependents(removal, entry->path,
                        entry->is_partial ? NULL : entry->stat) != 0) {
        settle(removal, NULL, hold(removal), false);
        return -1;
    }
    job = malloc(sizeof(*job) + len);
    if (job == NULL) {
        origins_drop(&removal->guard);
        settle(removal, NULL, hold(removal), false);
        return fail(removal, entry->path, strerror(ENOMEM));
    }
    memcpy(job->path, entry->path, len);
    job->in = hold(removal);
    add_job(removal, job);
    origins_drop(&removal->guard);
    return 0;
}

static int enter(void *ctx, const struct walk_entry *entry)
{
    struct removal *removal = ctx;
    struct doomed *dir = calloc(1, sizeof(*dir));

    if (dir != NULL)
        dir->path = strdup(entry->path);
    if (dir == NULL || dir->path == NULL) {
        tool_error(entry->path, "%s", strerror(ENOMEM));
        free(dir);
        return -1;
    }
    dir->left = 1;
    dir->above = hold(removal);
    removal->at = dir;
    return 0;
}

static int leave(void *ctx, const struct walk_entry *entry)
{
    struct removal *removal = ctx;
    struct doomed *dir = removal->at;

    removal->at = dir->above;
    return settle(removal, removal->session, dir, !entry->is_incomplete);
}

static void remove_tree(struct removal *removal, const char *path)
{
    const struct walk walk = {.session = removal->session,
                              .depth_max = UINT_MAX,
                              .skips_sizes =
                                  !origins_may_exist(&removal->guard),
                              .may_miss = removal->opts->is_forced,
                              .found = found,
                              .enter = enter,
                              .leave = leave,
                              .ctx = removal};

    if (walk_tree(&walk, path) != 0)
        removal->is_failed = true;
    if (removal->pool != NULL && pool_wait(removal->pool) != 0)
        removal->is_failed = true;
}

/*
 * Operands.
 */

int removal_start(const struct removal_options *opts,
                  struct removal **removal_out)
{
    struct removal *removal = calloc(1, sizeof(*removal));
    int rc;

    if (removal == NULL)
        return tool_fail_command("rm", "%s", strerror(ENOMEM));
    rc = tool_session_open(&opts->place, &removal->session);
    if (rc != TOOL_OK) {
        free(removal);
        return rc;
    }
    removal->opts = opts;
    removal->origins = ORIGIN_INDEX_INIT;
    /* To remove a file is the remedy for a copy that an unseen repository has stopped. */
    removal->guard =
        (struct origin_guard){.session = removal->session, .is_lenient = true};
    if (opts->is_guarded && origins_may_be_in_cluster())
        removal->guard.index = &removal->origins;
    removal->ops = (struct pool_ops){.place = &opts->place,
                                     .ctx = removal,
                                     .work = work,
                                     .drop = drop,
                                     .weigh = weigh,
                                     .work_many = work_many};
    pthread_mutex_init(&removal->lock, NULL);
    progress_start_count(&removal->progress, "removed");
    if (opts->is_verbose)
        removal->progress.is_shown = false; /* its lines tell */
    *removal_out = removal;
    return TOOL_OK;
}

/* Why a path must not be removed, or NULL. Besides the root, "." and ".." are
 * refused: removing them is mostly a mistake, and ".." may be the root. */
static const char *refusal(const char *path, size_t len)
{
    const char *name;

    if (len == 0)
        return "the root is not removed";
    name = memrchr(path, '/', len);
    name = name != NULL ? name + 1 : path;
    len -= (size_t)(name - path);
    if ((len == 1 && *name == '.') || (len == 2 && memcmp(name, "..", 2) == 0))
        return "ends in . or .., which is not removed";
    return NULL;
}

void removal_add(struct removal *removal, const char *path)
{
    const char *reason;
    size_t len = strlen(path);
    char *bare;

    removal->has_slash = len > 0 && path[len - 1] == '/';
    while (len > 0 && path[len - 1] == '/')
        len--;
    reason = refusal(path, len);
    bare = reason == NULL ? strndup(path, len) : NULL;
    if (bare == NULL) {
        fail(removal, path, reason != NULL ? reason : strerror(ENOMEM));
    } else if (!removal->opts->is_recursive) {
        if (hold_dependents(removal, path, NULL) != 0 ||
            remove_entry(removal, removal->session, path) != 0)
            removal->is_failed = true;
        origins_drop(&removal->guard);
    } else {
        remove_tree(removal, bare);
    }
    free(bare);
}

int removal_end(struct removal **removal_p)
{
    struct removal *removal = *removal_p;
    int rc;

    if (removal->pool != NULL && pool_end(&removal->pool) != 0)
        removal->is_failed = true;
    progress_stop(&removal->progress);
    rc = removal->is_failed || tool_interrupted() ? -1 : 0;
    origin_index_fini(&removal->origins);
    capstan_session_close(&removal->session);
    free(removal);
    *removal_p = NULL;
    return rc;
}
