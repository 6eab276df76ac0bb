/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps old attributes of a file from displacing new ones in the kernel.
 *
 * Of two replies whose requests overlap, Linux keeps the one whose caller runs
 * first (attr_version, in fs/fuse/inode.c). That can be the older one, and then
 * the other caller seeks and reads by an old size.
 *
 * So replies leave in the order of their content: one that was overtaken is fetched
 * again. And the first opening after a change invalidates the kernel's attributes,
 * which also voids all replies that are on their way. That happens only once for a
 * change, since it voids right replies too. The opening's lookup has set the size
 * by then, which mappings and sendfile(2) use without asking.
 *
 * Threads  any.
 * Failure  a file can lose its slot to another one, and counts as unchanged then.
 */
#ifndef CAPSTAN_MOUNT_ATTR_ORDER_H
#define CAPSTAN_MOUNT_ATTR_ORDER_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include <capstan/namespace.h>

#define ATTR_ORDER_SLOTS 16384u
#define ATTR_ORDER_LOCKS 64u

struct fuse_session;

struct attr_order {
    _Atomic uint64_t nchanges;
    pthread_mutex_t locks[ATTR_ORDER_LOCKS];
    struct attr_slot {
        uint64_t ino;
        uint64_t digest; /* of the last reply's attributes */
        uint64_t change; /* by nchanges, when the digest was set */
        bool has_stale;  /* older replies may be on their way */
    } *slots;
};

/** @return 0 or -ENOMEM. */
int attr_order_init(struct attr_order *order);
void attr_order_fini(struct attr_order *order);

/** Return a mark, before attributes are fetched. 0 stands for an unknown time. */
static inline uint64_t attr_order_mark(struct attr_order *order)
{
    return atomic_load(&order->nchanges);
}

/** Admit attributes to a reply. @return false if they may have been overtaken. */
bool attr_order_admit(struct attr_order *order, uint64_t mark,
                      const struct capstan_stat *stat);

/** Void the replies that are older than a file's last change. */
void attr_order_open(struct attr_order *order, struct fuse_session *fuse,
                     uint64_t ino);

#endif
