/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/attr_order.h"

#include "base/hash.h"
#include "base/mem.h"
#include "base/rng.h"
#include "mount/fs.h"

#include <errno.h>
#include <stdlib.h>

int attr_order_init(struct attr_order *order)
{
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

bool attr_order_admit(struct attr_order *order, uint64_t mark,
                      const struct capstan_stat *stat)
{
    uint64_t digest = digest_of(stat);
    struct attr_slot *slot = lock_slot(order, stat->ino);
    bool is_known = slot->ino == stat->ino;
    bool is_changed = !is_known || slot->digest != digest;
    bool is_overtaken = is_known && is_changed && slot->change > mark;

    if (is_changed && !is_overtaken)
        *slot =
            (struct attr_slot){stat->ino, digest, ++order->nchanges, is_known};
    unlock_slot(order, slot);
    return !is_overtaken;
}

void attr_order_open(struct attr_order *order, struct fuse_session *fuse,
                     uint64_t ino)
{
    struct attr_slot *slot = lock_slot(order, ino);

    if (slot->ino == ino && slot->has_stale) {
        fuse_lowlevel_notify_inval_inode(fuse, ino, -1, 0);
        slot->has_stale = false;
    }
    unlock_slot(order, slot);
}
