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
 * If the kernel caches attributes, stat(2) would show an old reply too. There a lookup
 * invalidates them, and so voids itself, if the change came soon after a reply.
 *
 * A lookup that the kernel needs leaves that to the next lookup or opening. It needs a
 * new owner, since it lets only the owner that it knows set an ACL. And it needs the
 * count of links if its own may be 0: it counts down by itself, also from a count that
 * lacks another client's links, and refuses link(2) at 0.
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
    bool is_cached; /* the kernel keeps attributes for a while */
    pthread_mutex_t locks[ATTR_ORDER_LOCKS];
    struct attr_slot {
        uint64_t ino;
        uint64_t digest;   /* of the last reply's attributes */
        uint32_t uid;      /* the owner among them */
        uint32_t nlink;    /* as the kernel counts, or less */
        uint64_t change;   /* by nchanges, when the digest was set */
        uint64_t reply_ns; /* time of the last reply, if is_cached */
        bool has_stale;    /* older replies may be on their way */
        bool is_urgent;    /* the kernel may cache one of those */
    } *slots;
};

enum attr_reply {
    ATTR_FOR_GETATTR, /* its caller needs it, so nothing is voided */
    ATTR_FOR_LOOKUP,
    ATTR_FOR_OPEN /* the kernel gets no attributes, and may have any */
};

/** @return 0 or -ENOMEM. */
int attr_order_init(struct attr_order *order, bool is_cached);
void attr_order_fini(struct attr_order *order);

/** Return a mark, before attributes are fetched. 0 stands for an unknown time. */
static inline uint64_t attr_order_mark(struct attr_order *order)
{
    return atomic_load(&order->nchanges);
}

/** Admit attributes to a reply. @return false if they may have been overtaken. */
bool attr_order_admit(struct attr_order *order, struct fuse_session *fuse,
                      uint64_t mark, const struct capstan_stat *stat,
                      enum attr_reply reply);

/** Void the replies that an opening's lookup had to leave. */
void attr_order_open(struct attr_order *order, struct fuse_session *fuse,
                     uint64_t ino);

/** Note the count of links that the kernel gets in the reply to link(2). */
void attr_order_link(struct attr_order *order, uint64_t node, uint32_t nlink);

/** Note that the kernel takes a link from this node. 0 stands for none. */
void attr_order_unlink(struct attr_order *order, uint64_t node);

#endif
