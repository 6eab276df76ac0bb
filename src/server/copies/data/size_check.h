/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Detects a lost or truncated object by comparing its size among the copies. A
 * file that a file system has lost looks like one that was never written: only
 * another copy can tell. The shorter one is the damaged one.
 *
 * A copy that may have missed changes is ignored, unless the object has no file
 * here, or its header shows the loss. Then the names tell a loss from a
 * removal: objects are removed only after the last name of their file.
 *
 * A damaged object on another copy is filled again. If the local one is
 * damaged, this copy stops serving as soon as the other can take over, and is
 * filled by that one.
 *
 * Threads  the target's reactor.
 * Failure  a copy that does not answer is skipped.
 */
#ifndef CAPSTAN_SERVER_COPIES_DATA_SIZE_CHECK_H
#define CAPSTAN_SERVER_COPIES_DATA_SIZE_CHECK_H

#include "server/copies/copies.h"
#include "store/obj.h"

/*
 * One check. The caller keeps it, and holds the object's lane, until done()
 * runs. Zero it, then set the fields up to `done`.
 */
struct size_check {
    struct copies *copies;
    uint64_t ino;
    uint64_t size; /* here */
    bool is_gone; /* here: it has no file, or is shorter than its header says */
    bool only_compares; /* nothing is restored */
    void (*done)(struct size_check *check);
    /* Copies, a bit for each by number. */
    unsigned compared, shorter;
    unsigned longer;   /* not 0: the object is lost here */
    bool is_undecided; /* a copy has bytes; the inode's home did not answer */
    bool is_proven;    /* private from here. A longer copy has every change */
    struct obj_io io;
    unsigned nth;
    char bytes[2];
};

/** Start the check; done() runs in a later poll of the objects. */
void size_check_start(struct size_check *check);

#endif
