/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The threads that do a file's work (coherence.h): its job, its lowering and their forced
 * stats; and the one that looks at all open files, for the calls in which Linux asks
 * nothing. Each holds the lock of the pages' table, but not while it waits.
 *
 * Possible failure modes are: a silent server (the round's requests fail); a mount point
 * that no longer leads here, or a lowering that others keep voiding (reads and seeks fail).
 */
#include "mount/refresh.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/number.h"
#include "mount/flush.h"
#include "mount/open.h"
#include "mount/pages_node.h"
#include "mount/procs.h"

#include <capstan/mount.h>

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#define NAP_MIN_US 40u
#define NAP_MAX_US 2000u
#define QUICK_ROUND_NS (20 * NS_PER_MS) /* longer ones put the next look off */
#define LOOKS_SHARE 10u /* they take at most this part of a processor */

/* Resume the requests of a round or a lowering. @param next  its successor, or 0. */
static void end_wait(struct fuse_fs *fs, struct pages_node *node,
                     uint64_t *job_inout, uint64_t next, int rc)
{
    uint64_t job = *job_inout;

    *job_inout = next;
    if (rc != 0) {
        node->failed = job;
        node->failed_rc = rc;
    }
    parked_resume(fs, job, rc);
}

/*
 * The lowering.
 */

static void run_force(const struct task *task)
{
    pthread_mutex_unlock(&task->fs->pages->lock);
    flush_force_stat(task->fs, task->fd);
    close(task->fd);
    pthread_mutex_lock(&task->fs->pages->lock);
    pages_tell(task->fs, task->node, ON_FORCE_ENDED, 0);
}

static void start_force(struct fuse_fs *fs, struct pages_node *node, int fd)
{
    fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    if (fd >= 0 && parked_spawn(&(struct task){run_force, fs, node, .fd = fd}))
        return;
    if (fd >= 0)
        close(fd);
    pages_tell(fs, node, ON_FORCE_ENDED, 0);
}

/* Reads try again whenever they may now find another answer. @return false: it failed. */
static bool lower(struct fuse_fs *fs, struct pages_node *node, int fd)
{
    uint64_t epoch = node->kernel.epoch, ceiling = node->kernel.ceiling;
    struct coherence_work work;
    struct stat known;

    for (unsigned nap_us = NAP_MIN_US; mount_now() < node->lowered_ns;
         nap_us = least(nap_us + nap_us / 8, NAP_MAX_US)) {
        pages_settle(fs, node, ANY_THREAD);
        if (flush_known(fd, &known) != 0)
            return false;
        work = pages_tell(fs, node, ON_LOOKED, (uint64_t)known.st_size);
        if (work.action == DO_STOP)
            return true;
        if (work.action == DO_FORCE)
            start_force(fs, node, fd);
        if (node->kernel.epoch != epoch || node->kernel.ceiling != ceiling) {
            epoch = node->kernel.epoch;
            ceiling = node->kernel.ceiling;
            end_wait(fs, node, &node->lowering, ++fs->pages->njobs, 0);
        }
        pthread_mutex_unlock(&fs->pages->lock);
        usleep(nap_us);
        pthread_mutex_lock(&fs->pages->lock);
    }
    return false;
}

static void end_lowering(struct fuse_fs *fs, struct pages_node *node,
                         bool is_done)
{
    if (!is_done)
        pages_tell(fs, node, ON_LOWERING_FAILED, 0);
    is_done |= node->kernel.ceiling <= node->kernel.size;
    if (!is_done && !node->is_too_large && node->opens > 0)
        log_error("inode %#llx has become smaller, and Linux cannot be told so "
                  "through %s; reads fail until it can",
                  (unsigned long long)node->ino, fs->point);
    node->is_too_large = !is_done;
    node->lowered_ns = 0;
    end_wait(fs, node, &node->lowering, 0, is_done ? 0 : -EIO);
}

static void run_lowering(const struct task *task)
{
    int fd;

    pthread_mutex_unlock(&task->fs->pages->lock);
    fd = flush_open_path(task->fs, task->node->ino);
    pthread_mutex_lock(&task->fs->pages->lock);
    end_lowering(task->fs, task->node,
                 fd >= 0 && lower(task->fs, task->node, fd));
    pthread_mutex_unlock(&task->fs->pages->lock);
    if (fd >= 0)
        close(fd);
    pthread_mutex_lock(&task->fs->pages->lock);
}

void refresh_start_lowering(struct fuse_fs *fs, struct pages_node *node)
{
    node->lowering = ++fs->pages->njobs;
    node->lowered_ns = mount_now() + LOWERING_NS;
    if (!parked_spawn(&(struct task){.run = run_lowering, fs, node}))
        end_lowering(fs, node, false);
}

/*
 * The job.
 */

/* Many jobs take turns, unless silent servers hold the sessions. */
int refresh_take_session(struct fuse_fs *fs, uint32_t timeout_ms,
                         struct capstan_session **session_out)
{
    struct pages *pages = fs->pages;
    uint64_t until_ns = mount_now() + PATIENCE_MS * NS_PER_MS;
    int rc = 0;

    while (pages->nborrowed >= SPARE_SESSIONS && mount_now() < until_ns)
        cond_wait_for(&pages->returned, &pages->lock, LOOK_NS);
    pages->nborrowed++;
    *session_out = pages->nspares > 0 ? pages->spares[--pages->nspares] : NULL;
    pthread_mutex_unlock(&pages->lock);
    if (*session_out == NULL &&
        (rc = capstan_session_open(
             &(struct capstan_options){fs->options->cluster_file, timeout_ms},
             session_out)) == 0)
        fs_adopt_session(fs, *session_out);
    if (rc == 0)
        capstan_session_set_timeout(*session_out, timeout_ms);
    return rc;
}

void refresh_give_session(struct pages *pages, struct capstan_session *session)
{
    pthread_mutex_lock(&pages->lock);
    pages->nborrowed--;
    pthread_cond_signal(&pages->returned);
    if (session != NULL && pages->nspares < SPARE_SESSIONS) {
        pages->spares[pages->nspares++] = session;
    } else if (session != NULL) {
        pthread_mutex_unlock(&pages->lock);
        capstan_session_close(&session);
        pthread_mutex_lock(&pages->lock);
    }
}

/* The servers' size may lack buffered writes, which only workers can send. */
static int ask(struct fuse_fs *fs, struct pages_node *node, uint32_t timeout_ms,
               struct capstan_stat *stat_out, struct file_state *state_out)
{
    uint64_t mark = behind_mark(fs->behind), version;
    struct capstan_session *session;
    struct loan loan = {0};
    int rc = refresh_take_session(fs, timeout_ms, &session);

    *stat_out = (struct capstan_stat){.size = SIZE_UNKNOWN};
    if (rc == 0)
        rc = refresh_find_grants(fs, session, node->ino, &loan);
    if (rc == 0)
        rc = refresh_version(&(struct version_query){.fs = fs, session, node},
                             &loan, &version, stat_out);
    refresh_give_session(fs->pages, session);
    *state_out = (struct file_state){node->ino, .size = SIZE_UNKNOWN};
    if (rc != 0)
        return rc;
    *state_out = (struct file_state){node->ino, version, stat_out->size};
    if (behind_is_newer(fs->behind, node->ino, mark))
        state_out->size = greatest(stat_out->size, node->kernel.size);
    return 0;
}

uint64_t refresh_ask_size(struct fuse_fs *fs, struct pages_node *node)
{
    struct capstan_stat stat;
    struct file_state state;

    ask(fs, node, fs->timeout_ms, &stat, &state);
    return state.size;
}

/* A worker refreshes only files that nobody maps, so it need not compare. */
static void drop(struct fuse_fs *fs, const struct pages_node *node,
                 const struct coherence_work *work)
{
    struct capstan_session *session = NULL;
    struct capstan_file *handle = NULL;
    bool compares =
        worker_self() == NULL && twins_may_be_dirty(fs->twins, node->ino);

    if (compares)
        refresh_take_session(fs, fs->timeout_ms, &session);
    else
        pthread_mutex_unlock(&fs->pages->lock);
    if (session != NULL)
        capstan_opened_open(session, node->opened, CAPSTAN_OPEN_READ, &handle);
    twins_refresh(fs->twins, node->ino, work->has_changed, work->from, handle);
    capstan_file_close(&handle);
    if (compares)
        refresh_give_session(fs->pages, session);
    else
        pthread_mutex_lock(&fs->pages->lock);
}

/* A lookup's answer with a smaller size may still be on its way, unless it was lent. */
static void raise_size(struct fuse_fs *fs, struct pages_node *node,
                       uint64_t size)
{
    bool is_lent = mount_now() < node->lent_ns;

    node->raiser = procs_self();
    pthread_mutex_unlock(&fs->pages->lock);
    if (!is_lent)
        notify_void(fs->fuse, node->ino);
    notify_raise(fs->fuse, node->ino, size);
    pthread_mutex_lock(&fs->pages->lock);
}

/* The empty page that a raise leaves would hinder read-ahead. */
static void sweep(struct fuse_fs *fs, const struct pages_node *node,
                  const struct coherence_work *work)
{
    bool has_twins = node->updaters > 0;

    pthread_mutex_unlock(&fs->pages->lock);
    if (has_twins)
        twins_sweep(fs->twins, node->ino);
    else if (work->has_changed && work->size > 0)
        twins_drop(fs->twins, node->ino,
                   (struct byte_range){work->size - 1, FILE_END});
    pthread_mutex_lock(&fs->pages->lock);
}

static void await_others(struct fuse_fs *fs, struct pages_node *node)
{
    uint64_t imposed = node->kernel.imposed;

    if (worker_self() != NULL)
        worker_busy();
    pages_settle(fs, node, ANY_THREAD);
    if (node->kernel.imposed == imposed)
        cond_wait_for(&fs->pages->resumed, &fs->pages->lock, NS_PER_MS);
}

/* @return false: no round was due, and the job is over. */
static bool run_round(struct fuse_fs *fs, struct pages_node *node)
{
    struct file_state state = {.size = SIZE_UNKNOWN};
    uint64_t began_ns = mount_now();
    struct coherence_work work;
    struct capstan_stat stat;
    int rc = 0;

    node->round = node->next_round;
    node->next_round = 0;
    do {
        work = pages_step(fs, node,
                          (struct coherence_event){
                              .kind = ON_JOB, state.size, state.version});
        if (work.starts_lowering)
            refresh_start_lowering(fs, node);
        else if (work.action == DO_WAIT)
            await_others(fs, node);
        else if (work.action == DO_ASK)
            rc = ask(fs, node, fs->timeout_ms, &stat, &state);
        else if (work.action == DO_DROP)
            drop(fs, node, &work);
        else if (work.action == DO_RAISE)
            raise_size(fs, node, work.size);
        else if (work.action == DO_SWEEP)
            sweep(fs, node, &work);
        else if (work.action == DO_STOP)
            return false;
    } while (work.action != DO_END_ROUND);
    if (mount_now() > began_ns + QUICK_ROUND_NS)
        node->look_ns = mount_now() +
                        LOOKS_SHARE * (mount_now() - began_ns - QUICK_ROUND_NS);
    node->is_too_large &= node->kernel.ceiling > node->kernel.size;
    end_wait(fs, node, &node->round, 0,
             rc == 0 && node->is_too_large ? REFRESH_TOO_LARGE : rc);
    return true;
}

static void run_job(const struct task *task)
{
    while (run_round(task->fs, task->node))
        ;
}

void refresh_start_job(struct fuse_fs *fs, struct pages_node *node,
                       bool is_quick)
{
    node->users += is_quick;
    if (is_quick)
        run_round(fs, node);
    if (is_quick && !node->kernel.is_due)
        run_round(fs, node);
    else
        parked_run(&(struct task){.run = run_job, fs, node});
    node->users -= is_quick;
}

/*
 * Looks.
 */

/* A size that this mount's own write has made needs no round. */
static void look(struct fuse_fs *fs, struct pages_node *node)
{
    uint64_t epoch = node->kernel.epoch;
    struct file_state state;
    struct capstan_stat stat;
    int rc = ask(fs, node, PATIENCE_MS, &stat, &state);

    node->look_ns = mount_now() + (rc == 0 ? LOOK_NS : SILENT_NS);
    if (rc != 0)
        return;
    pages_settle(fs, node, 0);
    if (state.version != node->kernel.version ||
        (epoch == node->kernel.epoch && node->kernel.written == 0))
        refresh_check(fs, node,
                      (struct coherence_event){
                          .kind = ON_USE, state.size, state.version});
    pthread_mutex_unlock(&fs->pages->lock);
    if (stat.mode & (S_ISUID | S_ISGID))
        opens_mark(fs->opens, node->ino,
                   (struct open_marks){.is_set_id = true});
    pthread_mutex_lock(&fs->pages->lock);
}

static uint64_t processor_ns(void)
{
    struct timespec used;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return (uint64_t)clock_stamp(&used);
}

void refresh_run_looks(const struct task *task)
{
    struct fuse_fs *fs = task->fs;
    struct pages *pages = fs->pages;
    struct pages_node *next;

    while (pages->is_running) {
        uint64_t began_ns = processor_ns();

        for (struct pages_node *node = pages->open_nodes; node != NULL;
             node = next) {
            node->users++;
            if (pages->is_running && node->opens > 0 &&
                mount_now() >= node->look_ns &&
                node->kernel.phase == PHASE_IDLE &&
                node->kernel.version != CAPSTAN_VERSION_SEALED)
                look(fs, node);
            next = node->next;
            node->users--;
            pages_let_go(pages, node);
        }
        pages->is_looker_idle = pages->open_nodes == NULL && pages->is_running;
        if (pages->is_looker_idle)
            pthread_cond_wait(&pages->looker_due, &pages->lock);
        pages->is_looker_idle = false;
        if (pages->is_running)
            cond_wait_for(&pages->looker_due, &pages->lock,
                          greatest(LOOK_NS / 3,
                                   (processor_ns() - began_ns) * LOOKS_SHARE));
    }
}
