/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/attr_order.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rng.h"
#include "mount/fs.h"

#include <errno.h>
#include <stdlib.h>

#define REPLY_NS NS_PER_SEC /* a caller has taken its reply by then */

int attr_order_init(struct attr_order *order, bool is_cached)
{
    order->is_cached = is_cached;
    for (unsigned i = 0; i < ATTR_ORDER_LOCKS; i++)
        pthread_mutex_init(&order->locks[i], NULL);
    order->slots = mem_calloc(ATTR_ORDER_SLOTS, sizeof(*order->slots));
    return order->slots != NULL ? 0 : -ENOMEM;
}

void attr_order_fini(struct attr_order *order)
{
    for (unsigned i = 0; i < ATTR_ORDER_LOCKS; i++)
        pthread_mutex_destroy(&order->locks[i]);
    free(order->slots);
}

static uint64_t digest_of(const struct capstan_stat *stat)
{
    uint64_t digest = rng_mix(stat->size);

    digest = rng_mix(digest ^ (uint64_t)stat->mtime_ns);
    digest = rng_mix(digest ^ (uint64_t)stat->ctime_ns);
    digest = rng_mix(digest ^ ((uint64_t)stat->uid << 32 | stat->gid));
    return digest ^ ((uint64_t)stat->mode << 32 | stat->nlink);
}

static struct attr_slot *lock_slot(struct attr_order *order, uint64_t ino)
{
    size_t index = hash_ino(ino) % ATTR_ORDER_SLOTS;

    pthread_mutex_lock(&order->locks[index % ATTR_ORDER_LOCKS]);
    return &order->slots[index];
}

static void unlock_slot(struct attr_order *order, const struct attr_slot *slot)
{
    size_t index = (size_t)(slot - order->slots);

    pthread_mutex_unlock(&order->locks[index % ATTR_ORDER_LOCKS]);
}

static void invalidate_attrs(struct attr_slot *slot, struct fuse_session *fuse)
{
    fuse_lowlevel_notify_inval_inode(fuse, slot->ino, -1, 0);
    slot->has_stale = slot->is_urgent = false;
}

bool attr_order_admit(struct attr_order *order, struct fuse_session *fuse,
                      uint64_t mark, const struct capstan_stat *stat,
                      enum attr_reply reply)
{
    uint64_t digest = digest_of(stat);
    struct attr_slot *slot = lock_slot(order, stat->ino);
    uint64_t now = order->is_cached ? clock_now(clock_real()) : 0;
    bool is_known = slot->ino == stat->ino;
    bool is_changed = !is_known || slot->digest != digest;
    bool is_needed = reply == ATTR_FOR_GETATTR ||
                     (reply == ATTR_FOR_LOOKUP && is_known &&
                      (slot->uid != stat->uid || slot->nlink == 0));

    if (is_known && is_changed && slot->change > mark) {
        unlock_slot(order, slot);
        return false;
    }
    if (is_changed)
        *slot =
            (struct attr_slot){.ino = stat->ino,
                               .digest = digest,
                               .uid = stat->uid,
                               .nlink = is_known ? slot->nlink : 0,
                               .change = ++order->nchanges,
                               .has_stale = is_known || reply == ATTR_FOR_OPEN,
                               .is_urgent = is_known && order->is_cached &&
                                            now < slot->reply_ns + REPLY_NS};
    slot->reply_ns = now;
    if (slot->nlink > stat->nlink)
        slot->nlink = stat->nlink;
    if (reply == ATTR_FOR_OPEN ? slot->has_stale
                               : slot->is_urgent && !is_needed)
        invalidate_attrs(slot, fuse);
    else if (reply != ATTR_FOR_OPEN)
        slot->nlink = stat->nlink;
    unlock_slot(order, slot);
    return true;
}

void attr_order_open(struct attr_order *order, struct fuse_session *fuse,
                     uint64_t ino)
{
    struct attr_slot *slot = lock_slot(order, ino);

    if (slot->ino == ino && slot->has_stale)
        invalidate_attrs(slot, fuse);
    unlock_slot(order, slot);
}

void attr_order_link(struct attr_order *order, uint64_t node, uint32_t nlink)
{
    struct attr_slot *slot = lock_slot(order, node);

    if (slot->ino == node)
        slot->nlink = nlink;
    unlock_slot(order, slot);
}

void attr_order_unlink(struct attr_order *order, uint64_t node)
{
    struct attr_slot *slot = lock_slot(order, node);

    if (slot->ino == node && slot->nlink > 0)
        slot->nlink--;
    unlock_slot(order, slot);
}
