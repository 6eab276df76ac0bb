/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The crew. `idle` counts the threads that wait for a request: the one that
 * takes it from 1 to 0 calls the next thread before it waits for a server.
 *
 * The kernel gives a request to whoever has waited longest, so that with many
 * who wait each is served by the coldest of all sessions. So once IDLE_MAX
 * wait, others rest until they are called, the first of the crew first. And
 * programs ask again sooner than a thread wakes up: one that waits looks for
 * the next request a while before it sleeps, if that has paid of late
 * (base/spin.h).
 *
 * A session renews what it holds (client/files/orphans.h), and closes what was left for
 * it, when it is used, and one of a mount at rest is not: so the main thread
 * wakes, now and then, every thread that waits for a request.
 *
 * The end: the mount goes, the kernel answers ENODEV to every read of the
 * device, each thread leaves its loop and closes its session.
 */
#define FUSE_USE_VERSION 312
#include "posix/fuse_crew.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/spin.h"

#include <errno.h>
#include <fuse3/fuse_lowlevel.h>
#include <linux/fuse.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <time.h>

#include <capstan/file.h>
#include <capstan/mount.h>

#define IDLE_MAX 2u    /* that wait for a request; others rest */
#define SPIN_NS 50000u /* for a request, before one of them sleeps */
#define WAKE_SEC 300   /* well within a lease */
#define WAKE_SIGNAL SIGALRM

struct member {
    struct crew_member face; /* first: crew_self() points to it */
    pthread_t thread;
    struct spin spin;
    atomic_bool is_waiting; /* for a request, or to be called */
    sem_t call;             /* of who rests */
    struct fuse_buf buf;
    pthread_mutex_t lock; /* guards the two below */
    struct capstan_file **left;
    size_t nleft;
};

struct crew {
    struct fuse_session *fuse;
    const struct capstan_options *options;
    atomic_uint idle;
    atomic_uint resting;    /* bit i: member i waits to be called */
    atomic_bool is_watched; /* a thread spins for the next request */
    atomic_bool is_ended;   /* nobody rests any more */
    atomic_bool is_failing; /* a session could not be opened */
    pthread_mutex_t lock;   /* guards count and the start of a thread */
    unsigned count;
    struct member members[CREW_MAX];
};

static __thread struct crew_member *self;

struct crew_member *crew_self(void)
{
    return self;
}

void crew_close_later(struct crew *crew, unsigned index,
                      struct capstan_file *file)
{
    struct member *member = &crew->members[index];
    struct capstan_file **left;

    pthread_mutex_lock(&member->lock);
    left = mem_grow(member->left, member->nleft + 1, sizeof(*left));
    if (left != NULL) {
        member->left = left;
        left[member->nleft++] = file;
    } /* else it stays open until the session ends */
    pthread_mutex_unlock(&member->lock);
}

static void close_left(struct member *member)
{
    struct capstan_file **left;
    size_t nleft;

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

/* Take a member's bit back. @return false: somebody else has, and calls it. */
static bool take_rest(struct crew *crew, unsigned bit)
{
    return (atomic_fetch_and(&crew->resting, ~bit) & bit) != 0;
}

/* @return false: nobody rests. */
static bool call_one(struct crew *crew)
{
    unsigned resting;

    while ((resting = atomic_load(&crew->resting)) != 0)
        if (take_rest(crew, resting & -resting)) {
            sem_post(&crew->members[__builtin_ctz(resting)].call);
            return true;
        }
    return false;
}

static void be_woken(struct member *member)
{
    close_left(member);
    capstan_session_progress(member->face.session);
}

/* Whoever calls looks for us after he has taken idle to 0, or ended the crew,
 * and we look at both after we can be found: one of us sees the other. */
static void rest(struct member *member)
{
    struct crew *crew = member->face.crew;
    unsigned bit = 1u << member->face.index;

    if (atomic_load(&crew->idle) < IDLE_MAX)
        return;
    atomic_fetch_or(&crew->resting, bit);
    if ((atomic_load(&crew->idle) == 0 || atomic_load(&crew->is_ended)) &&
        take_rest(crew, bit))
        return;
    member->is_waiting = true;
    while (sem_wait(&member->call) != 0)
        be_woken(member);
    member->is_waiting = false;
}

/* @return true: there is a request. */
static bool spin_for_request(const struct crew *crew)
{
    struct pollfd fd = {.fd = fuse_session_fd(crew->fuse), .events = POLLIN};
    uint64_t until_ns = clock_now(clock_real()) + SPIN_NS;

    do {
        if (poll(&fd, 1, 0) != 0)
            return true;
        sched_yield();
    } while (clock_now(clock_real()) < until_ns);
    return false;
}

/* One at a time. */
static void watch(struct member *member)
{
    struct crew *crew = member->face.crew;

    if (atomic_exchange(&crew->is_watched, true))
        return;
    if (spin_begin(&member->spin))
        spin_end(&member->spin, spin_for_request(crew));
    atomic_store(&crew->is_watched, false);
}

static void start_next(struct crew *crew);

/* Those that mostly ask no server, and say crew_busy() before they do. (A
 * RELEASE may wait a second for one that is dead: client/files/orphans.h.) */
static bool is_short(const struct fuse_buf *buf)
{
    struct fuse_in_header header;

    if (buf->size < sizeof(header))
        return false;
    memcpy(&header, buf->mem, sizeof(header));
    return header.opcode == FUSE_OPEN || header.opcode == FUSE_FLUSH ||
           header.opcode == FUSE_RELEASE || header.opcode == FUSE_GETATTR ||
           header.opcode == FUSE_FORGET || header.opcode == FUSE_BATCH_FORGET;
}

void crew_busy(void)
{
    struct crew *crew = self->crew;

    if (!self->is_alone)
        return;
    self->is_alone = false;
    if (atomic_load(&crew->idle) == 0 && !call_one(crew))
        start_next(crew);
}

static void serve(struct member *member)
{
    struct crew *crew = member->face.crew;
    int rc;

    while (!fuse_session_exited(crew->fuse)) {
        rest(member);
        atomic_fetch_add(&crew->idle, 1);
        watch(member);
        member->is_waiting = true;
        rc = fuse_session_receive_buf(crew->fuse, &member->buf);
        member->is_waiting = false;
        member->face.is_alone = atomic_fetch_sub(&crew->idle, 1) == 1;
        if (rc == -EINTR)
            be_woken(member);
        if (rc == -EINTR || rc == -EAGAIN)
            continue;
        if (rc <= 0)
            break;
        if (!is_short(&member->buf))
            crew_busy();
        close_left(member);
        fuse_session_process_buf(crew->fuse, &member->buf);
    }
    atomic_store(&crew->is_ended, true);
    while (call_one(crew))
        ;
}

/* The first member's session is opened before its thread starts, so that the
 * mount can be refused. */
static int open_session(struct member *member)
{
    struct crew_member *face = &member->face;
    int rc;

    if (face->session != NULL)
        return 0;
    face->buffer = mem_pages(CREW_IO_MAX);
    if (face->buffer == NULL)
        return -ENOMEM;
    rc = capstan_session_open(face->crew->options, &face->session);
    if (rc != 0) {
        free(face->buffer);
        face->buffer = NULL;
    } else {
        capstan_session_set_mount(face->session);
    }
    return rc;
}

static void *run(void *ctx)
{
    struct member *member = ctx;

    self = &member->face;
    if (open_session(member) == 0) {
        serve(member);
        close_left(member);
        capstan_session_close(&member->face.session);
    } else if (!atomic_exchange(&member->face.crew->is_failing, true)) {
        log_error("one more session: %s", capstan_open_error());
    }
    free(member->face.buffer);
    free(member->buf.mem);
    return NULL;
}

/* Start the next member, if there is one. It may itself start the one after it
 * before pthread_create() has returned here. */
static int start_member(struct crew *crew)
{
    struct member *member;
    int rc = 0;

    pthread_mutex_lock(&crew->lock);
    if (crew->count < CREW_MAX) {
        member = &crew->members[crew->count];
        rc = -pthread_create(&member->thread, NULL, run, member);
        crew->count += rc == 0;
    }
    pthread_mutex_unlock(&crew->lock);
    return rc;
}

static void member_init(struct crew *crew, unsigned index)
{
    struct member *member = &crew->members[index];

    member->face.crew = crew;
    member->face.index = index;
    pthread_mutex_init(&member->lock, NULL);
    sem_init(&member->call, 0, 0);
}

static void start_next(struct crew *crew)
{
    int rc;

    if (atomic_load(&crew->is_failing))
        return;
    rc = start_member(crew);
    if (rc != 0 && !atomic_exchange(&crew->is_failing, true))
        log_error("one more thread: %s", strerror(-rc));
}

static void on_wake(int number)
{
}

/* The signal only ends the wait. One that comes too late for that is lost, and
 * there will be another. */
static int catch_wake(void)
{
    struct sigaction action = {.sa_handler = on_wake};

    sigemptyset(&action.sa_mask);
    return sigaction(WAKE_SIGNAL, &action, NULL) == 0 ? 0 : -errno;
}

/* @param first  those before it have ended. */
static void wake(struct crew *crew, unsigned first)
{
    pthread_mutex_lock(&crew->lock);
    for (unsigned i = first; i < crew->count; i++)
        if (crew->members[i].is_waiting)
            pthread_kill(crew->members[i].thread, WAKE_SIGNAL);
    pthread_mutex_unlock(&crew->lock);
}

static void join(struct crew *crew, unsigned index)
{
    struct timespec until;

    do {
        wake(crew, index);
        clock_gettime(CLOCK_REALTIME, &until);
        until.tv_sec += WAKE_SEC;
    } while (pthread_timedjoin_np(crew->members[index].thread, NULL, &until) ==
             ETIMEDOUT);
}

int crew_start(struct fuse_session *fuse, const struct capstan_options *options,
               struct crew **crew_out)
{
    struct crew *crew = mem_calloc(1, sizeof(*crew));
    int rc = -ENOMEM;

    if (crew == NULL)
        return rc;
    crew->fuse = fuse;
    crew->options = options;
    pthread_mutex_init(&crew->lock, NULL);
    for (unsigned i = 0; i < CREW_MAX; i++)
        member_init(crew, i);
    rc = catch_wake();
    if (rc != 0)
        goto err_session;
    rc = open_session(&crew->members[0]);
    if (rc != 0)
        goto err_session;
    rc = start_member(crew);
    if (rc != 0)
        goto err_thread;
    *crew_out = crew;
    return 0;

err_thread:
    capstan_session_close(&crew->members[0].face.session);
    free(crew->members[0].face.buffer);
err_session:
    free(crew);
    return rc;
}

void crew_wait(struct crew **crew_p)
{
    struct crew *crew = *crew_p;

    *crew_p = NULL;
    /* count can still grow while we wait for the ones before */
    for (unsigned i = 0; i < CREW_MAX; i++) {
        bool is_there;

        pthread_mutex_lock(&crew->lock);
        is_there = i < crew->count;
        pthread_mutex_unlock(&crew->lock);
        if (is_there)
            join(crew, i);
    }
    for (unsigned i = 0; i < CREW_MAX; i++) {
        pthread_mutex_destroy(&crew->members[i].lock);
        sem_destroy(&crew->members[i].call);
        free(crew->members[i].left);
    }
    pthread_mutex_destroy(&crew->lock);
    free(crew);
}
