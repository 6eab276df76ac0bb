/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Wire format of FILE_LOCKS. A lock is u64 first byte, u64 last byte, u8 flags.
 *
 * Units    nanoseconds.
 * Threads  pure; any.
 * Failure  false: no room, or no valid lock.
 */
#ifndef CAPSTAN_PROTO_FILE_LOCKS_H
#define CAPSTAN_PROTO_FILE_LOCKS_H

#include "base/clock.h"
#include "base/file_lock.h"
#include "proto/wire.h"

/* How long a server keeps locks and open files after their last renewal. */
#define PROTO_MOUNT_LEASE_NS (20 * NS_PER_SEC)

enum proto_locks_how {
    PROTO_LOCKS_TAKE, /* more than the caller holds */
    PROTO_LOCKS_KEEP, /* as much or less: a renewal, a release, a reclaim */
    PROTO_LOCKS_TEST, /* only look for a conflict */
};

enum proto_locks_outcome {
    PROTO_LOCKS_GRANTED,
    PROTO_LOCKS_CONFLICT,
    PROTO_LOCKS_LATER, /* holders may still reclaim theirs */
};

static inline bool file_lock_put(struct wire_out *out,
                                 const struct file_lock *lock)
{
    return wire_put_u64(out, lock->first) && wire_put_u64(out, lock->last) &&
           wire_put_u8(out, (uint8_t)lock->flags);
}

static inline bool file_lock_get(struct wire_in *in, struct file_lock *lock)
{
    uint8_t flags;

    if (!wire_get_u64(in, &lock->first) || !wire_get_u64(in, &lock->last) ||
        !wire_get_u8(in, &flags))
        return false;
    lock->flags = flags;
    return lock->first <= lock->last;
}

#endif
