/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Background progress: reads and writes that run to their end while the program
 * does something else.
 *
 * A background has a lock, some sessions, and a thread that polls them while
 * transfers are under way and no other thread does. The thread starts with the
 * first transfer, takes no signals but faults, and sleeps without a timer while there are
 * none. It also renews the leases of capstan_session_keep_files(), and so starts
 * with the first file of such a session.
 *
 *     capstan_background_create(&options, &background);
 *     capstan_background_lock(background);
 *     capstan_background_add(background, session);
 *     capstan_file_open(session, ...);
 *     capstan_background_unlock(background);
 *
 *     capstan_background_submit(background, &transfer);
 *     ...                                 compute
 *     while (transfer.done has not run)
 *         capstan_background_test(background);
 *
 * Small reads that are submitted together reach each server as one request.
 *
 * Units    bytes, microseconds.
 * Threads  any. Every other call on an added session or its files needs the lock.
 *          A child of fork has no thread, and its transfers fail with -EPERM.
 *          A fork waits, for up to 10 s, until the thread has ended its poll.
 * Failure  a transfer cannot fail to start: its callback gets every error.
 */
#ifndef CAPSTAN_BACKGROUND_H
#define CAPSTAN_BACKGROUND_H

#include <capstan/file.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Reads of a session that run at once, and as many writes. Further ones wait,
 * without a deadline. */
#define CAPSTAN_TRANSFERS_MAX 1024

struct capstan_background;
struct capstan_transfer;

/**
 * The end of a transfer. It runs once, with the lock held, in whichever thread
 * polls the session. It must not block, nor call the library, except to submit.
 *
 * @param rc     as from capstan_file_readv() or capstan_file_writev().
 * @param bytes  that were moved, if rc is 0.
 * @param text   the object and cause of a failure; valid during the call.
 */
typedef void capstan_transfer_fn(struct capstan_transfer *transfer, int rc,
                                 uint64_t bytes, const char *text);

/* A read or write. The caller keeps it, its runs and its open file until `done`. */
struct capstan_transfer {
    struct capstan_file *file;
    const struct capstan_run *runs;
    size_t nruns;
    bool is_write;
    capstan_transfer_fn *done;
    /* The library's. */
    struct capstan_transfer *next;
    struct capstan_request *request;
};

struct capstan_background_options {
    /* No thread will test or wait. So the thread starts at once, and begins each
     * transfer without waiting for more. */
    bool is_only_driver;
    /* Start no thread: transfers move only in tests and in calls that wait. */
    bool has_no_thread;
    /* Runs in the thread without the lock: between polls, and after
     * capstan_background_wake(). Returns after how many microseconds it must run
     * again; 0 if it need not. May be NULL. */
    uint32_t (*step)(void *ctx);
    void *ctx;
};

/**
 * Create a background without sessions.
 *
 * @param options         copied; not NULL. All zeros are the defaults.
 * @param background_out  set on success only; ended with
 *                        capstan_background_destroy().
 * @return 0 or -ENOMEM; with is_only_driver, also why there is no thread.
 */
int capstan_background_create(const struct capstan_background_options *options,
                              struct capstan_background **background_out);

/**
 * End the thread, and close the sessions; not locked. Transfers that are under
 * way end with -ECANCELED.
 *
 * @param background_p  becomes NULL, and may be so.
 */
void capstan_background_destroy(struct capstan_background **background_p);

/** Take the sessions over from the thread. The lock is not recursive. */
void capstan_background_lock(struct capstan_background *background);

/** Give the sessions back to the thread. */
void capstan_background_unlock(struct capstan_background *background);

/** Add a session; locked. @param session  taken on success. @return 0, -ENOMEM. */
int capstan_background_add(struct capstan_background *background,
                           struct capstan_session *session);

/** As capstan_file_sync(); locked. Other threads get the lock while it waits for
 *  the devices, and must not close the file. */
int capstan_background_sync(struct capstan_background *background,
                            struct capstan_file *file);

/**
 * Start a transfer on a file of an added session. Never waits for the thread.
 *
 * @param transfer  borrowed until its `done` has run.
 */
void capstan_background_submit(struct capstan_background *background,
                               struct capstan_transfer *transfer);

/**
 * Have the thread call `step`, and finish the gathers that were started; not
 * locked. @return false if there is no thread.
 */
bool capstan_background_wake(struct capstan_background *background);

/**
 * Poll the sessions once, unless another thread does; not locked. While a
 * program does this in a loop, the thread leaves the sessions to it.
 *
 * @return events handled.
 */
int capstan_background_test(struct capstan_background *background);

#ifdef __cplusplus
}
#endif

#endif
