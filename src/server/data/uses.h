/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tracks reads of sealed objects, for the policy that releases them. Kept in
 * memory, for some tens of thousands of objects: those read longest ago are
 * forgotten.
 *
 * Units    bytes, nanoseconds of the monotonic clock.
 * Threads  the target's reactor.
 * Failure  without memory nothing is noted.
 */
#ifndef CAPSTAN_SERVER_USES_H
#define CAPSTAN_SERVER_USES_H

#include <stdint.h>

struct use {
    uint64_t ino; /* 0: free */
    uint64_t bytes;
    uint64_t at_ns; /* of the last read */
};

/* The table of reads. Zero it to initialize it. */
struct uses {
    struct use *table; /* made at the first read */
};

void uses_fini(struct uses *uses);
void uses_note(struct uses *uses, uint64_t ino, uint64_t bytes, uint64_t now);

/** Get the reads of an object. If none is known, `ino` is 0, and at_ns is the latest time
 *  at which a forgotten one can have been, or 0. */
struct use uses_get(const struct uses *uses, uint64_t ino);

void uses_forget(struct uses *uses, uint64_t ino);

#endif
