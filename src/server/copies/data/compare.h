/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Do the other copies in sync hold the same as this one? Block by block of
 * 4 KiB, by checksums that each copy computes of what it reads.
 *
 * Changes under way may look like differences in the bytes, but not in what is
 * kept of their sums: that is compared while the object's lane is held.
 *
 * Threads  the target's reactor.
 * Failure  a copy that does not answer is passed over; one whose device cannot
 *          read differs in all blocks.
 */
#ifndef CAPSTAN_SERVER_COPIES_DATA_COMPARE_H
#define CAPSTAN_SERVER_COPIES_DATA_COMPARE_H

#include "server/copies/data/forward.h"

#define COMPARE_BLOCKS 64u /* at once */

/* Belongs to the caller until done() runs. */
struct compare {
    struct srv_target *target;
    uint64_t ino;
    uint64_t offset; /* of a block */
    size_t length;
    /* Of the blocks here, CRC32C. With `memory`, the object's second part is
     * compared, which is read into it. */
    uint32_t sums[COMPARE_BLOCKS];
    char *memory;
    unsigned skips; /* copies whose bytes are left out, a bit for each number */
    void (*done)(struct compare *compare);
    uint64_t differs;      /* a bit for each block */
    struct lane_hold hold; /* private from here */
    struct obj_io io;
    unsigned nth;
    uint32_t there[COMPARE_BLOCKS];
};

/** Start; a target without copies is allowed. */
void compare_start(struct compare *compare);

#endif
