/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds how far an object is a hole on this target and on its other copies in
 * sync. A scrub skips that range, so a sparse file costs only what it stores.
 *
 * Units    bytes.
 * Threads  the target's reactor.
 * Failure  a store or a copy that cannot tell counts as having no hole.
 */
#ifndef CAPSTAN_SERVER_CHECK_HOLES_H
#define CAPSTAN_SERVER_CHECK_HOLES_H

#include "store/obj.h"

struct srv_target;

/* One search. The caller keeps it until done() runs. */
struct holes {
    struct obj_io io; /* first; private */
    struct srv_target *target;
    uint64_t ino;
    uint8_t part;   /* 0: the bytes; 1: their stored checksums */
    uint64_t from;  /* above 0 */
    unsigned skips; /* copies that are not asked, a bit for each number */
    void (*done)(struct holes *holes);
    uint64_t to;  /* the result: `from` if no hole, UINT64_MAX if no data */
    unsigned nth; /* private from here */
    char byte;
};

/** Start the search; done() gets `to`. Allows a target without copies. */
void holes_find(struct holes *holes);

#endif
