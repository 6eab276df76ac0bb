/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The loop of a target's thread.
 *
 * The happy path: turns, as long as there is something to do; then a short
 * spin, while spins catch the next request often enough (base/spin.h); then
 * sleep until the net, the objects, the names or srv_target_wake() have
 * something, or a timer is due. The net does the sleeping: what comes by it is
 * most of what ends a sleep, and is taken in the same step.
 *
 * A provider without a descriptor is waited for by net_wait(), in naps: short
 * ones while objects or names are at work, since their descriptors are not
 * watched meanwhile.
 *
 * To stop: new requests are refused, those under way end, names are made
 * durable and the sums of objects written. A request that does not end in
 * SRV_DRAIN_NS gets no answer; its client asks again, here after a restart.
 */
#include "base/err.h"
#include "base/log.h"
#include "server/check/ledger.h"
#include "server/copies/copies.h"
#include "server/copies/secondary.h"
#include "server/data/data.h"
#include "server/server.h"
#include "server/target.h"
#include "store/sums/sums.h"

#include <sys/eventfd.h>
#include <sys/stat.h>
#include <unistd.h>

#define SPIN_NS (20 * NS_PER_US)
#define SLEEP_MAX_NS (100 * NS_PER_MS) /* net_sleep() allows no more */
#define NAP_BUSY_NS (50 * NS_PER_US)   /* something is at the device */
#define NAP_IDLE_NS (20 * NS_PER_MS)   /* how late a stop may be noticed */
#define RETRY_NS (1 * NS_PER_MS)       /* the fabric's queue was full */
#define LATE_NS (1 * NS_PER_SEC)       /* no turn takes so long of itself */

void srv_target_wake(struct srv_target *target)
{
    eventfd_write(target->wake_fd, 1); /* a full counter is readable too */
}

static int watch(struct srv_target *target, int fd)
{
    return fd < 0 ? 0 : net_watch(target->net, fd);
}

int reactor_open(struct srv_target *target)
{
    int rc = watch(target, target->wake_fd);
    int fds[2];

    if (target->secondary != NULL) {
        secondary_wait_fds(target->secondary, fds);
    } else {
        fds[0] = obj_wait_fd(target->objects);
        fds[1] = names_exec_wait_fd(target->exec);
    }
    for (unsigned i = 0; rc == 0 && i < 2; i++)
        rc = watch(target, fds[i]);
    if (rc != 0)
        log_error("target %u: watch descriptors: %s", target->config.target,
                  err_text(rc));
    return rc;
}

/* Does something wait for the device? */
static bool is_working(const struct srv_target *target)
{
    return target->secondary != NULL
               ? secondary_pending(target->secondary) > 0
               : obj_pending(target->objects) > 0 || target->exec->pending > 0;
}

/* Is there something that nothing will tell of? */
static bool has_put_off(const struct srv_target *target)
{
    return target->secondary != NULL ? secondary_pending(target->secondary) > 0
                                     : target->data->put_off != NULL;
}

static uint64_t rest_max(const struct srv_target *target)
{
    if (target->exec != NULL && target->exec->queued > 0)
        return 0;
    if (has_put_off(target))
        return RETRY_NS;
    if (target->config.is_simulated)
        return NS_PER_SEC; /* nothing is at work between turns */
    if (net_caps(target->net)->has_wait_fd)
        return SLEEP_MAX_NS;
    return is_working(target) ? NAP_BUSY_NS : NAP_IDLE_NS;
}

uint64_t srv_target_rest_until(const struct srv_target *target, uint64_t now)
{
    uint64_t timer = srv_target_next_timer(target);
    uint64_t until = now + rest_max(target);

    return timer < until ? timer : until;
}

static void rest(struct srv_target *target, uint64_t now)
{
    uint64_t until = srv_target_rest_until(target, now);

    if (until <= now)
        return;
    if (net_caps(target->net)->has_wait_fd)
        net_sleep(target->net,
                  (int)((until - now + NS_PER_US - 1) / NS_PER_US));
    else
        net_wait(target->net, until);
}

/* Clients see a silent server, and nothing else would tell why. */
static void tell_late(const struct srv_target *target, uint64_t for_ns)
{
    if (for_ns >= LATE_NS)
        log_warn("target %u stood still for %.1f s: it waited for a processor, "
                 "or its device held a system call",
                 target->config.target, (double)for_ns / NS_PER_SEC);
}

/* Turns and rests, until `is_over` says so, the time has come, or the target
 * fails: then it may have no parts. */
typedef bool is_over_fn(const struct srv_target *target, const void *ctx);

/* Nothing is to be done: the wait for more. */
struct idle {
    bool has_begun;
    bool is_spinning;
    uint64_t spin_until_ns;
};

static void begin_idle(struct srv_target *target, struct idle *idle,
                       uint64_t now)
{
    idle->has_begun = true;
    idle->is_spinning =
        !net_caps(target->net)->has_wait_fd || spin_begin(&target->spin);
    idle->spin_until_ns = idle->is_spinning ? now + SPIN_NS : now;
}

/* The spin is over: it has caught something, or sleep comes. */
static void end_spin(struct srv_target *target, struct idle *idle,
                     bool is_caught)
{
    if (idle->is_spinning)
        spin_end(&target->spin, is_caught);
    idle->is_spinning = false;
}

static void turn_until(struct srv_target *target, is_over_fn *is_over,
                       const void *ctx, uint64_t until_ns)
{
    uint64_t now = clock_now(target->clock), before;
    struct idle idle = {0};
    bool has_moved;

    while (now < until_ns && !is_over(target, ctx)) {
        before = now;
        has_moved = srv_target_poll(target) > 0;
        if (target->has_failed)
            return;
        now = clock_now(target->clock);
        tell_late(target, now - before);
        if (has_moved) {
            end_spin(target, &idle, true);
            idle.has_begun = false;
            continue;
        }
        if (!idle.has_begun)
            begin_idle(target, &idle, now);
        if (now < idle.spin_until_ns)
            continue;
        end_spin(target, &idle, false);
        rest(target, now);
    }
}

static bool is_told(const struct srv_target *target, const void *stop)
{
    return atomic_load((const atomic_bool *)stop) || target->has_failed ||
           atomic_load(&target->next_map) != NULL;
}

static bool is_quiet(const struct srv_target *target, const void *ctx)
{
    return srv_target_is_idle(target);
}

static bool is_synced(const struct srv_target *target, const void *ctx)
{
    return !target->is_syncing && obj_pending(target->objects) == 0;
}

static bool is_recorded(const struct srv_target *target, const void *ctx)
{
    return ledger_is_settled(target->ledger);
}

/* What is under way ends, and is written. */
static void settle(struct srv_target *target)
{
    srv_target_drain(target);
    turn_until(target, is_quiet, NULL, clock_now(target->clock) + SRV_DRAIN_NS);
    if (target->has_failed)
        return;
    if (!srv_target_is_idle(target))
        log_warn("target %u: %u requests did not end in time",
                 target->config.target, rpc_active(target->rpc));
    if (target->record.file == NULL) { /* else the next primary scans */
        ledger_hurry(target->ledger);
        turn_until(target, is_recorded, NULL,
                   clock_now(target->clock) + SRV_DRAIN_NS);
        ledger_end_scan(target->ledger);
    }
    if (target->secondary == NULL) {
        obj_flush(target->objects);
        target_sync(target);
        turn_until(target, is_synced, NULL,
                   clock_now(target->clock) + SRV_DRAIN_NS);
    }
    if (target->has_failed || !srv_target_is_idle(target))
        return;
    if (!target->has_failed_sync)
        record_end(&target->record, target->identity_fd);
    if (target->record.file == NULL && syncfs(target->identity_fd) == 0) {
        sums_keep_flushed(target->objects);
        turn_until(target, is_synced, NULL,
                   clock_now(target->clock) + SRV_DRAIN_NS);
    }
}

/* A copy whose disk has died leaves the target to the others. One that has no
 * other in sync serves what it still can, and its counters tell. */
void target_watch_disk(struct srv_target *target, uint64_t now)
{
    struct disk_health *disk = &target->disk;
    bool was_hung = disk->report.state == DISK_HUNG;
    int before = disk->rc;
    struct obj_stats stats = {0};

    if (now < disk_health_next_timer(disk))
        return;
    if (target->unchecked != NULL)
        obj_stats(target->unchecked, &stats);
    disk->read_round = stats.read_round;
    disk_health_poll(disk, now);
    if (!was_hung && disk->report.state == DISK_HUNG)
        log_warn("target %u: the disk of %s hangs", target->config.target,
                 disk->place.directory);
    if (disk->rc == 0)
        return;
    if (before == 0)
        log_error("target %u: the disk of %s fails: %s", target->config.target,
                  disk->place.directory, err_text(disk->rc));
    if (target->secondary != NULL)
        secondary_note_failure(target->secondary, -EIO);
    else if (target->copies != NULL)
        copies_note_failure(target->copies, -EIO);
}

/* Each map of a target has this copy, and outlives the target (target.h). */
static void start_probes(struct srv_target *target)
{
    const struct cluster_target *self = cluster_copy(
        target->config.cluster, target->config.target, target->config.copy);
    struct stat at = {0};

    fstat(target->identity_fd, &at);
    target->disk = (struct disk_health){
        .driver = &probe_real,
        .place = {.directory = self->directory, .device = at.st_dev},
        .is_memory = obj_is_in_memory(self->directory)};
}

void srv_target_run(struct srv_target *target, const atomic_bool *stop)
{
    if (!target->config.is_simulated)
        start_probes(target);
    while (!target->has_failed && !atomic_load(stop)) {
        if (atomic_load(&target->next_map) != NULL && target_follow(target)) {
            settle(target);
            target_open_again(target, false); /* it claims the first term */
            continue;
        }
        turn_until(target, is_told, stop, UINT64_MAX);
    }
    disk_health_stop(&target->disk);
    if (!target->has_failed)
        settle(target);
}
