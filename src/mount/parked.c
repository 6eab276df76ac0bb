/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A parked request is in one list, under the lock of the pages' table. A job knows its
 * requests only by its number, so they can leave early.
 */
#include "mount/parked.h"

#include "base/clock.h"
#include "base/mem.h"
#include "mount/flush.h"
#include "mount/pages_node.h"
#include "mount/procs.h"
#include "mount/refresh.h"

#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <utlist.h>

#define DROP_LOOK_NS (4 * NS_PER_MS)
#define LOCKED_LOOKS 5            /* in a row, that find a raise blocked */
#define DROP_NS (10 * NS_PER_SEC) /* the longest wait of a write */

struct parked {
    struct parked *prev, *next;
    const struct pages_node *node; /* of a round or lowering; else NULL */
    struct sequel sequel;
    struct deferred *deferred;
    uint64_t job;
    pid_t raiser;     /* the job's thread, while that raises the size */
    bool is_needless; /* the drop that would follow */
    int rc;
    alignas(max_align_t) char copy[]; /* of the sequel's context */
};

/* Run the sequels of a list. The lock is held, but not meanwhile. */
static void resume(struct fuse_fs *fs, struct parked *list)
{
    struct parked *parked, *next;

    if (list == NULL)
        return;
    pthread_cond_broadcast(&fs->pages->resumed);
    pthread_mutex_unlock(&fs->pages->lock);
    DL_FOREACH_SAFE (list, parked, next) {
        if (parked->sequel.run != NULL)
            parked->sequel.run(parked->sequel.ctx, parked->rc);
        requests_end(&fs->requests, parked->deferred);
        free(parked);
    }
    pthread_mutex_lock(&fs->pages->lock);
}

void parked_resume(struct fuse_fs *fs, uint64_t job, int rc)
{
    struct parked *ended = NULL, *parked, *next;

    DL_FOREACH_SAFE (fs->pages->parked, parked, next) {
        if (parked->job != job)
            continue;
        parked->rc = rc;
        DL_DELETE(fs->pages->parked, parked);
        DL_APPEND(ended, parked);
    }
    resume(fs, ended);
}

static void end_task(const struct task *task)
{
    if (task->node == NULL)
        return;
    task->node->users--;
    pages_let_go(task->fs->pages, task->node);
}

static void *run_thread(void *ctx)
{
    struct task *task = ctx;
    struct pages *pages = task->fs->pages;

    pthread_mutex_lock(&pages->lock);
    task->run(task);
    end_task(task);
    free(task);
    pages->nthreads--;
    pthread_cond_broadcast(&pages->resumed);
    pthread_mutex_unlock(&pages->lock);
    return NULL;
}

bool parked_spawn(const struct task *task)
{
    struct task *copy = mem_calloc(1, sizeof(*copy));
    pthread_t thread;

    if (copy == NULL)
        return false;
    *copy = *task;
    if (pthread_create(&thread, NULL, run_thread, copy) != 0) {
        free(copy);
        return false;
    }
    pthread_detach(thread);
    task->fs->pages->nthreads++;
    if (task->node != NULL)
        task->node->users++;
    return true;
}

void parked_run(const struct task *task)
{
    if (parked_spawn(task))
        return;
    if (worker_self() != NULL)
        worker_busy();
    if (task->node != NULL)
        task->node->users++;
    task->run(task);
    end_task(task);
}

/* Enter a request, under the lock. @return false: there is no memory. */
static bool park(struct fuse_fs *fs, const struct pages_node *node,
                 struct sequel sequel, uint64_t job)
{
    struct parked *parked = mem_calloc(1, sizeof(*parked) + sequel.size);
    struct pages *pages = fs->pages;

    if (parked == NULL)
        return false;
    *parked = (struct parked){.node = node, .sequel = sequel, .job = job};
    if (sequel.size > 0)
        parked->sequel.ctx = memcpy(parked->copy, sequel.ctx, sequel.size);
    if (sequel.req != NULL)
        parked->deferred = requests_defer(&fs->requests);
    DL_APPEND(pages->parked, parked);
    if (pages->is_watcher_idle && (sequel.req != NULL || node != NULL))
        pthread_cond_signal(&pages->watcher_due);
    return true;
}

void parked_await(struct fuse_fs *fs, uint64_t ino, uint64_t job,
                  struct sequel sequel)
{
    const struct pages_node *node;
    bool is_parked = false;
    int rc = 0;

    if (job != 0) {
        node = pages_lock(fs->pages, ino);
        if (node != NULL && job == node->failed)
            rc = node->failed_rc;
        else if (node != NULL &&
                 (job == node->round || job == node->next_round ||
                  job == node->lowering))
            rc = (is_parked = park(fs, node, sequel, job)) ? 0 : -ENOMEM;
        pthread_mutex_unlock(&fs->pages->lock);
    }
    if (!is_parked)
        sequel.run(sequel.ctx, rc);
}

/*
 * Jobs for one request.
 */

static void run_drop(const struct task *task)
{
    pthread_mutex_unlock(&task->fs->pages->lock);
    twins_drop(task->fs->twins, task->ino, task->range);
    pthread_mutex_lock(&task->fs->pages->lock);
    parked_resume(task->fs, task->job, 0);
}

static void run_flush(const struct task *task)
{
    int rc;

    pthread_mutex_unlock(&task->fs->pages->lock);
    rc = flush_file(task->fs, task->ino);
    pthread_mutex_lock(&task->fs->pages->lock);
    if (rc == -ENOENT)
        run_drop(task);
    else
        parked_resume(task->fs, task->job, rc);
}

static void submit(struct task task, struct sequel sequel)
{
    struct pages *pages = task.fs->pages;
    bool is_parked;

    pthread_mutex_lock(&pages->lock);
    task.job = ++pages->njobs;
    is_parked = park(task.fs, NULL, sequel, task.job);
    if (is_parked)
        parked_run(&task);
    else
        task.run(&task);
    pthread_mutex_unlock(&pages->lock);
    if (!is_parked && sequel.run != NULL)
        sequel.run(sequel.ctx, 0);
}

void parked_drop(struct fuse_fs *fs, uint64_t ino, struct byte_range range,
                 struct sequel sequel)
{
    submit((struct task){run_drop, fs, .ino = ino, .range = range}, sequel);
}

void parked_flush(struct fuse_fs *fs, uint64_t ino, struct sequel sequel)
{
    submit((struct task){run_flush, fs, .ino = ino, .range = WHOLE_FILE},
           sequel);
}

/*
 * Jobs that a worker waits for, for a while: its own request may hold the page.
 */

static struct parked *find_job(const struct task *task)
{
    struct parked *parked;

    DL_SEARCH_SCALAR(task->fs->pages->parked, parked, job, task->job);
    return parked;
}

/* A write holds only a page that is not filled (fuse_fill_write_pages(), since commit
 * 4f06dd92b5d0), and such a page is never written back. */
static bool may_write_hold(const struct task *task)
{
    return !twins_are_written_back(task->fs->twins, task->ino,
                                   task->range.end - 1, task->ticket);
}

static void raise_size(const struct task *task, struct parked *parked)
{
    parked->raiser = procs_self();
    pthread_mutex_unlock(&task->fs->pages->lock);
    notify_raise(task->fs->fuse, task->ino, task->range.end);
    pthread_mutex_lock(&task->fs->pages->lock);
    parked->raiser = 0;
}

static void run_raise(const struct task *task)
{
    raise_size(task, find_job(task));
    parked_resume(task->fs, task->job, 0);
}

/* A read holds the locks of its pages, and may lack the write. */
static void run_written(const struct task *task)
{
    struct parked *parked = find_job(task);

    pthread_mutex_unlock(&task->fs->pages->lock);
    twins_await_reads(task->fs->twins, task->ino);
    pthread_mutex_lock(&task->fs->pages->lock);
    raise_size(task, parked);
    if (parked->is_needless && may_write_hold(task))
        parked_resume(task->fs, task->job, 0);
    else
        run_drop(task);
}

static bool has_unread_requests(const struct fuse_fs *fs)
{
    return poll(&(struct pollfd){fuse_session_fd(fs->fuse), POLLIN, 0}, 1, 0) >
           0;
}

/* Run a task until it is over, `wait_ns` have passed, or its raise stays blocked. The
 * holder of a write's last page is that write, or waits for a write-back of that page.
 * @return false: it is not over. */
static bool await_task(struct task task, uint64_t wait_ns)
{
    uint64_t until_ns = clock_now(clock_real()) + wait_ns;
    uint64_t page = (uint64_t)getpagesize();
    struct pages *pages = task.fs->pages;
    struct parked *parked;
    unsigned nblocked = 0;

    worker_busy();
    pthread_mutex_lock(&pages->lock);
    task.job = ++pages->njobs;
    if (!park(task.fs, NULL, (struct sequel){0}, task.job) ||
        !parked_spawn(&task))
        parked_resume(task.fs, task.job, 0);
    for (uint64_t look_ns = clock_now(clock_real()) + DROP_LOOK_NS;
         (parked = find_job(&task)) != NULL && nblocked < LOCKED_LOOKS &&
         look_ns < until_ns;) {
        uint64_t now = clock_now(clock_real());

        if (now < look_ns) {
            cond_wait_for(&pages->resumed, &pages->lock, look_ns - now);
            continue;
        }
        look_ns = now + DROP_LOOK_NS;
        if (parked->raiser == 0 || !procs_is_blocked(parked->raiser) ||
            (task.run == run_written && !may_write_hold(&task)))
            nblocked = 0;
        else if (task.run == run_raise || !has_unread_requests(task.fs))
            nblocked++;
    }
    if (parked != NULL && nblocked == LOCKED_LOOKS &&
        task.fs->writes_unlock_pages)
        parked->is_needless =
            task.range.begin / page == (task.range.end - 1) / page;
    pthread_mutex_unlock(&pages->lock);
    return parked == NULL;
}

void parked_drop_page(struct fuse_fs *fs, uint64_t ino, uint64_t offset)
{
    if (!await_task((struct task){run_drop, fs, .ino = ino,
                                  .range = {offset, offset + 1}},
                    NS_PER_SEC))
        pages_spoil(fs, ino);
}

void parked_raise(struct fuse_fs *fs, uint64_t ino, uint64_t size)
{
    await_task((struct task){run_raise, fs, .ino = ino, .range = {0, size}},
               DROP_NS);
}

/* If the call returns early by mistake, the drop still follows, and a read compares the
 * page first. */
void parked_drop_written(struct fuse_fs *fs, uint64_t ino,
                         struct byte_range range, uint64_t ticket)
{
    if (!await_task((struct task){run_written, fs, .ino = ino, .ticket = ticket,
                                  .range = range},
                    DROP_NS))
        pages_spoil(fs, ino);
}

/*
 * Linux lets no program end before its request is answered. And a lowering can wait for
 * the lock of the root, whose holder waits for a file that a parked request has locked.
 */

static int early_end(const struct parked *parked)
{
    const struct pages_node *node = parked->node;
    fuse_req_t req = parked->sequel.req;

    if (node != NULL && node->lowered_ns != 0 &&
        clock_now(clock_real()) > node->lowered_ns + LOOK_NS)
        return -EIO;
    return req != NULL && fuse_req_interrupted(req) &&
                   procs_is_killed(fuse_req_ctx(req)->pid)
               ? -EINTR
               : 0;
}

static void run_watcher(const struct task *task)
{
    struct pages *pages = task->fs->pages;

    while (pages->is_running) {
        struct parked *ended = NULL, *parked, *next;

        pages->is_watcher_idle = pages->parked == NULL;
        if (pages->is_watcher_idle)
            pthread_cond_wait(&pages->watcher_due, &pages->lock);
        pages->is_watcher_idle = false;
        if (pages->is_running)
            cond_wait_for(&pages->watcher_due, &pages->lock, LOOK_NS);
        DL_FOREACH_SAFE (pages->parked, parked, next) {
            if ((parked->rc = early_end(parked)) == 0)
                continue;
            DL_DELETE(pages->parked, parked);
            DL_APPEND(ended, parked);
        }
        resume(task->fs, ended);
    }
}

int parked_start(struct fuse_fs *fs)
{
    bool has_threads;

    pthread_mutex_lock(&fs->pages->lock);
    fs->pages->is_running = true;
    has_threads = parked_spawn(&(struct task){.run = run_watcher, fs}) &&
                  parked_spawn(&(struct task){.run = refresh_run_looks, fs});
    pthread_mutex_unlock(&fs->pages->lock);
    return has_threads ? 0 : -EAGAIN;
}

void parked_stop(struct fuse_fs *fs)
{
    struct pages *pages = fs->pages;

    pthread_mutex_lock(&pages->lock);
    pages->is_running = false;
    pthread_cond_signal(&pages->watcher_due);
    pthread_cond_signal(&pages->looker_due);
    pthread_cond_broadcast(&pages->stopped);
    while (pages->nthreads > 0)
        pthread_cond_wait(&pages->resumed, &pages->lock);
    pthread_mutex_unlock(&pages->lock);
    while (pages->nspares > 0)
        capstan_session_close(&pages->spares[--pages->nspares]);
}
