/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Compares an object with the other copies in sync, in blocks of 4 KiB, by
 * checksums that each copy computes of what it reads.
 *
 * Changes in flight may look like differences in the data, but not in the
 * stored checksums: those are compared while the object's lane is held.
 *
 * Threads  the target's reactor.
 * Failure  a copy that does not answer is skipped; one whose device cannot read
 *          differs in all blocks.
 */
#ifndef CAPSTAN_SERVER_COPIES_DATA_COMPARE_H
#define CAPSTAN_SERVER_COPIES_DATA_COMPARE_H

#include "server/copies/data/forward.h"

#define COMPARE_BLOCKS 64u /* at once */

/* One comparison. The caller keeps it until done() runs. */
struct compare {
    struct srv_target *target;
    uint64_t ino;
    uint64_t offset; /* of a block */
    size_t length;
    /*
     * CRC32C of the local blocks. If `memory` is set, the object's second part
     * is read into it and compared instead.
     */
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

/** Start comparing; done() gets `differs`. Allows a target without copies. */
void compare_start(struct compare *compare);

#endif
