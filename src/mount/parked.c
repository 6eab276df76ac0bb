/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A parked request is in one list, under the lock of the pages' table. It has the
 * number of the job that serves it, or 0 while it waits for its file's next refresh.
 * A job knows its requests only by that number, so they can leave early.
 */
#include "mount/parked.h"

#include "base/clock.h"
#include "base/mem.h"
#include "mount/flush.h"
#include "mount/in_flight.h"
#include "mount/pages_node.h"
#include "mount/procs.h"
#include "mount/refresh.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <utlist.h>

#define LOOK_NS (NS_PER_SEC / 10) /* between two looks for killed programs */
#define DROP_LOOK_NS (4 * NS_PER_MS)
#define LOCKED_LOOKS 5            /* in a row, that find a raise blocked */
#define DROP_NS (10 * NS_PER_SEC) /* the longest wait of a write */

struct parked {
    struct parked *prev, *next;
    struct file_state state;
    struct sequel sequel;
    struct deferred *deferred;
    uint64_t job;
    pid_t raiser; /* of JOB_WRITTEN: its thread, while that raises the size */
    bool is_needless; /* likewise: the drop */
};

struct job {
    struct fuse_fs *fs;
    enum { JOB_REFRESH, JOB_DROP, JOB_WRITTEN, JOB_FLUSH, JOB_RAISE } kind;
    uint64_t ino;
    struct byte_range range;
    uint64_t number;
    struct file_state state; /* of JOB_RAISE */
    uint64_t ticket;         /* of JOB_WRITTEN */
};

static thread_local struct parked *resumed; /* whose sequel this thread runs */

/* Run the sequels of a list. The lock is held, but not meanwhile. */
static void resume(struct fuse_fs *fs, struct parked *list, int rc)
{
    struct pages *pages = fs->pages;
    struct parked *parked, *next;

    pthread_mutex_unlock(&pages->lock);
    DL_FOREACH_SAFE (list, parked, next) {
        struct parked *outer = resumed;

        resumed = parked;
        if (parked->sequel.run != NULL)
            parked->sequel.run(parked->sequel.ctx, rc);
        resumed = outer;
        requests_end(&fs->requests, parked->deferred);
        free(parked);
    }
    pthread_mutex_lock(&pages->lock);
}

static void end_job(struct fuse_fs *fs, uint64_t number, int rc)
{
    struct pages *pages = fs->pages;
    struct parked *ended = NULL, *parked, *next;

    DL_FOREACH_SAFE (pages->parked, parked, next) {
        if (parked->job != number)
            continue;
        DL_DELETE(pages->parked, parked);
        DL_APPEND(ended, parked);
    }
    pthread_cond_broadcast(&pages->resumed);
    resume(fs, ended, rc);
}

static bool is_newer(const struct file_state *state,
                     const struct file_state *other, uint64_t cut)
{
    if ((state->changes >= cut) != (other->changes >= cut))
        return state->changes >= cut;
    return other->size == SIZE_UNKNOWN ||
           (state->size != SIZE_UNKNOWN && state->size >= other->size);
}

/* Give a number to the requests that wait for a file. One refresh serves them all, for
 * it sees every change before it. @return 0 if there are none. */
static uint64_t take_waiting(struct pages *pages, const struct pages_node *node,
                             struct file_state *state_out,
                             bool *has_changed_out)
{
    struct parked *parked;
    uint64_t number = 0;

    *has_changed_out = false;
    DL_FOREACH (pages->parked, parked) {
        if (parked->job != 0 || parked->state.ino != node->ino)
            continue;
        if (number == 0 || is_newer(&parked->state, state_out, node->cut))
            *state_out = parked->state;
        if (number == 0)
            number = ++pages->njobs;
        *has_changed_out |= pages_have_changed(node, &parked->state);
        parked->job = number;
    }
    return number;
}

static void refresh_all(struct fuse_fs *fs, struct pages_node *node)
{
    struct file_state state = {.ino = node->ino};
    bool has_changed;
    uint64_t number;

    assert(node->is_refreshing);
    while ((number = take_waiting(fs->pages, node, &state, &has_changed)) !=
           0) {
        node->job = number;
        refresh_kernel(fs, node, &state, has_changed);
        node->job = 0;
        end_job(fs, number, 0);
    }
    node->is_refreshing = false;
    pages_let_go(fs->pages, node);
}

static struct parked *find_job(const struct pages *pages, uint64_t number)
{
    struct parked *parked;

    DL_SEARCH_SCALAR(pages->parked, parked, job, number);
    return parked;
}

/* A write holds only a page that is not filled (fuse_fill_write_pages(), since commit
 * 4f06dd92b5d0), and such a page is never written back. */
static bool may_write_hold(const struct job *job)
{
    return !twins_are_written_back(job->fs->twins, job->ino, job->range.end - 1,
                                   job->ticket);
}

/* A read holds the locks of its pages, and may lack the write.
 * @return false: the drop has turned out needless. */
static bool raise_written(const struct job *job)
{
    struct pages *pages = job->fs->pages;
    struct parked *parked = find_job(pages, job->number);

    pthread_mutex_unlock(&pages->lock);
    twins_await_reads(job->fs->twins, job->ino);
    pthread_mutex_lock(&pages->lock);
    parked->raiser = (pid_t)syscall(SYS_gettid);
    pthread_mutex_unlock(&pages->lock);
    twins_tell_size(job->fs->twins, job->ino, job->range.end);
    pthread_mutex_lock(&pages->lock);
    parked->raiser = 0;
    return !parked->is_needless || !may_write_hold(job);
}

/* The lock is held, but not while the kernel works. */
static void run_job(const struct job *job)
{
    struct fuse_fs *fs = job->fs;
    int rc = -ENOENT;

    if (job->kind == JOB_REFRESH) {
        refresh_all(fs, pages_find(fs->pages, job->ino));
        return;
    }
    if (job->kind == JOB_RAISE) {
        refresh_raise(fs, &job->state);
        end_job(fs, job->number, 0);
        return;
    }
    if (job->kind == JOB_WRITTEN && !raise_written(job)) {
        end_job(fs, job->number, 0);
        return;
    }
    pthread_mutex_unlock(&fs->pages->lock);
    if (job->kind == JOB_FLUSH)
        rc = flush_file(fs, job->ino);
    if (rc == -ENOENT)
        twins_drop(fs->twins, job->ino, job->range);
    pthread_mutex_lock(&fs->pages->lock);
    end_job(fs, job->number, rc == -ENOENT ? 0 : rc);
}

static void *run_thread(void *ctx)
{
    struct job *job = ctx;
    struct pages *pages = job->fs->pages;

    pthread_mutex_lock(&pages->lock);
    run_job(job);
    free(job);
    pages->nthreads--;
    pthread_cond_broadcast(&pages->resumed);
    pthread_mutex_unlock(&pages->lock);
    return NULL;
}

static bool start_thread(const struct job *job)
{
    struct job *copy = mem_calloc(1, sizeof(*copy));
    pthread_t thread;

    if (copy == NULL)
        return false;
    *copy = *job;
    if (pthread_create(&thread, NULL, run_thread, copy) != 0) {
        free(copy);
        return false;
    }
    pthread_detach(thread);
    job->fs->pages->nthreads++;
    return true;
}

static void start_job(const struct job *job)
{
    if (start_thread(job))
        return;
    if (worker_self() != NULL)
        worker_busy();
    run_job(job);
}

/* A request that its sequel parks again has left its slot, and so keeps its record. */
static struct deferred *defer(struct fuse_fs *fs, fuse_req_t req)
{
    struct deferred *deferred;

    if (resumed == NULL || resumed->sequel.req != req) {
        assert(worker_self() != NULL);
        return requests_defer(&fs->requests);
    }
    deferred = resumed->deferred;
    resumed->deferred = NULL;
    return deferred;
}

/* Enter a request, under the lock. @return false: there is no memory. */
static bool park(struct fuse_fs *fs, const struct file_state *state,
                 struct sequel sequel, uint64_t job)
{
    struct parked *parked = mem_calloc(1, sizeof(*parked));
    struct pages *pages = fs->pages;

    if (parked == NULL)
        return false;
    *parked = (struct parked){.state = *state, .sequel = sequel, .job = job};
    if (sequel.req != NULL)
        parked->deferred = defer(fs, sequel.req);
    DL_APPEND(pages->parked, parked);
    if (sequel.req != NULL && pages->is_watcher_idle)
        pthread_cond_signal(&pages->watcher_due);
    return true;
}

void parked_refresh(struct fuse_fs *fs, const struct file_state *state,
                    struct sequel sequel)
{
    struct pages_node *node = pages_lock(fs->pages, state->ino);
    bool is_parked = node != NULL && park(fs, state, sequel, 0);

    if (is_parked && !node->is_refreshing) {
        node->is_refreshing = true;
        start_job(&(struct job){fs, JOB_REFRESH, .ino = state->ino});
    }
    pthread_mutex_unlock(&fs->pages->lock);
    if (!is_parked)
        sequel.run(sequel.ctx, node != NULL ? -ENOMEM : 0);
}

void parked_follow(struct fuse_fs *fs, uint64_t ino, struct sequel sequel)
{
    const struct pages_node *node = pages_lock(fs->pages, ino);
    bool is_running = node != NULL && node->job != 0;
    bool is_parked =
        is_running && park(fs, &(struct file_state){0}, sequel, node->job);

    pthread_mutex_unlock(&fs->pages->lock);
    if (!is_parked)
        sequel.run(sequel.ctx, is_running ? -ENOMEM : 0);
}

bool parked_has_waiting(const struct pages *pages, uint64_t ino)
{
    for (const struct parked *at = pages->parked; at != NULL; at = at->next)
        if (at->job == 0 && at->state.ino == ino)
            return true;
    return false;
}

bool parked_refresh_alone(struct fuse_fs *fs, const struct file_state *state)
{
    struct pages_node *node = pages_lock(fs->pages, state->ino);
    bool is_alone = node->opens == 1 && !node->is_refreshing;

    if (is_alone) {
        node->is_refreshing = true;
        refresh_kernel(fs, node, state, pages_have_changed(node, state));
        if (parked_has_waiting(fs->pages, state->ino))
            start_job(&(struct job){fs, JOB_REFRESH, .ino = state->ino});
        else
            node->is_refreshing = false;
    }
    pthread_mutex_unlock(&fs->pages->lock);
    return is_alone;
}

static void submit(struct job job, struct sequel sequel)
{
    struct pages *pages = job.fs->pages;
    bool is_parked;

    pthread_mutex_lock(&pages->lock);
    job.number = ++pages->njobs;
    is_parked = park(job.fs, &(struct file_state){0}, sequel, job.number);
    if (is_parked)
        start_job(&job);
    else
        run_job(&job);
    pthread_mutex_unlock(&pages->lock);
    if (!is_parked && sequel.run != NULL)
        sequel.run(sequel.ctx, 0);
}

void parked_drop(struct fuse_fs *fs, uint64_t ino, struct byte_range range,
                 struct sequel sequel)
{
    submit((struct job){fs, JOB_DROP, ino, .range = range}, sequel);
}

void parked_flush(struct fuse_fs *fs, uint64_t ino, struct sequel sequel)
{
    submit((struct job){fs, JOB_FLUSH, ino, .range = WHOLE_FILE}, sequel);
}

void parked_raise(struct fuse_fs *fs, const struct file_state *state,
                  struct sequel sequel)
{
    submit((struct job){fs, JOB_RAISE, .state = *state}, sequel);
}

static bool has_unread_requests(const struct fuse_fs *fs)
{
    return poll(&(struct pollfd){fuse_session_fd(fs->fuse), POLLIN, 0}, 1, 0) >
           0;
}

/* The raise needs the lock of the range's last page. Its holder is the write, or waits for
 * a write-back of that page. If the call returns early by mistake, the drop still follows,
 * and a read compares the page first. */
void parked_drop_written(struct fuse_fs *fs, uint64_t ino,
                         struct byte_range range, uint64_t ticket)
{
    uint64_t until_ns = clock_now(clock_real()) + DROP_NS;
    struct job job = {fs, JOB_WRITTEN, ino, .range = range, .ticket = ticket};
    struct pages *pages = fs->pages;
    uint64_t page = (uint64_t)getpagesize();
    struct parked *parked;
    unsigned nblocked = 0;

    worker_busy();
    pthread_mutex_lock(&pages->lock);
    job.number = ++pages->njobs;
    if (!park(fs, &(struct file_state){0}, (struct sequel){0}, job.number) ||
        !start_thread(&job))
        end_job(fs, job.number, 0);
    for (uint64_t look_ns = clock_now(clock_real()) + DROP_LOOK_NS;
         (parked = find_job(pages, job.number)) != NULL &&
         nblocked < LOCKED_LOOKS && look_ns < until_ns;) {
        uint64_t now = clock_now(clock_real());

        if (now < look_ns) {
            cond_wait_for(&pages->resumed, &pages->lock, look_ns - now);
            continue;
        }
        look_ns = now + DROP_LOOK_NS;
        if (parked->raiser == 0 || !procs_is_blocked(parked->raiser) ||
            !may_write_hold(&job))
            nblocked = 0;
        else if (!has_unread_requests(fs))
            nblocked++;
    }
    if (parked != NULL && nblocked == LOCKED_LOOKS && fs->is_mmap_direct)
        parked->is_needless = range.begin / page == (range.end - 1) / page;
    pthread_mutex_unlock(&pages->lock);
    if (parked != NULL)
        pages_spoil(fs, ino);
}

/*
 * Linux lets no program end before its request is answered.
 */

static void end_killed(struct fuse_fs *fs)
{
    struct pages *pages = fs->pages;
    struct parked *ended = NULL, *parked, *next;

    DL_FOREACH_SAFE (pages->parked, parked, next) {
        fuse_req_t req = parked->sequel.req;

        if (req == NULL || !fuse_req_interrupted(req) ||
            !in_flight_is_killed(fuse_req_ctx(req)->pid))
            continue;
        DL_DELETE(pages->parked, parked);
        DL_APPEND(ended, parked);
    }
    resume(fs, ended, -EINTR);
}

static void *watch(void *ctx)
{
    struct fuse_fs *fs = ctx;
    struct pages *pages = fs->pages;

    pthread_mutex_lock(&pages->lock);
    while (pages->has_watcher) {
        pages->is_watcher_idle = pages->parked == NULL;
        if (pages->is_watcher_idle)
            pthread_cond_wait(&pages->watcher_due, &pages->lock);
        pages->is_watcher_idle = false;
        if (pages->has_watcher)
            cond_wait_for(&pages->watcher_due, &pages->lock, LOOK_NS);
        end_killed(fs);
    }
    pthread_mutex_unlock(&pages->lock);
    return NULL;
}

int parked_start(struct fuse_fs *fs)
{
    struct pages *pages = fs->pages;

    pages->has_watcher = true;
    if (pthread_create(&pages->watcher, NULL, watch, fs) == 0)
        return 0;
    pages->has_watcher = false;
    return -EAGAIN;
}

void parked_stop(struct fuse_fs *fs)
{
    struct pages *pages = fs->pages;

    if (pages == NULL || !pages->has_watcher)
        return;
    pthread_mutex_lock(&pages->lock);
    while (pages->nthreads > 0)
        pthread_cond_wait(&pages->resumed, &pages->lock);
    pages->has_watcher = false;
    pthread_cond_signal(&pages->watcher_due);
    pthread_mutex_unlock(&pages->lock);
    pthread_join(pages->watcher, NULL);
}
