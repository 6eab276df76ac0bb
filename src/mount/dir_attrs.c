/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A direct-mapped table: a directory evicts the one that shares its slot.
 */
#include "mount/dir_attrs.h"

#include "base/clock.h"
#include "base/hash.h"

void dir_attrs_init(struct dir_attrs *attrs, double keep_sec)
{
    *attrs = (struct dir_attrs){.lock = PTHREAD_MUTEX_INITIALIZER,
                                .keep_ns =
                                    (uint64_t)(keep_sec * (double)NS_PER_SEC)};
}

static struct dir_attrs_slot *slot_of(struct dir_attrs *attrs, uint64_t ino)
{
    return &attrs->slots[hash_ino(ino) % DIR_ATTRS_SLOTS];
}

void dir_attrs_put(struct dir_attrs *attrs, uint64_t changes,
                   const struct capstan_stat *stat)
{
    if (attrs->keep_ns == 0 || stat->type != CAPSTAN_DIRECTORY)
        return;
    pthread_mutex_lock(&attrs->lock);
    *slot_of(attrs, stat->ino) = (struct dir_attrs_slot){
        clock_now(clock_real()) + attrs->keep_ns, changes, *stat};
    pthread_mutex_unlock(&attrs->lock);
}

bool dir_attrs_get(struct dir_attrs *attrs, uint64_t changes, uint64_t ino,
                   struct capstan_stat *stat_out)
{
    const struct dir_attrs_slot *slot = slot_of(attrs, ino);
    bool is_valid;

    pthread_mutex_lock(&attrs->lock);
    is_valid = slot->stat.ino == ino && slot->changes == changes &&
               clock_now(clock_real()) < slot->until_ns;
    if (is_valid)
        *stat_out = slot->stat;
    pthread_mutex_unlock(&attrs->lock);
    return is_valid;
}
