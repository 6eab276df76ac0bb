/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One turn of a target, its timers, and draining.
 *
 * A turn polls rpc (which polls the net and calls handlers), names that have
 * ended, data that may go on, objects and timers. Nothing in it blocks.
 */
#include "base/number.h"
#include "server/adopt.h"
#include "server/check/ledger.h"
#include "server/check/loss.h"
#include "server/check/verify.h"
#include "server/copies/copies.h"
#include "server/copies/secondary.h"
#include "server/data/data.h"
#include "server/mounts/grants.h"
#include "server/mounts/mounts.h"
#include "server/mounts/op_grants.h"
#include "server/names/dir_leases.h"
#include "server/names/reaper.h"
#include "server/names/split.h"
#include "server/server.h"
#include "server/target.h"
#include "server/tier/fetch_queue.h"
#include "server/tier/relay.h"
#include "server/trash/trash.h"
#include "server/witness.h"

#define DATA_STEPS 2      /* in a turn */
#define DATA_STEPS_MAX 10 /* while jobs wait for buffers that come free */

/* Is this copy to serve the target from now on, or another one? */
static bool must_change(const struct srv_target *target)
{
    return target->secondary != NULL
               ? secondary_is_over(target->secondary)
               : target->copies != NULL && target->copies->is_deposed;
}

static int poll_timers(struct srv_target *target)
{
    uint64_t now = clock_now(target->clock);
    int n = names_sync_poll(target, now);

    target_watch_disk(target, now);
    if (target->copies != NULL)
        n += copies_poll(target->copies, now);
    n += ledger_poll(target->ledger, now);
    if (target->adopt != NULL)
        return n + adopt_poll(target->adopt, now);
    n += witness_poll(target->witness, now) + stalls_poll(target, now);
    n += verify_poll(target->verify, now) + loss_poll(target->loss, now);
    n += unreached_poll(target, now);
    n += reaper_poll(target->reaper, now);
    if (now >= target->trash_due_ns)
        n += trash_poll(target, now);
    n += changes_poll(target, now) + splits_poll(target, now);
    n += locks_poll(target->locks, now) + dir_leases_poll(target, now);
    n += mounts_poll(&target->mounts, now) + op_grants_poll(target, now);
    n += fetch_queue_poll(target->fetch_queue, now);
    n += relay_poll(target->relay, now);
    return n;
}

/* The end of one step begins the next: a read asks for the object's size, then
 * for its bytes. Both in one turn, for a turn looks at the net again, and
 * takes in more requests. */
static int move_data(struct srv_target *target)
{
    int n = 0, before;

    fair_poll(&target->data->fair, clock_now(target->clock));
    for (unsigned i = 0; i < DATA_STEPS_MAX; i++) {
        if (i >= DATA_STEPS && target->data->nlines == 0)
            break;
        before = n;
        n += data_poll(target);
        n += obj_poll(target->objects);
        if (n == before)
            break;
    }
    return n;
}

static int turn(struct srv_target *target)
{
    int n = rpc_poll(target->rpc);

    /* Another copy serves the target by now: what ended without it must not be
     * answered. */
    if (target->copies != NULL && must_change(target))
        return n + 1;
    if (inquiry_is_open(&target->inquiry))
        srv_answer_inquiry(target);
    if (target->secondary != NULL) {
        uint64_t now = clock_now(target->clock);

        target_watch_disk(target, now);
        n += secondary_poll(target->secondary, now);
        target->has_failed = secondary_has_failed(target->secondary);
        return n;
    }
    target->exec->is_moving =
        target->data->njobs > 0 || obj_pending(target->objects) > 0;
    n += names_exec_poll(target->exec);
    if (target->grows != NULL)
        n += object_tasks_poll(target);
    n += move_data(target);
    n += poll_timers(target);
    return n;
}

int srv_target_poll(struct srv_target *target)
{
    int n;

    if (target->copies != NULL && target->copies->is_deposed &&
        copies_lack_device(target->copies))
        target->has_failed = true;
    else if (must_change(target))
        target_open_again(target, target->secondary != NULL);
    else if (witness_is_overruled(target->witness))
        target_open_again(target, false);
    if (target->has_failed)
        return 0;
    rpc_set_burst(target->rpc, true);
    n = turn(target);
    rpc_set_burst(target->rpc, false);
    return n;
}

uint64_t srv_target_next_timer(const struct srv_target *target)
{
    uint64_t next = least(rpc_next_timer(target->rpc),
                          disk_health_next_timer(&target->disk));

    if (target->secondary != NULL)
        return least(next, secondary_next_timer(target->secondary));
    if (target->copies != NULL)
        next = least(next, copies_next_timer(target->copies));
    next = least(next, target->sync_due_ns);
    next = least(next, ledger_next_timer(target->ledger));
    if (target->adopt != NULL)
        return least(next, adopt_next_timer(target->adopt));
    next = least(next, witness_next_timer(target->witness));
    next = least(next, stalls_next_timer(&target->data->stalls));
    next = least(
        next, fair_next_timer(&target->data->fair, target->data->nlines > 0));
    next = least(next, loss_next_timer(target->loss));
    next = least(next, reaper_next_timer(target->reaper));
    next = least(next, target->trash_due_ns);
    next = least(next, locks_next_timer(target->locks));
    next = least(next, dir_leases_next_timer(target));
    next = least(next, mounts_next_timer(&target->mounts));
    next = least(next, grants_next_timer(target->grants));
    next = least(next, fetch_queue_next_timer(target->fetch_queue));
    next = least(next, relay_next_timer(target->relay));
    next = least(next, splits_next_timer(target));
    return least(next, changes_next_timer(target));
}

void srv_target_drain(struct srv_target *target)
{
    if (target->secondary != NULL) {
        secondary_leave(target->secondary);
        return;
    }
    if (target->copies != NULL)
        copies_end(target->copies);
    rpc_drain(target->rpc, true);
    if (target->locks != NULL)
        locks_dismiss(target->locks);
}

bool srv_target_is_idle(const struct srv_target *target)
{
    if (target->secondary != NULL)
        return secondary_has_left(target->secondary) &&
               rpc_active(target->rpc) == 0 &&
               secondary_pending(target->secondary) == 0;
    if (target->copies != NULL && !copies_have_ended(target->copies))
        return false;
    return rpc_active(target->rpc) == 0 && names_exec_is_idle(target->exec) &&
           target->data->njobs == 0 && obj_pending(target->objects) == 0 &&
           target->verify_steps == 0;
}
