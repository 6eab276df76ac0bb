/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Periodically reads and touches a file on a target's disk, to notice a disk
 * that dies while it is idle.
 *
 * Units    nanoseconds.
 * Threads  one. A probe runs in a thread of its own, since a disk may hang.
 * Failure  a probe for which there is no memory or thread is left out.
 */
#ifndef CAPSTAN_SERVER_DEVICE_PROBE_H
#define CAPSTAN_SERVER_DEVICE_PROBE_H

#include "base/clock.h"

#include <stdint.h>

#define PROBE_EVERY_NS (10 * NS_PER_SEC)
#define PROBE_HUNG_NS (60 * NS_PER_SEC)

/* The state of a disk's probes. Zero it to initialize it. */
struct probe {
    struct probe_job *job; /* under way, or NULL */
    uint64_t begun_ns;
};

/**
 * Take the result of the last probe, and begin the next when it is due.
 *
 * @param rc_inout  set when a probe has ended or hangs: 0, -EIO, -EROFS or
 *                  -ETIMEDOUT.
 */
void probe_turn(struct probe *probe, const char *directory, uint64_t now,
                int *rc_inout);

/** Abandon a running probe. */
void probe_fini(struct probe *probe);

#endif
