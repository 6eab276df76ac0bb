/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Servers keep a removed file for 10 s. Every OPEN_NS this thread names the files
 * that have been open for as long, and those stay for another lease. So a short
 * opening costs no message. The next round after its close names such a file once
 * more, so that its room returns before the lease ends. The session is opened when
 * it is first needed.
 *
 * A program that gets a lock must see the writes of its last holder. So before it
 * is answered, the file's pages are dropped, unless their version is still the
 * file's, and the kernel gets its size. A grant that has held since before a reader
 * asked for its lock shows both without a request.
 *
 * The thread must never wait for one server, or leases at the others would end.
 */
#include "mount/leases.h"

#include "base/array.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/thread.h"
#include "mount/open.h"
#include "mount/parked.h"
#include "mount/refresh.h"

#include <capstan/cache.h>
#include <capstan/mount.h>

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <utlist.h>

#define OPEN_NS (2 * NS_PER_SEC)
#define END_NS NS_PER_SEC     /* for the last releases */
#define VERSION_NS NS_PER_SEC /* a signal then ends the wait for a size */
#define TURN_US 1000

struct leases {
    pthread_t thread;
    pthread_mutex_t step_lock; /* the thread has it while it changes `locked` */
    /* The thread's. */
    struct lock_leases locked;    /* with its session */
    struct lock_request *granted; /* they wait for their files' versions */
    struct capstan_lease_call *open_call, *closed_call;
    uint64_t *named; /* the inodes of the last round */
    size_t nnamed;
    uint64_t open_ns; /* when to name the open files again */
    bool has_failed;  /* to open a session, which was logged */

    pthread_mutex_t lock; /* over all below */
    pthread_cond_t changed;
    struct lock_request *arrived;
    uint64_t end_ns; /* 0: the mount goes on */
};

static struct capstan_session *need_session(struct leases *leases)
{
    struct capstan_session **session = &leases->locked.session;

    if (*session != NULL)
        return *session;
    if (capstan_journal_open(leases->locked.fs->options,
                             &leases->locked.fs->state->head->leases,
                             session) == 0)
        capstan_session_ignore_own_changes(
            *session, leases->locked.fs->state->head->holder);
    else if (!leases->has_failed)
        log_error("a session for locks and open files: %s",
                  capstan_open_error());
    leases->has_failed = *session == NULL;
    return *session;
}

/* Name the files of the last round that are not among these, which are sorted. */
static void name_closed_files(struct leases *leases, const uint64_t *inos,
                              size_t count)
{
    size_t nclosed = 0;

    for (size_t i = 0; i < leases->nnamed; i++)
        if (bsearch(&leases->named[i], inos, count, sizeof(*inos),
                    array_by_number) == nullptr)
            leases->named[nclosed++] = leases->named[i];
    capstan_lease_call_cancel(&leases->closed_call);
    if (nclosed > 0 && leases->locked.session != nullptr)
        capstan_keep_closed_start(leases->locked.session, leases->named,
                                  nclosed, &leases->closed_call);
}

/*
 * Tell the homes which files have been open for OPEN_NS. A home that has not
 * answered by the next round is simply told again.
 */
static void name_open_files(struct leases *leases, uint64_t now)
{
    uint64_t *inos;
    size_t count;

    if (leases->open_call != NULL)
        capstan_lease_call_test(&leases->open_call, NULL);
    if (leases->closed_call != nullptr)
        capstan_lease_call_test(&leases->closed_call, nullptr);
    if (now < leases->open_ns)
        return;
    leases->open_ns = now + OPEN_NS;
    capstan_lease_call_cancel(&leases->open_call);
    inos = opens_list(leases->locked.fs->opens, now - OPEN_NS, &count);
    if (inos == nullptr)
        return;
    qsort(inos, count, sizeof(*inos), array_by_number);
    name_closed_files(leases, inos, count);
    if (count > 0 && need_session(leases) != NULL)
        capstan_keep_open_start(leases->locked.session, inos, count,
                                &leases->open_call);
    free(leases->named);
    leases->named = inos;
    leases->nnamed = count;
}

/*
 * Sleep until `until_ns` or a request, and take the requests that have arrived.
 * @return false if the mount has ended.
 */
static bool await_requests(struct leases *leases, uint64_t until_ns,
                           struct lock_request **arrived_out)
{
    uint64_t now = mount_now(), end_ns;

    pthread_mutex_lock(&leases->lock);
    if (until_ns > now && leases->arrived == NULL && leases->end_ns == 0)
        cond_wait_for(&leases->changed, &leases->lock, until_ns - now);
    *arrived_out = leases->arrived;
    leases->arrived = NULL;
    end_ns = leases->end_ns;
    pthread_mutex_unlock(&leases->lock);
    return end_ns == 0 || *arrived_out != NULL ||
           (leases->locked.files != NULL && mount_now() < end_ns);
}

static void answer_grant(void *ctx, int rc)
{
    struct lock_request *request = ctx;

    fs_reply(request->req, rc != -ENOMEM ? 0 : rc); /* it has the lock by now */
    lock_request_free(request);
}

/* Answer a granted lock, once the kernel has dropped what may be stale. */
static void end_grant(struct lock_request *request)
{
    struct fuse_fs *fs = fs_of(request->req);

    capstan_lease_call_cancel(&request->version_call);
    capstan_lease_call_cancel(&request->size_call);
    fs_changed(fs);
    if (pages_view(fs, request->ino).version == CAPSTAN_VERSION_SEALED) {
        answer_grant(request, 0);
        return;
    }
    notify_void(fs->fuse, request->ino);
    refresh_then(fs, &request->state, ON_USE,
                 (struct sequel){.run = answer_grant, request});
}

void leases_grant(struct lock_request *request)
{
    struct fuse_fs *fs = fs_of(request->req);
    struct capstan_session *session = fs->leases->locked.session;
    uint64_t version = pages_view(fs, request->ino).version;
    struct file_state *state = &request->state;

    if (refresh_is_needless(fs, request->ino, &request->loan)) {
        fs_changed(fs);
        answer_grant(request, 0);
        return;
    }
    request->retry_ns = clock_now(clock_real()) + VERSION_NS;
    *state = (struct file_state){request->ino, .size = SIZE_UNKNOWN};
    if (session != NULL && version != CAPSTAN_VERSION_SEALED)
        capstan_size_start(session, state->ino, &state->size,
                           &request->size_call);
    if (session != NULL && version > CAPSTAN_VERSION_SEALED)
        capstan_version_start(session, state->ino, &state->version,
                              &request->version_call);
    DL_APPEND(fs->leases->granted, request);
}

static bool is_under_way(struct capstan_lease_call **call_p)
{
    return *call_p != NULL &&
           capstan_lease_call_test(call_p, NULL) == -EINPROGRESS;
}

/* End the grants whose calls have ended; with a `now` of UINT64_MAX, all. */
static void end_grants(struct leases *leases, uint64_t now)
{
    struct lock_request *request, *next;

    DL_FOREACH_SAFE (leases->granted, request, next) {
        bool lacks_size = is_under_way(&request->size_call);

        if ((is_under_way(&request->version_call) || lacks_size) &&
            now != UINT64_MAX &&
            (now < request->retry_ns || !fuse_req_interrupted(request->req)))
            continue;
        DL_DELETE(leases->granted, request);
        end_grant(request);
    }
}

static void *serve(void *ctx)
{
    struct leases *leases = ctx;
    struct lock_request *arrived, *request, *next;
    uint64_t until_ns = 0;

    if (leases->locked.files != NULL)
        need_session(leases);
    while (await_requests(leases, until_ns, &arrived)) {
        bool has_calls = false;

        if (arrived != NULL)
            need_session(leases);
        pthread_mutex_lock(&leases->step_lock);
        DL_FOREACH_SAFE (arrived, request, next)
            lock_leases_add(&leases->locked, request);
        until_ns = lock_leases_step(&leases->locked, &has_calls);
        pthread_mutex_unlock(&leases->step_lock);
        end_grants(leases, clock_now(clock_real()));
        name_open_files(leases, clock_now(clock_real()));
        if (leases->open_ns < until_ns)
            until_ns = leases->open_ns;
        if (has_calls || leases->granted != NULL || leases->open_call != NULL ||
            leases->closed_call != nullptr) {
            capstan_session_wait(leases->locked.session, TURN_US);
            until_ns = 0;
        }
    }
    end_grants(leases, UINT64_MAX);
    lock_leases_cancel(&leases->locked);
    capstan_lease_call_cancel(&leases->open_call);
    capstan_lease_call_cancel(&leases->closed_call);
    capstan_session_close(&leases->locked.session);
    return NULL;
}

void leases_submit(struct leases *leases, struct lock_request *request)
{
    pthread_mutex_lock(&leases->lock);
    DL_APPEND(leases->arrived, request);
    pthread_cond_signal(&leases->changed);
    pthread_mutex_unlock(&leases->lock);
}

void leases_list(struct leases *leases, capstan_activity_fn *each, void *ctx)
{
    pthread_mutex_lock(&leases->step_lock);
    lock_leases_list(&leases->locked, each, ctx);
    pthread_mutex_unlock(&leases->step_lock);
}

int leases_start(struct fuse_fs *fs)
{
    struct leases *leases = fs->leases = mem_calloc(1, sizeof(*leases));
    int rc;

    if (leases == NULL)
        return -ENOMEM;
    *leases = (struct leases){.step_lock = PTHREAD_MUTEX_INITIALIZER,
                              .locked.fs = fs,
                              .lock = PTHREAD_MUTEX_INITIALIZER};
    thread_cond_init(&leases->changed);
    rc = lock_leases_restore(&leases->locked);
    return rc != 0 ? rc : -pthread_create(&leases->thread, NULL, serve, leases);
}

void leases_stop(struct leases *leases)
{
    pthread_mutex_lock(&leases->lock);
    leases->end_ns = mount_now() + END_NS;
    pthread_cond_signal(&leases->changed);
    pthread_mutex_unlock(&leases->lock);
    pthread_join(leases->thread, NULL);
}
