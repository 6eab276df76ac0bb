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
#ifndef CAPSTAN_POSIX_LOCK_TABLE_H
#define CAPSTAN_POSIX_LOCK_TABLE_H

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

/* Zeroed, it is empty. */
struct lock_table {
    struct held_lock *locks; /* free() it */
    size_t count;
};

/** Another owner's lock that is in the way, or NULL. One that is not closing
 *  comes first. */
const struct held_lock *lock_table_find(const struct lock_table *table,
                                        const struct held_lock *wanted);

/** Does the owner hold all of the range, at least as strongly? */
bool lock_table_covers(const struct lock_table *table,
                       const struct held_lock *wanted);

/** Would the owner give something up by this lock, or by unlocking its range? */
bool lock_table_would_shrink(const struct lock_table *table,
                             const struct held_lock *wanted, bool is_unlock);

/** Lock or unlock, without a look at other owners.
 *  @param count_max  of the locks afterwards. @return 0 or -ENOLCK. */
int lock_table_set(struct lock_table *table, const struct held_lock *wanted,
                   bool is_unlock, size_t count_max);

/** A descriptor is closed: the owner's locks of fcntl(2) end, and the others of
 *  that open file are marked as closing. @return true if anything changed. */
bool lock_table_close(struct lock_table *table, uint64_t owner,
                      const struct lock_user *user);

/** The open file has ended, and so do its locks. @return as above. */
bool lock_table_release(struct lock_table *table, const struct lock_user *user);

#endif
