/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the other copies of a target hold, for the checksums of the one that
 * serves it: the functions of a struct sums_others.
 *
 * Any copy that answers is asked, also one that may lack something: the caller
 * compares the bytes with a checksum. One that is away and was silent is not
 * waited for again for a while.
 *
 * Threads  the target's reactor. Reads end in others_poll() only.
 * Failure  a read ends with the copy's code, with -ETIMEDOUT after
 *          OTHERS_WAIT_NS, or with -ENOENT: there is no such copy.
 */
#ifndef CAPSTAN_SERVER_COPIES_DATA_PEER_IO_H
#define CAPSTAN_SERVER_COPIES_DATA_PEER_IO_H

#include "base/clock.h"
#include "server/copies/record/record.h"
#include "store/obj_line.h"

#include <stdbool.h>
#include <stdint.h>

#define OTHERS_WAIT_NS (2 * NS_PER_SEC)  /* for one copy's answer */
#define OTHERS_REST_NS (10 * NS_PER_SEC) /* after one that did not come */

struct srv_target;
struct other_read;

struct others {
    struct srv_target *target;
    struct other_read *reads; /* under way */
    struct obj_line ended;
    struct obj_line waiting;              /* for copies to come */
    uint64_t silent_until_ns[COPIES_MAX]; /* by number of the copy */
    bool is_stopped;
};

void others_init(struct others *others, struct srv_target *target);

/** End all reads, and those to come, with -ENOENT: at the next poll, which must
 *  come after the names are closed. */
void others_stop(struct others *others);

/** Call back what has ended. @return how many. */
int others_poll(struct others *others);
bool others_are_idle(const struct others *others);

/** Read from number `nth` of the other copies. @param ctx  a struct others. */
void others_read(void *ctx, unsigned nth, struct obj_io *io);

/**
 * Ask the home of an object's inode whether the file has a name.
 *
 * result: 1 it has, or its inode is damaged; 0 it has not; else the code of a
 * home that does not answer.
 */
void others_ask_home(struct others *others, struct obj_io *io);

/** The device here failed, and the others had nothing to mend it with. */
void others_note_failure(void *ctx, int rc);

/** End the operation when no copy that had everything is still to come: after a
 *  start they need a moment. */
void others_await(void *ctx, struct obj_io *io);

/** Does it have every change of this object that has ended? */
bool others_is_current(void *ctx, unsigned nth, uint64_t ino);

#endif
