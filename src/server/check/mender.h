/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * For SCRUB: compares verified data with the other copies in sync, and rewrites
 * it wherever one differs.
 *
 * Threads  the target's reactor.
 * Failure  blocks that cannot be written anew stay; the store counts them.
 */
#ifndef CAPSTAN_SERVER_MENDER_H
#define CAPSTAN_SERVER_MENDER_H

#include "server/check/holes.h"
#include "server/copies/data/compare.h"

/* One repair. The caller keeps it until done() runs. */
struct mender {
    struct srv_target *target;
    char *buffer; /* COMPARE_BLOCKS of them */
    void (*done)(struct mender *mender);
    struct compare compare; /* below: its own */
    struct obj_io io;
    struct holes holes;
    uint64_t end; /* of what is kept of sums */
};

/**
 * Compare and repair an extent of an object. The caller has put the checksums
 * of its blocks into compare.sums.
 */
void mend_extent(struct mender *mender, uint64_t ino, uint64_t offset,
                 size_t length);

/**
 * Compare and repair the stored checksums of an object that is `size` bytes
 * long, and was read to its end.
 */
void mend_sums(struct mender *mender, uint64_t ino, uint64_t size);

#endif
