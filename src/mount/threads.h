/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The threads that serve a mount, each with a session of its own.
 *
 * A thread reads a request from the kernel, does all that it takes over its own
 * session and answers. A request that comes while all of them wait for servers
 * wakes another thread, of up to WORKERS_USUAL. More start only while requests are
 * slow (in_flight.h), so a silent server keeps nobody else waiting.
 *
 * Threads  thread_pool_start() and thread_pool_wait() belong to the main thread; worker_self()
 *          is the calling thread's own.
 * Failure  a session that cannot be opened is said once in the log; the thread pool
 *          then goes on with those that it has.
 */
#ifndef CAPSTAN_MOUNT_THREADS_H
#define CAPSTAN_MOUNT_THREADS_H

#include "base/clock.h"

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

#include <capstan/load.h>
#include <capstan/session.h>

#define WORKERS_USUAL 16u
#define WORKERS_MAX 512u
#define WORKER_IO_MAX (1u << 20) /* of one read or write */

struct fuse_session;
struct thread_pool;
struct capstan_file;
struct requests;
struct request_slot;

struct worker {
    struct thread_pool *pool;
    unsigned index; /* 0 .. WORKERS_MAX - 1 */
    uint64_t epoch; /* of the names that the session may remember */
    struct capstan_session *session;
    struct capstan_caller caller; /* of the request that it serves */
    struct request_slot *slot; /* has that request (requests.h) */
    bool is_resuming;          /* the last daemon has left that request */
    void *buffer; /* WORKER_IO_MAX, page-aligned */
};

/* All of it is borrowed until thread_pool_wait() has returned. */
struct pool_config {
    struct fuse_session *fuse;
    const struct capstan_options *options; /* of the sessions */
    struct requests *requests;
    /* Called with `ctx` for each new session. */
    void (*adopt)(void *ctx, struct capstan_session *session);
    void *ctx;
};

/**
 * Start to serve, beginning with the requests that the last daemon has left.
 *
 * @return 0, -ENOMEM, or what capstan_session_open() says of the first session
 *         (capstan_open_error() has the text).
 */
int thread_pool_start(const struct pool_config *config,
                      struct thread_pool **pool_out);

/** Wait until the mount has ended and all threads with it; frees the thread pool. */
void thread_pool_wait(struct thread_pool **pool_p);

/** Return the table of the requests that the workers are serving. */
struct in_flight *thread_pool_in_flight(const struct thread_pool *pool);

/** The member that the calling thread is. */
struct worker *worker_self(void);

/** The calling thread is about to wait for a server: somebody else has to wait
 * for the next request. Its session says so by itself; other waits must. */
void worker_busy(void);

/** While this is set, the calling thread waits for other requests, and does not count
 *  toward WORKERS_USUAL. */
void worker_set_aside(bool is_aside);

/**
 * Have the thread of another member close a file of its session, without
 * bringing anything to the device. Takes the file.
 * @param is_urgent  wake the thread now, and not within seconds.
 */
void thread_pool_close_later(struct thread_pool *pool, unsigned index,
                             struct capstan_file *file, bool is_urgent);

static inline uint64_t mount_now(void)
{
    return clock_now(clock_real());
}

/** Wait on a condition of thread_cond_init() for at most `ns`; for any thread of
 * the mount. The time is relative, since our clock also counts while the machine
 * is suspended, and a condition variable cannot wait by it. */
void cond_wait_for(pthread_cond_t *cond, pthread_mutex_t *lock, uint64_t ns);

#endif
