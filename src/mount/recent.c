/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One slot a thread; a thread that shares its slot with another only loses the
 * shortcut.
 */
#include "mount/recent.h"

#include "base/clock.h"

static struct recent_slot *slot_of(struct recent *recent, pid_t thread)
{
    return &recent->slots[(unsigned)thread % RECENT_SLOTS];
}

void recent_keep(struct recent *recent, pid_t thread, uint64_t changes,
                 const struct capstan_stat *stat, struct capstan_opened *opened)
{
    struct recent_slot *slot = slot_of(recent, thread);
    uint64_t now_ns = clock_now(clock_real());

    pthread_mutex_lock(&recent->lock);
    slot->thread = stat->is_partial ? 0 : thread;
    slot->changes = changes;
    slot->since_ns = now_ns;
    slot->stat = *stat;
    capstan_opened_free(&slot->opened);
    slot->opened = opened;
    pthread_mutex_unlock(&recent->lock);
}

bool recent_take(struct recent *recent, pid_t thread, uint64_t changes,
                 uint64_t ino, struct capstan_stat *stat_out,
                 struct capstan_opened **opened_out)
{
    struct recent_slot *slot = slot_of(recent, thread);
    uint64_t most_ns = opened_out != NULL ? RECENT_OPEN_NS : RECENT_ATTR_NS;
    uint64_t now_ns = clock_now(clock_real());
    bool is_good;

    pthread_mutex_lock(&recent->lock);
    is_good = slot->thread == thread && slot->changes == changes &&
              slot->stat.ino == ino && now_ns - slot->since_ns < most_ns;
    if (is_good)
        *stat_out = slot->stat;
    if (is_good && opened_out != NULL) {
        *opened_out = slot->opened;
        slot->opened = NULL;
    }
    slot->thread = 0;
    pthread_mutex_unlock(&recent->lock);
    return is_good;
}
