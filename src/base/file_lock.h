/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A flock(2) or fcntl(2) lock as a byte range, and the test for conflicts.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_FILE_LOCK_H
#define CAPSTAN_BASE_FILE_LOCK_H

#include <stdint.h>

/* These values are part of the wire protocol. */
enum file_lock_flags {
    FILE_LOCK_SHARED = 1,
    FILE_LOCK_FLOCK = 2, /* never conflicts with a lock of fcntl(2) */
    FILE_LOCK_CLOSING =
        4, /* its file was just closed, so it may be about to go */
};

struct file_lock {
    uint64_t first;
    uint64_t last; /* inclusive */
    uint32_t flags;
};

/* The client, user and job that hold a lock at a server. */
struct lock_owner {
    uint64_t client;
    uint64_t since_ns;
    uint32_t user, job;
};

/** @return false if no more are wanted. */
typedef bool lock_visit_fn(void *ctx, uint64_t ino,
                           const struct lock_owner *owner,
                           const struct file_lock *lock);

/** @return 0 for a lock without an end. */
static inline uint64_t file_lock_length(const struct file_lock *lock)
{
    return lock->last >= INT64_MAX ? 0 : lock->last - lock->first + 1;
}

static inline const char *file_lock_kind(const struct file_lock *lock)
{
    static const char *const kinds[] = {"lock", "lock-shared", "flock",
                                        "flock-shared"};

    return kinds[lock->flags & (FILE_LOCK_SHARED | FILE_LOCK_FLOCK)];
}

static inline bool file_locks_conflict(const struct file_lock *a,
                                       const struct file_lock *b)
{
    return !((a->flags ^ b->flags) & FILE_LOCK_FLOCK) &&
           !(a->flags & b->flags & FILE_LOCK_SHARED) && a->first <= b->last &&
           b->first <= a->last;
}

#endif
