/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The thread pool. Its *readers* wait for a request, or serve one that asks no server.
 * Mostly there is one, so a lone program meets the same thread and session each
 * time, and wakes no other. Programs ask again sooner than a thread wakes up: the
 * reader looks for the next request a while before it sleeps, if that has paid of
 * late (base/spin.h), and no other thread is at work that could use the processor.
 *
 * Other threads rest on an epoll descriptor. The device is part of that only while
 * there is no reader: a request that comes then wakes one of them.
 *
 * A session renews what it holds (client/files/orphans.h), and closes what was left for
 * it, when it is used, and one of a mount at rest is not: so the main thread
 * wakes the threads that wait: soon those with files to close, now and then all.
 *
 * The end: the mount goes, the kernel answers ENODEV to every read of the
 * device, an event wakes those that rest, each thread leaves its loop and
 * closes its session.
 */
#define FUSE_USE_VERSION 312
#include "mount/threads.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/spin.h"
#include "base/thread.h"
#include "mount/in_flight.h"
#include "mount/jobs.h"
#include "mount/requests.h"

#include <errno.h>
#include <fuse_lowlevel.h>
#include <linux/fuse.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include <capstan/file.h>
#include <capstan/mount.h>

#define READERS_MAX 2u /* a second one only while requests queue */
#define SPIN_NS 50000u /* for a request, before one of them sleeps */
#define WAKE_SEC 2
#define OPCODE_STATX 52u    /* in linux/fuse.h only from 6.6 on */
#define WAKE_ALL_EVERY 150u /* times: well within a lease */
#define WAKE_SIGNAL SIGALRM

struct member {
    struct worker face; /* first: worker_self() points to it */
    pthread_t thread;
    struct spin spin;
    bool is_reader, is_aside;
    atomic_bool is_waiting; /* for a request, or at rest */
    struct fuse_buf buf;
    pthread_mutex_t lock; /* guards the two below */
    struct capstan_file **left;
    atomic_size_t nleft; /* may be read without it */
};

struct thread_pool {
    struct fuse_session *fuse;
    struct requests *requests;
    unsigned nresuming; /* the first workers serve what the last daemon has left */
    const struct capstan_options *options;
    void (*adopt)(void *ctx, struct capstan_session *session);
    void *adopt_ctx;
    struct in_flight *in_flight;
    uid_t uid; /* the mount's own */
    int epoll;
    int ended;              /* an eventfd in it, readable at the end */
    atomic_bool is_failing; /* a session could not be opened */
    pthread_mutex_t lock;   /* guards the rest, and the start of a thread */
    bool is_armed;          /* the device is in epoll */
    bool is_ended;
    unsigned readers;
    unsigned resting; /* or still starting */
    unsigned count;
    unsigned nslow;  /* requests; each allows two more workers */
    unsigned naside; /* workers; each allows one more */
    struct member members[WORKERS_MAX];
};

static thread_local struct worker *self;

struct worker *worker_self(void)
{
    return self;
}

void cond_wait_for(pthread_cond_t *cond, pthread_mutex_t *lock, uint64_t ns)
{
    const struct timespec due = thread_due(ns);

    pthread_cond_timedwait(cond, lock, &due);
}

void thread_pool_close_later(struct thread_pool *pool, unsigned index,
                             struct capstan_file *file, bool is_urgent)
{
    struct member *member = &pool->members[index];
    struct capstan_file **left;

    pthread_mutex_lock(&member->lock);
    left = mem_grow(member->left, member->nleft + 1, sizeof(*left));
    if (left != NULL) {
        member->left = left;
        left[member->nleft++] = file;
    } /* else it stays open until the session ends */
    pthread_mutex_unlock(&member->lock);
    if (!is_urgent)
        return;
    pthread_mutex_lock(&pool->lock);
    if (member->is_waiting && !pool->is_ended)
        pthread_kill(member->thread, WAKE_SIGNAL);
    pthread_mutex_unlock(&pool->lock);
}

static void close_left(struct member *member)
{
    struct capstan_file **left;
    size_t nleft;

    if (member->nleft == 0)
        return;
    pthread_mutex_lock(&member->lock);
    left = member->left;
    nleft = member->nleft;
    member->left = NULL;
    member->nleft = 0;
    pthread_mutex_unlock(&member->lock);
    for (size_t i = 0; i < nleft; i++)
        capstan_file_close(&left[i]);
    free(left);
}

static void be_woken(struct member *member)
{
    close_left(member);
    capstan_session_progress(member->face.session);
}

static bool has_request(const struct thread_pool *pool)
{
    struct pollfd fd = {.fd = fuse_session_fd(pool->fuse), .events = POLLIN};

    return poll(&fd, 1, 0) != 0;
}

/* Locked. The device wakes an epoll descriptor whatever events that asks for, so
 * it has to be taken out. If it cannot be put in, requests wait for a thread that
 * is at work. */
static void arm(struct thread_pool *pool, bool is_armed)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT};

    if (pool->is_armed != is_armed &&
        epoll_ctl(pool->epoll, is_armed ? EPOLL_CTL_ADD : EPOLL_CTL_DEL,
                  fuse_session_fd(pool->fuse), &event) == 0)
        pool->is_armed = is_armed;
}

/* Locked, but not while it waits. */
static void rest(struct member *member)
{
    struct thread_pool *pool = member->face.pool;
    struct epoll_event event;
    int rc;

    pool->resting++;
    pthread_mutex_unlock(&pool->lock);
    member->is_waiting = true;
    rc = epoll_wait(pool->epoll, &event, 1, -1);
    member->is_waiting = false;
    if (rc < 0)
        be_woken(member);
    pthread_mutex_lock(&pool->lock);
    pool->resting--;
}

/* @return true if no other thread is at work. */
static bool become_reader(struct member *member)
{
    struct thread_pool *pool = member->face.pool;
    bool is_alone;

    pthread_mutex_lock(&pool->lock);
    pool->readers -= member->is_reader;
    member->is_reader = false;
    while (pool->readers > 0 && !pool->is_ended &&
           (pool->readers >= READERS_MAX || !has_request(pool)))
        rest(member);
    pool->readers++;
    member->is_reader = true;
    is_alone = pool->resting + 1 == pool->count;
    arm(pool, false);
    pthread_mutex_unlock(&pool->lock);
    return is_alone;
}

/* @return true: there is a request. */
static bool spin_for_request(const struct thread_pool *pool)
{
    uint64_t until_ns = clock_now(clock_real()) + SPIN_NS;

    do {
        if (has_request(pool))
            return true;
    } while (spin_yield() && clock_now(clock_real()) < until_ns);
    return false;
}

static void start_next(struct thread_pool *pool);

void worker_busy(void)
{
    struct member *member = (struct member *)self;
    struct thread_pool *pool = self->pool;
    bool needs_thread;

    if (!member->is_reader)
        return;
    member->is_reader = false;
    pthread_mutex_lock(&pool->lock);
    arm(pool, --pool->readers == 0);
    needs_thread = pool->readers == 0 && pool->resting == 0;
    pthread_mutex_unlock(&pool->lock);
    if (needs_thread)
        start_next(pool);
}

void worker_set_aside(bool is_aside)
{
    struct member *member = (struct member *)self;
    struct thread_pool *pool = self->pool;
    bool needs_thread;

    if (member->is_aside == is_aside)
        return;
    member->is_aside = is_aside;
    worker_busy();
    pthread_mutex_lock(&pool->lock);
    pool->naside = is_aside ? pool->naside + 1 : pool->naside - 1;
    needs_thread = is_aside && pool->readers == 0 && pool->resting == 0;
    pthread_mutex_unlock(&pool->lock);
    if (needs_thread)
        start_next(pool);
}

/* The kernel's own requests come as user 0. FLUSH may come from a process that
 * exits or executes another program, whose environment cannot be read. */
static void take_caller(struct worker *worker, const struct fuse_buf *buf)
{
    const struct fuse_in_header *header = buf->mem;

    worker->caller = (struct capstan_caller){
        .user = header->uid != 0 ? header->uid : worker->pool->uid,
        .job = jobs_find((pid_t)header->pid, header->opcode != FUSE_FLUSH)};
    capstan_session_set_caller(worker->session, &worker->caller);
}

struct in_flight *thread_pool_in_flight(const struct thread_pool *pool)
{
    return pool->in_flight;
}

/* libfuse 3.18 never answers this request if it was built without statx(2). It answers
 * an unknown opcode with ENOSYS, and Linux then sends GETATTR instead. */
static void hide_statx(struct fuse_in_header *header)
{
    if (header->opcode == OPCODE_STATX)
        header->opcode = 0;
}

static void process(struct member *member)
{
    struct thread_pool *pool = member->face.pool;
    struct in_flight_request request;

    if (in_flight_begin(pool->in_flight, &request, member->face.session,
                        member->buf.mem, member->buf.size)) {
        if (!request.is_short)
            worker_busy();
        take_caller(&member->face, &member->buf);
        request.job = member->face.caller.job;
        close_left(member);
        hide_statx(member->buf.mem);
        fuse_session_process_buf(pool->fuse, &member->buf);
    }
    in_flight_end(pool->in_flight, &request);
    requests_clear(member->face.slot);
}

static void resume(struct member *member)
{
    struct requests *requests = member->face.pool->requests;
    struct request_slot *slot = member->face.slot;

    member->face.is_resuming = true;
    while (requests_len(slot) != 0 || requests_take_left(requests, slot)) {
        member->buf.size = requests_len(slot);
        requests_ask_interrupt(requests, slot);
        process(member);
    }
    member->face.is_resuming = false;
}

/* The kernel fails a request if its thread is killed while it needs a new page. */
static void touch_slot(const struct worker *worker)
{
    volatile char *request = worker->slot->request;
    size_t size = worker->index < WORKERS_USUAL ? WORKER_IO_MAX : 0;

    for (size_t at = 0; at <= size + (size_t)getpagesize(); at += (size_t)getpagesize())
        request[at] = request[at];
}

static void serve(struct member *member)
{
    struct thread_pool *pool = member->face.pool;
    int rc;

    member->buf.mem = member->face.slot->request;
    if (member->face.index < pool->nresuming)
        resume(member);
    while (!fuse_session_exited(pool->fuse)) {
        if (become_reader(member) && !spin_is_crowded() &&
            spin_begin(&member->spin))
            spin_end(&member->spin, spin_for_request(pool));
        member->is_waiting = true;
        rc = fuse_session_receive_buf(pool->fuse, &member->buf);
        member->is_waiting = false;
        if (rc == -EINTR)
            be_woken(member);
        if (rc == -EINTR || rc == -EAGAIN)
            continue;
        if (rc <= 0)
            break;
        process(member);
    }
    pthread_mutex_lock(&pool->lock);
    pool->is_ended = true;
    pthread_mutex_unlock(&pool->lock);
    eventfd_write(pool->ended, 1);
}

/* The first member's session is opened before its thread starts, so that the
 * mount can be refused. */
static int open_session(struct member *member)
{
    struct worker *face = &member->face;
    int rc;

    if (face->session != NULL)
        return 0;
    face->buffer = mem_pages(WORKER_IO_MAX);
    if (face->buffer == NULL)
        return -ENOMEM;
    rc = capstan_journal_open(face->pool->options, &face->slot->journal,
                              &face->session);
    if (rc != 0) {
        free(face->buffer);
        face->buffer = NULL;
    } else {
        capstan_session_on_request(face->session, worker_busy);
        face->pool->adopt(face->pool->adopt_ctx, face->session);
    }
    return rc;
}

static void *run(void *ctx)
{
    struct member *member = ctx;
    struct thread_pool *pool = member->face.pool;
    pthread_mutex_t *alive =
        &pool->requests->state->head->workers_alive[member->face.index];
    int rc;

    pthread_mutex_lock(alive);
    self = &member->face;
    touch_slot(self);
    rc = open_session(member);
    pthread_mutex_lock(&pool->lock);
    pool->resting--;
    pthread_mutex_unlock(&pool->lock);
    if (rc == 0) {
        serve(member);
        close_left(member);
        capstan_session_close(&member->face.session);
    } else if (!atomic_exchange(&pool->is_failing, true)) {
        log_error("one more session: %s", capstan_open_error());
    }
    while (rc != 0 && member->face.index < pool->nresuming &&
           (requests_len(member->face.slot) != 0 ||
            requests_take_left(pool->requests, member->face.slot)))
        requests_fail(pool->requests, member->face.slot, EIO);
    free(member->face.buffer);
    pthread_mutex_unlock(alive);
    return NULL;
}

/* Start the next member, if there is one. It may itself start the one after it
 * before pthread_create() has returned here. */
static int start_member(struct thread_pool *pool)
{
    struct member *member;
    int rc = 0;

    pthread_mutex_lock(&pool->lock);
    if (pool->count < WORKERS_MAX && !pool->is_ended &&
        (pool->count < WORKERS_USUAL + 2 * pool->nslow + pool->naside ||
         pool->count <= pool->nresuming)) {
        _Atomic uint64_t *used = pool->requests->state->parts[PART_SLOTS].used;

        member = &pool->members[pool->count];
        if (*used <= pool->count)
            *used = pool->count + 1;
        rc = -pthread_create(&member->thread, NULL, run, member);
        pool->count += rc == 0;
        pool->resting += rc == 0;
    }
    pthread_mutex_unlock(&pool->lock);
    return rc;
}

static void member_init(struct thread_pool *pool, unsigned index)
{
    struct member *member = &pool->members[index];

    member->face.pool = pool;
    member->face.index = index;
    member->face.slot = state_slot(pool->requests->state, index);
    pthread_mutex_init(&member->lock, NULL);
}

static void start_next(struct thread_pool *pool)
{
    int rc;

    if (atomic_load(&pool->is_failing))
        return;
    rc = start_member(pool);
    if (rc != 0 && !atomic_exchange(&pool->is_failing, true))
        log_error("one more thread: %s", strerror(-rc));
}

static void on_slow(void *ctx, unsigned count)
{
    struct thread_pool *pool = ctx;
    bool needs_thread;

    pthread_mutex_lock(&pool->lock);
    pool->nslow = count;
    needs_thread = count > 0 && pool->readers == 0 && pool->resting == 0;
    pthread_mutex_unlock(&pool->lock);
    if (needs_thread)
        start_next(pool);
}

static void on_wake(int number)
{
}

/* The signal only ends the wait. One that comes too late for that is lost, and
 * there will be another. It may come blocked, as from `capstan run`; workers
 * inherit the calling thread's mask. */
static int catch_wake(void)
{
    struct sigaction action = {.sa_handler = on_wake};

    sigemptyset(&action.sa_mask);
    sigaddset(&action.sa_mask, WAKE_SIGNAL);
    if (sigaction(WAKE_SIGNAL, &action, NULL) != 0)
        return -errno;
    return -pthread_sigmask(SIG_UNBLOCK, &action.sa_mask, nullptr);
}

/* @param first  those before it have ended. */
static void wake(struct thread_pool *pool, unsigned first, bool is_all)
{
    pthread_mutex_lock(&pool->lock);
    for (unsigned i = first; i < pool->count; i++)
        if (pool->members[i].is_waiting && (is_all || pool->members[i].nleft > 0))
            pthread_kill(pool->members[i].thread, WAKE_SIGNAL);
    pthread_mutex_unlock(&pool->lock);
}

static void join(struct thread_pool *pool, unsigned index)
{
    struct timespec until;
    unsigned times = 0;

    do {
        wake(pool, index, times++ % WAKE_ALL_EVERY == 0);
        clock_gettime(CLOCK_REALTIME, &until);
        until.tv_sec += WAKE_SEC;
    } while (pthread_timedjoin_np(pool->members[index].thread, NULL, &until) ==
             ETIMEDOUT);
}

static int open_epoll(struct thread_pool *pool)
{
    struct epoll_event event = {.events = EPOLLIN};

    pool->epoll = epoll_create1(EPOLL_CLOEXEC);
    pool->ended = eventfd(0, EFD_CLOEXEC);
    return pool->epoll >= 0 && pool->ended >= 0 &&
                   epoll_ctl(pool->epoll, EPOLL_CTL_ADD, pool->ended, &event) == 0
               ? 0
               : -errno;
}

static void thread_pool_free(struct thread_pool *pool)
{
    in_flight_destroy(&pool->in_flight);
    pthread_mutex_destroy(&pool->lock);
    if (pool->epoll >= 0)
        close(pool->epoll);
    if (pool->ended >= 0)
        close(pool->ended);
    free(pool);
}

int thread_pool_start(const struct pool_config *config,
                      struct thread_pool **pool_out)
{
    struct thread_pool *pool = mem_calloc(1, sizeof(*pool));
    int rc = -ENOMEM;

    if (pool == NULL)
        return rc;
    pool->fuse = config->fuse;
    pool->requests = config->requests;
    pool->nresuming = config->requests->nworkers;
    pool->uid = geteuid();
    pool->options = config->options;
    pool->adopt = config->adopt;
    pool->adopt_ctx = config->ctx;
    pthread_mutex_init(&pool->lock, NULL);
    for (unsigned i = 0; i < WORKERS_MAX; i++)
        member_init(pool, i);
    rc = open_epoll(pool);
    if (rc == 0)
        rc = catch_wake();
    if (rc == 0)
        rc = in_flight_create(&(struct in_flight_config){fuse_session_fd(pool->fuse),
                                                         worker_busy, on_slow, pool},
                              &pool->in_flight);
    if (rc == 0)
        rc = open_session(&pool->members[0]);
    if (rc != 0)
        goto err_session;
    rc = start_member(pool);
    if (rc != 0)
        goto err_thread;
    /* Each left request needs its own worker, and new ones another. */
    for (unsigned i = 0; i < pool->nresuming; i++)
        if (start_member(pool) != 0)
            abort(); /* the keeper tries again */
    *pool_out = pool;
    return 0;

err_thread:
    capstan_session_close(&pool->members[0].face.session);
    free(pool->members[0].face.buffer);
err_session:
    thread_pool_free(pool);
    return rc;
}

void thread_pool_wait(struct thread_pool **pool_p)
{
    struct thread_pool *pool = *pool_p;

    *pool_p = NULL;
    /* count can still grow while we wait for the ones before */
    for (unsigned i = 0; i < WORKERS_MAX; i++) {
        bool is_there;

        pthread_mutex_lock(&pool->lock);
        is_there = i < pool->count;
        pthread_mutex_unlock(&pool->lock);
        if (is_there)
            join(pool, i);
    }
    for (unsigned i = 0; i < WORKERS_MAX; i++) {
        pthread_mutex_destroy(&pool->members[i].lock);
        free(pool->members[i].left);
    }
    thread_pool_free(pool);
}
