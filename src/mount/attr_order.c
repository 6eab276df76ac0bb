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

bool attr_order_admit(struct attr_order *order, struct fuse_session *fuse,
                      uint64_t mark, const struct capstan_stat *stat,
                      enum attr_reply reply)
{
    size_t index = hash_ino(stat->ino) % ATTR_ORDER_SLOTS;
    pthread_mutex_t *lock = &order->locks[index % ATTR_ORDER_LOCKS];
    struct attr_slot *slot = &order->slots[index];
    uint64_t digest = digest_of(stat);
    bool is_known, is_needed, is_late = false;

    pthread_mutex_lock(lock);
    is_known = slot->ino == stat->ino;
    is_needed =
        reply == ATTR_FOR_GETATTR ||
        (reply == ATTR_FOR_LOOKUP && is_known && slot->uid != stat->uid);
    if (!is_known || slot->digest != digest) {
        is_late = is_known && slot->change > mark;
        if (!is_late)
            *slot = (struct attr_slot){stat->ino, digest, stat->uid,
                                       ++order->nchanges,
                                       is_known || reply == ATTR_FOR_OPEN};
    }
    if (!is_late && slot->has_rivals && !is_needed) {
        fuse_lowlevel_notify_inval_inode(fuse, stat->ino, -1, 0);
        slot->has_rivals = false;
    }
    pthread_mutex_unlock(lock);
    return !is_late;
}
