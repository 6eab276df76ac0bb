/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The state of a target's copies, as `capstan status` and `capstan target show`
 * report it.
 */
#include "server/copies/copies.h"
#include "server/copies/fills/fill.h"
#include "server/server.h"

#define FAILED_LOOKS 3 /* in a row; fewer happen when etcd elects a leader */

/*
 * Return a copy's state. It counts as in sync only once the registry lists it,
 * because it could not take over before.
 */
static enum proto_copy_standing state_of_copy(const struct copies *copies,
                                              unsigned copy)
{
    const struct peer *peer = &copies->peers[copy];

    if (!peer_has_joined(peer))
        return clock_now(copies->target->clock) < peer->full_ns
                   ? PROTO_COPY_FULL
                   : PROTO_COPY_AWAY;
    return peer->state == PEER_SYNCED &&
                   copies->record->state.view.synced[copy] == peer->id
               ? PROTO_COPY_SYNCED
               : PROTO_COPY_FILLING;
}

void copies_standings(const struct copies *copies, uint8_t at[COPIES_MAX])
{
    for (unsigned i = 0; i < COPIES_MAX; i++)
        at[i] = (uint8_t)state_of_copy(copies, i);
    at[copies->self] = PROTO_COPY_SYNCED;
}

const char *copies_lack(const struct copies *copies)
{
    if (copies->store.error[0] != '\0' &&
        (!copies_may_answer(copies) || copies->nfailed_looks >= FAILED_LOOKS ||
         !copies_view_is_confirmed(copies)))
        return copies->store.error;
    return copies_view_is_confirmed(copies)
               ? ""
               : "etcd has yet to confirm which copies are in sync";
}

static void count_fill(const struct peer *peer, uint64_t *value)
{
    uint64_t brought = fill_brought(peer->fill), left, seconds;

    if (peer->fill == NULL)
        return;
    left = fill_progress_left(&peer->progress, brought);
    value[COUNTER_fill_done] += brought;
    value[COUNTER_fill_left] += left;
    if (peer->progress.rate == 0)
        return;
    seconds = left / peer->progress.rate + 1;
    if (seconds > value[COUNTER_fill_seconds])
        value[COUNTER_fill_seconds] = seconds;
}

/* Return what is known of a copy's disk, or NULL if there is no such copy. */
static const struct disk_report *disk_of(const struct copies *copies,
                                         unsigned copy)
{
    if (copy == copies->self)
        return &copies->target->disk.report;
    return is_peer(copies, copy) ? &copies->target->disks[copy] : NULL;
}

/* A hang often stops a copy's thread, so a stall may be the last that it tells. */
static void count_disks(const struct copies *copies, uint64_t *value)
{
    value[COUNTER_slow_copies] = value[COUNTER_hung_copies] = 0;
    for (unsigned i = 0; i < COPIES_MAX; i++) {
        const struct disk_report *disk = disk_of(copies, i);
        bool is_away = i != copies->self && !peer_has_joined(&copies->peers[i]);

        if (disk == NULL)
            continue;
        if (disk->state == DISK_HUNG ||
            (is_away && disk->state == DISK_STALLED))
            value[COUNTER_hung_copies] |= 1u << i;
        for (unsigned j = 0; j < COPIES_MAX; j++)
            if (disk_of(copies, j) != NULL &&
                disk_is_slower(disk, disk_of(copies, j)))
                value[COUNTER_slow_copies] |= 1u << i;
    }
}

void copies_count(const struct copies *copies, struct counters *counters)
{
    uint64_t *value = counters->value;
    const struct srv_target *target = copies->target;
    unsigned lacking = 0, n;

    value[COUNTER_copies] = value[COUNTER_copies_in_sync] = 1;
    value[COUNTER_fill_done] = value[COUNTER_fill_left] = 0;
    value[COUNTER_fill_seconds] = value[COUNTER_unreached_copies] = 0;
    for (unsigned i = 0; i < COPIES_MAX; i++) {
        if (!is_peer(copies, i))
            continue;
        value[COUNTER_copies]++;
        if (rpc_is_unreached(copies->target->rpc, copies->peers[i].self->id,
                             i + 1))
            value[COUNTER_unreached_copies] |= 1u << i;
        value[COUNTER_copies_in_sync] +=
            state_of_copy(copies, i) == PROTO_COPY_SYNCED;
        n = (unsigned)copies->record->lanes->of[i].missing.count;
        lacking = n > lacking ? n : lacking;
        count_fill(&copies->peers[i], value);
    }
    count_disks(copies, value);
    /* A copy that is to replace another is not one more: a move is no fault. */
    n = cluster_lasting_copies(
        cluster_target(target->config.cluster, target->config.target));
    if (value[COUNTER_copies] > n)
        value[COUNTER_copies] = n;
    if (value[COUNTER_copies_in_sync] > n)
        value[COUNTER_copies_in_sync] = n;
    value[COUNTER_copies_lacking] = (uint64_t)lacking * 1000 / LANES;
}
