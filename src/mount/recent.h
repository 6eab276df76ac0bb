/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a lookup has just brought, for the question that follows.
 *
 * The kernel asks twice for one stat(2) or open(2): LOOKUP of the name, then at
 * once GETATTR or OPEN of what it found, from the same thread. The answer to
 * the second is the first's, once, if nothing was changed through this mount in
 * between, and soon: GETATTR comes without a LOOKUP too, for what is open, and
 * must then not be answered from an older one; OPEN does so only through
 * /proc/self/fd.
 *
 * Units    nanoseconds.
 * Threads  any.
 * Failure  none: what is not found is asked for.
 */
#ifndef CAPSTAN_MOUNT_RECENT_H
#define CAPSTAN_MOUNT_RECENT_H

#include <pthread.h>
#include <stdint.h>
#include <sys/types.h>

#include <capstan/inode.h>
#include <capstan/namespace.h>

#define RECENT_ATTR_NS 200000u
#define RECENT_OPEN_NS 10000000u
#define RECENT_SLOTS 64u /* threads, by their number modulo this */

/* Empty if zeroed except for the lock. */
struct recent {
    pthread_mutex_t lock;
    struct recent_slot {
        pid_t thread; /* 0: nothing kept */
        uint64_t changes;
        uint64_t since_ns;
        struct capstan_stat stat;
        struct capstan_opened *opened; /* of a file; may be NULL */
    } slots[RECENT_SLOTS];
};

/** Keep what a thread has looked up. @param opened  taken; may be NULL. */
void recent_keep(struct recent *recent, pid_t thread, uint64_t changes,
                 const struct capstan_stat *stat,
                 struct capstan_opened *opened);

/**
 * Take it back, once.
 *
 * @param opened_out  OPEN: set on success, the caller's, maybe NULL. GETATTR:
 * NULL.
 * @return false: not there, or not to be trusted.
 */
bool recent_take(struct recent *recent, pid_t thread, uint64_t changes,
                 uint64_t ino, struct capstan_stat *stat_out,
                 struct capstan_opened **opened_out);

#endif
