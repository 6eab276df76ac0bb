/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The leases on removed files. The reaper frees no file that has one. The table
 * is in memory, so after a start the reaper leases the stored orphans anew.
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  without memory a file gets no lease.
 */
#ifndef CAPSTAN_SERVER_ORPHANS_H
#define CAPSTAN_SERVER_ORPHANS_H

#include "base/clock.h"

#include <stdint.h>

#define ORPHAN_GRACE_NS (10 * NS_PER_SEC)
#define ORPHAN_HELD_NS (3600 * NS_PER_SEC) /* a program may compute for long */

/* The reason of a lease, which decides its duration. */
enum orphan_reason : uint8_t {
    /* Servers do not know who has a file open, and rename is the usual way to
     * save one. In this time a reader gets to its close, or a mount reports. */
    ORPHAN_GRACE,
    ORPHAN_REPORTED, /* KEEP_OPEN has named the file */
    ORPHAN_HELD,     /* the holder has removed the file, and has it open */
    ORPHAN_FORMER,   /* unknown clients held the file before the start */
    ORPHAN_REASONS
};

/* The set of the reasons whose leases last seconds. */
#define ORPHAN_SHORT (1u << ORPHAN_GRACE | 1u << ORPHAN_REPORTED)

struct orphan_key {
    uint64_t ino;
    enum orphan_reason reason;
    /* The client of ORPHAN_HELD and ORPHAN_REPORTED; else 0. All that report
     * a file share one lease, which only a sole reporter can end. */
    uint64_t holder;
};

struct orphans {
    struct orphan_lease **chains; /* by the hash of the inode */
    unsigned nchains;
    struct orphan_lease *queues[ORPHAN_REASONS]; /* the first one ends first */
    unsigned counts[ORPHAN_REASONS];
    unsigned nfiles;
    uint64_t started_ns; /* ORPHAN_FORMER counts from then */
};

/** @param expected  the most leases of one reason. @return 0 or -ENOMEM. */
int orphans_init(struct orphans *orphans, unsigned expected, uint64_t now);
void orphans_fini(struct orphans *orphans);

/**
 * Begin or renew a lease.
 * @return 0, -ENOSPC (its reason has `max` other leases) or -ENOMEM.
 */
int orphans_lease(struct orphans *orphans, struct orphan_key key, unsigned max,
                  uint64_t now);

/** End a lease. @return false if there was none, or others share it. */
bool orphans_end(struct orphans *orphans, struct orphan_key key);

/** End a reason's oldest lease if it is over by `now`. @return its inode, or 0. */
uint64_t orphans_expire(struct orphans *orphans, enum orphan_reason reason,
                        uint64_t now);

/** Return the reasons of a file's leases, as a set of bits. */
unsigned orphans_reasons(const struct orphans *orphans, uint64_t ino);

#endif
