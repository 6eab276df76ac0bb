/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Serves a mount's fcntl and flock requests, and renews its locks as leases.
 *
 * The mount settles conflicts among its own programs (lock_table.h), and the
 * file's home those between mounts. The home always has at least the locks of
 * the table: a lock is asked for before it is entered, and removed before the
 * home is told. One call for each file is under way at a time.
 *
 * Units    nanoseconds of clock_real().
 * Threads  the thread of leases (leases.h), but for what a field says.
 * Failure  each request is answered, with an errno if need be.
 */
#ifndef CAPSTAN_MOUNT_LOCK_LEASES_H
#define CAPSTAN_MOUNT_LOCK_LEASES_H

#include "mount/pages.h"
#include "mount/lock_records.h"
#include "mount/refresh.h"
#include "mount/slow_requests.h"

#include <capstan/requests.h>

#define LOCK_USER_LOST 1u

enum lock_verb {
    LOCK_SET,
    LOCK_UNSET,
    LOCK_TEST,
    LOCK_CLOSE,   /* of a descriptor */
    LOCK_RELEASE, /* of the open file */
};

struct lock_request {
    struct lock_request *prev, *next;
    fuse_req_t req; /* NULL for LOCK_RELEASE */
    struct requests *requests;
    struct deferred *deferred; /* of req */
    enum lock_verb verb;
    uint64_t ino;
    struct held_lock lock;
    bool is_blocking;
    struct capstan_caller caller;
    int close_rc; /* LOCK_CLOSE: what the program is told */
    struct loan
        loan; /* a reader's flock(2): the file's grant, before the lock */
    /* The thread's own. */
    uint64_t begun_ns;
    uint64_t retry_ns;
    bool waits_for_owner; /* in this mount, that of blocker */
    uint64_t blocker;
    struct capstan_lease_call *version_call, *size_call; /* after the grant */
    struct file_state state;                             /* by those calls */
};

/* An open file through which locks were asked for. */
struct lock_user {
    struct lock_request release; /* first: freeing it frees the user */
    uint64_t fh;
    uint32_t uid; /* of its last lock; UINT32_MAX: an earlier daemon's */
    /* Any thread reads it: the end of its locks' lease; 0: it holds none;
     * LOCK_USER_LOST for ever once they were lost. */
    atomic_uint_fast64_t until_ns;
    /* A digest of the file's attributes from before its shared flock(2). With one,
     * the lock is taken again after its lease has ended. 0: there is none. */
    atomic_uint_fast64_t stamp;
    atomic_uint lapses;  /* times that its lease has ended */
    atomic_uint checked; /* those after which the file was found unchanged */
};

/** True for the shared flock(2) of a file that is only read, as HDF5 takes it. */
static inline bool is_readers_flock(const struct held_lock *lock)
{
    return (lock->range.flags & FILE_LOCK_FLOCK) &&
           (lock->range.flags & FILE_LOCK_SHARED) && lock->user->stamp != 0;
}

/* All files with locks or lock requests. Empty if zeroed except for `fs`. */
struct lock_leases {
    struct fuse_fs *fs;
    struct capstan_session *session; /* borrowed; NULL: there is none */
    struct locked_file *files;
    struct lock_records saved;
    struct slow_requests slow; /* locks that were granted late */
};

/** Take over the locks that the last daemon held. @return 0 or -ENOMEM. */
int lock_leases_restore(struct lock_leases *all);

/** Free a request that has been answered. Any thread. */
void lock_request_free(struct lock_request *request);

/** Queue a request, and take it: it is answered and freed later. */
void lock_leases_add(struct lock_leases *all, struct lock_request *request);

/**
 * Handle replies, and serve the requests and lease renewals that are due.
 *
 * @param has_calls_out  set to true if calls are under way.
 * @return the latest time for the next call.
 */
uint64_t lock_leases_step(struct lock_leases *all, bool *has_calls_out);

/** Visit the requests that wait for a lock, and then the locks that are held. */
void lock_leases_list(const struct lock_leases *all, capstan_activity_fn *each,
                      void *ctx);

/** Cancel all calls, once the mount has ended. */
void lock_leases_cancel(struct lock_leases *all);

#endif
