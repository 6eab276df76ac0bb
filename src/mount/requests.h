/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps each request of the kernel in the mount's state until it is answered, and has
 * the next daemon serve those that are left.
 *
 * A worker reads a request straight into its *slot*. One that is answered later is
 * *deferred*: it is copied to a record. The kernel tells which of them still wait.
 *
 * Each request is served again, but its changes take effect once, by the slot's journal
 * (capstan/journal.h).
 *
 * Units    bytes.
 * Threads  as each call says.
 * Failure  a request that was under way in two crashes fails with EIO.
 */
#ifndef CAPSTAN_MOUNT_REQUESTS_H
#define CAPSTAN_MOUNT_REQUESTS_H

#include "mount/state.h"

struct appends;
struct fuse_buf;

struct requests {
    struct state *state;
    int device;
    struct records deferred;
    unsigned nworkers;    /* that the left requests need */
    pthread_mutex_t lock; /* guards the rest */
    struct deferred **left;
    size_t nleft, nserved;
};

/** True if this kernel can tell which requests still wait: from Linux 4.20 on. */
bool requests_can_resume(const struct state *state);

/**
 * Find the requests that the last daemon has left, and settle their changes at the
 * servers. The main thread calls it before any other session is opened.
 * @return 0 or -ENOMEM.
 */
int requests_init(struct requests *requests, struct state *state, int device,
                  const struct capstan_options *options,
                  struct appends *appends);

/** True if a request of the last daemon will be served again; before workers start. */
bool requests_is_left(const struct requests *requests, uint64_t unique);

/** Answer all requests of a dead daemon with an error; for the keeper. */
void requests_fail_all(struct state *state, int device, int error);

/*
 * The rest is for the worker that has the slot.
 */

/** Put a request of the last daemon into an empty slot. @return false: none is left. */
bool requests_take_left(struct requests *requests, struct request_slot *slot);

/** Return the length of a slot's request; 0 if it has none. */
size_t requests_len(const struct request_slot *slot);

/** Return the kernel's number of a slot's request. */
uint64_t requests_unique(const struct request_slot *slot);

/** Before a new request is read, and after one was served. */
void requests_clear(struct request_slot *slot);

/** Answer a slot's request with an error, without libfuse. */
void requests_fail(struct requests *requests, struct request_slot *slot,
                   int error);

/** Have the kernel repeat the interrupt that the last daemon may have got. */
void requests_ask_interrupt(struct requests *requests,
                            const struct request_slot *slot);

/** Keep the calling thread's request beyond its slot. @return NULL if the thread is no
 *  worker, or without room. */
struct deferred *requests_defer(struct requests *requests);

/** Forget a deferred request after its answer; in any thread. NULL is allowed. */
void requests_end(struct requests *requests, struct deferred *deferred);

#endif
