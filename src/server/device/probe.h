/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Probes a disk with one small read, and reads the counters of its device.
 * disk_health.h draws the conclusions. tests/sim has a simulated driver.
 *
 * Units    nanoseconds, bytes.
 * Threads  one. A real probe runs in a thread of its own, since a disk may hang.
 * Failure  a probe for which there is no memory or thread is left out.
 */
#ifndef CAPSTAN_SERVER_DEVICE_PROBE_H
#define CAPSTAN_SERVER_DEVICE_PROBE_H

#include <stdint.h>
#include <sys/types.h>

struct probe_job;

struct probe_place {
    const char *directory;
    dev_t device;
    void *disk; /* a simulated one */
};

/* The work of a device, for all its users. All is 0 if it keeps no counts. */
struct probe_counts {
    uint64_t reads, writes, bytes; /* that have ended; writes include flushes */
    unsigned writing;              /* writes under way */
};

struct probe_result {
    int rc;           /* 0, -EIO or -EROFS */
    uint64_t took_ns; /* for the read, less its waits for a CPU */
    struct probe_counts before, after; /* the read */
};

struct probe_driver {
    /** @param touches  also test that the file system takes changes.
     *  @return the probe, or NULL. */
    struct probe_job *(*begin)(const struct probe_place *place, bool touches);
    /** @return NULL while the probe runs. */
    const struct probe_result *(*result)(struct probe_job *job);
    /** Free a probe, or abandon one that runs. */
    void (*release)(struct probe_job *job);
    /** Never waits for the device. */
    struct probe_counts (*count)(const struct probe_place *place);
};

extern const struct probe_driver probe_real;

#endif
