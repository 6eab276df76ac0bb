/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The locks that the programs of one mount hold on one file, by the rules of
 * fcntl(2) and flock(2): a lock replaces what its owner had in its range, and an
 * owner's neighbouring locks of one kind merge.
 *
 * Units    bytes.
 * Threads  one owner thread.
 * Failure  a call that fails has changed nothing.
 */
#ifndef CAPSTAN_MOUNT_LOCK_TABLE_H
#define CAPSTAN_MOUNT_LOCK_TABLE_H

#include "base/file_lock.h"

#include <stddef.h>
#include <sys/types.h>

struct lock_user;

struct held_lock {
    struct file_lock range;
    uint64_t owner;         /* a process, or an open file description */
    struct lock_user *user; /* the open file through which it was taken */
    pid_t pid;
};

/* A file's locks. A zeroed table is empty. */
struct lock_table {
    struct held_lock *locks; /* free() it */
    size_t count;
};

/**
 * Find a conflicting lock of another owner, or NULL. Prefers one that is not
 * closing.
 */
const struct held_lock *lock_table_find(const struct lock_table *table,
                                        const struct held_lock *wanted);

/** True if the owner holds the whole range, at least as strongly. */
bool lock_table_covers(const struct lock_table *table,
                       const struct held_lock *wanted);

/**
 * True if this lock, or unlocking its range, would weaken the owner's locks.
 */
bool lock_table_would_shrink(const struct lock_table *table,
                             const struct held_lock *wanted, bool is_unlock);

/**
 * Lock or unlock a range, without checking for conflicts with other owners.
 * @param count_max  of the locks afterwards.
 * @return 0 or -ENOLCK.
 */
int lock_table_set(struct lock_table *table, const struct held_lock *wanted,
                   bool is_unlock, size_t count_max);

/**
 * Apply the close of a descriptor: remove the owner's locks of fcntl(2), and
 * mark the other locks of that open file as closing.
 * @return true if anything changed.
 */
bool lock_table_close(struct lock_table *table, uint64_t owner,
                      const struct lock_user *user);

/** Remove the locks of an open file that has ended. @return as above. */
bool lock_table_release(struct lock_table *table, const struct lock_user *user);

#endif
