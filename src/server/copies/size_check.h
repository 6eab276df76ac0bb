/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Compare the size of an object with that on the other copies. A file that a
 * file system has lost looks like one that was never written: only another copy
 * can tell. The shorter one is the damaged one.
 *
 * Another copy's object is filled anew. If it is the one here, this copy stops
 * serving as soon as the other can take over, and is filled by that one.
 *
 * Threads  the target's reactor.
 * Failure  a copy that does not answer, or may lack changes of the object, is
 *          passed over.
 */
#ifndef CAPSTAN_SERVER_COPIES_SIZE_CHECK_H
#define CAPSTAN_SERVER_COPIES_SIZE_CHECK_H

#include "server/copies/copies.h"
#include "store/obj.h"

/* Belongs to the caller, who holds the object's lane, until done() runs. */
struct size_check {
    struct copies *copies;
    uint64_t ino;
    uint64_t size; /* here */
    bool is_gone;  /* here: it has no file */
    void (*done)(struct size_check *check);
    bool is_lost;       /* another copy has more */
    unsigned ncompared; /* copies */
    struct obj_io io;   /* below: its own */
    unsigned nth;
    char bytes[2];
};

/** Start; done() runs in a later poll of the objects. */
void size_check_start(struct size_check *check);

#endif
