/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The workers of a pass. Each chunk is read, found to be of the listed version,
 * and only then written; so the last write never publishes a mix of two.
 */
#include <errno.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "tools/sync/sync.h"
#include "tools/trees/directory.h"

struct worker {
    struct sync *sync;
    struct repo *from, *to;
    const struct repo_entry *entry; /* that is being copied */
    uint32_t crc;                   /* of it, with --verify */
};

static struct repo *reopen(const struct repo *repo, bool is_cluster,
                           struct capstan_session *session)
{
    if (repo->ops->is_flat)
        return repo_s3_clone(repo);
    return directory_open(is_cluster ? session : NULL, repo->top,
                          repo->is_stopped);
}

static int worker_create(void *ctx, struct capstan_session *session,
                         void **kit_out)
{
    struct worker *worker = mem_calloc(1, sizeof(*worker));
    struct sync *sync = ctx;
    bool is_export = sync->options.is_from_cluster;

    *kit_out = worker;
    if (worker != NULL) {
        *worker = (struct worker){.sync = sync,
                                  .from = reopen(sync->from, is_export, session),
                                  .to = reopen(sync->to, !is_export, session)};
        if (worker->from != NULL && worker->to != NULL)
            return 0;
    }
    tool_error("sync", "%s", strerror(ENOMEM));
    return -1;
}

static void worker_destroy(void *kit)
{
    struct worker *worker = kit;

    if (worker == NULL)
        return;
    repo_close(worker->from);
    repo_close(worker->to);
    free(worker);
}

/* Some file systems, Lustre among them, keep whole seconds. */
bool sync_looks_same(const struct sync *sync, const struct repo_entry *from,
                     const struct repo_entry *to)
{
    bool is_coarse = sync->options.is_from_cluster && !sync->to->ops->is_flat;
    struct timespec a = clock_timespec(from->mtime_ns);
    struct timespec b = clock_timespec(to->mtime_ns);

    return to->type == REPO_FILE && from->size == to->size &&
           a.tv_sec == b.tv_sec &&
           (a.tv_nsec == b.tv_nsec || (is_coarse && b.tv_nsec == 0));
}

/* Look closer at two files of one size. @return 1: same, 0: not, or -1. */
static int compare(struct worker *worker, struct repo_entry from,
                   struct repo_entry to)
{
    uint32_t from_sum = 0, to_sum = 0;

    if (!sync_looks_same(worker->sync, &from, &to)) {
        struct repo *flat =
            worker->to->ops->is_flat ? worker->to : worker->from;
        int rc = flat->ops->is_flat
                     ? flat->ops->stat(flat, flat == worker->to ? &to : &from)
                     : -ENOENT;

        if (rc != 0)
            return rc == -ENOENT ? 0 : sync_fail(worker->sync, flat);
        if (!sync_looks_same(worker->sync, &from, &to))
            return 0;
    }
    if (!worker->sync->options.is_verifying)
        return 1;
    if (repo_stream(worker->from, &from, repo_sum_chunk, &from_sum) != 0)
        return sync_fail(worker->sync, worker->from);
    if (repo_stream(worker->to, &to, repo_sum_chunk, &to_sum) != 0)
        return sync_fail(worker->sync, worker->to);
    return from_sum == to_sum;
}

static int write_chunk(void *ctx, uint64_t offset, const void *bytes,
                       size_t length)
{
    struct worker *worker = ctx;
    struct repo *to = worker->to;

    if (worker->sync->options.is_verifying)
        repo_sum_chunk(&worker->crc, offset, bytes, length);
    if (to->ops->write(to, worker->entry, offset, bytes, length) != 0)
        return 1;
    progress_add(&worker->sync->progress, length);
    return 0;
}

static int copy(struct worker *worker, struct repo_entry entry)
{
    struct repo_entry back = {.key = entry.key};
    struct repo *to = worker->to;
    int rc;

    worker->entry = &entry;
    rc = repo_stream(worker->from, &entry, write_chunk, worker);
    worker->entry = NULL;
    if (rc != 0) {
        sync_fail(worker->sync, rc < 0 ? worker->from : to);
        to->ops->abort(to);
        return -1;
    }
    if (worker->sync->options.is_verifying &&
        (to->ops->stat(to, &back) != 0 ||
         repo_verify(to, &back, entry.size, worker->crc) != 0))
        return sync_fail(worker->sync, to);
    return 0;
}

static int replace(struct worker *worker, struct capstan_session *session,
                   const struct item *item)
{
    int rc;

    if (sync_origin_hold(worker->sync, session, worker->to, item->there) != 0)
        return sync_fail(worker->sync, worker->to);
    rc = copy(worker, item->entry);
    sync_origin_drop(session, item->there);
    return rc;
}

static int work_copy(void *ctx, struct capstan_session *session, void *kit,
                     void *job)
{
    struct item *item = job;
    const struct item *there = item->there;
    struct sync *sync = ctx;
    int same = 0;

    if (sync_is_stopped(sync))
        return -1;
    if (sync->import != NULL)
        return sync->import(sync, session, ((struct worker *)kit)->to, item);
    if (there != NULL && there->entry.type == REPO_FILE &&
        there->entry.size == item->entry.size)
        same = compare(kit, item->entry, there->entry);
    if (same < 0 ||
        (!same && !sync->options.is_dry && replace(kit, session, item) != 0))
        return -1;
    if (same) /* it was counted as to come; the sum wraps */
        progress_more(&sync->progress, 0 - item->entry.size);
    sync_count(sync, same ? SYNC_UNCHANGED : SYNC_COPIED, &item->entry);
    item->state = ITEM_DONE;
    return 0;
}

static int work_remove(void *ctx, struct capstan_session *session, void *kit,
                       void *job)
{
    if (sync_is_stopped(ctx))
        return -1;
    return sync_remove(ctx, session, ((struct worker *)kit)->to, job);
}

/* Items belong to their inventory. */
static void drop(void *ctx, void *job)
{
    (void)ctx, (void)job;
}

struct crew_trade sync_trade(struct sync *sync, bool is_removal)
{
    return (struct crew_trade){.place = &sync->options.place,
                               .ctx = sync,
                               .fit = worker_create,
                               .unfit = worker_destroy,
                               .work = is_removal ? work_remove : work_copy,
                               .drop = drop};
}
