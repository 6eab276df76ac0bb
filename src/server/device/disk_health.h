/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tells whether a copy's disk has failed, hangs or is slow.
 *
 * A disk hangs if requests wait and none ends. Its time of service is that of a
 * probe, divided by the work that the device has done meanwhile, so a long queue
 * is no slowness. Both rest on the device's own counts, which cover all its users
 * and do not depend on this process getting a CPU. For the same reason waits are
 * counted in looks, and not by the clock.
 *
 * A disk that serves others but leaves one of our reads unanswered counts as hung
 * too. Linux aborts a lost NVMe command only after 30 s, when its client has failed.
 *
 * Without such counts, as on btrfs or ZFS, a disk is never slow, and a hang takes
 * longer to find.
 *
 * Units    microseconds in reports, else nanoseconds.
 * Threads  the target's reactor.
 * Failure  none.
 */
#ifndef CAPSTAN_SERVER_DEVICE_DISK_HEALTH_H
#define CAPSTAN_SERVER_DEVICE_DISK_HEALTH_H

#include "server/device/probe.h"

#include <stddef.h>

#define DISK_SAMPLES 8u
#define DISK_SICK_US 20000u /* no sound disk takes so long for a request */

/* On the wire. */
enum disk_state {
    DISK_WELL,
    DISK_STALLED, /* it may be about to hang, or has only just recovered */
    DISK_HUNG,
};

/* What copies tell each other. */
struct disk_report {
    uint8_t state;
    /* Nearly all recent times of service lie between these; 0: not known. */
    uint32_t low_us, high_us;
};

/* Zero it, and set the first three. Without a driver the disk is always well. */
struct disk_health {
    const struct probe_driver *driver;
    struct probe_place place;
    bool is_memory; /* it can only fail, so it is seldom probed */

    uint64_t read_round; /* of struct obj_stats; set it before each look */

    int rc; /* 0, -EIO, -EROFS, or -ETIMEDOUT after a minute's hang */
    struct disk_report report;

    /* Private. */
    struct probe_job *job; /* under way, or NULL */
    uint64_t look_ns;      /* when the next look is due */
    struct probe_counts counts;
    bool is_counted;              /* the last probe has shown in the counts */
    bool was_shared;              /* it was slow, and had others beside it */
    bool touches;                 /* the running probe does */
    unsigned nwaited, nuntouched; /* looks since a probe, and a touch, began */
    unsigned nstuck,
        nunwritten; /* looks since any request, and a write, ended */
    unsigned nwary; /* looks until the disk is well again */
    uint32_t lows[DISK_SAMPLES], highs[DISK_SAMPLES];
    uint64_t nsamples;
    uint32_t best_us; /* the least high_us so far */
    unsigned nunread; /* looks for which one read has been at the device */
    uint64_t seen_round;
};

/** Look at the disk if that is due. @return true if it was. */
bool disk_health_poll(struct disk_health *health, uint64_t now);

static inline uint64_t disk_health_next_timer(const struct disk_health *health)
{
    return health->driver != NULL ? health->look_ns : UINT64_MAX;
}

/** Abandon a running probe, and look no more. */
void disk_health_stop(struct disk_health *health);

/** True if a disk is far slower than its fellow. */
bool disk_is_slower(const struct disk_report *disk,
                    const struct disk_report *fellow);

#endif
