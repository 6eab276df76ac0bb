/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lets the primary's checksum layer read from the other copies: the functions
 * of a struct sums_others.
 *
 * Any copy that answers is asked, even one that is out of date, since the
 * caller verifies the bytes with a checksum. A disconnected copy that has timed
 * out is skipped for a while.
 *
 * Threads  the target's reactor. Reads end in peer_io_poll() only.
 * Failure  a read ends with the copy's code, with -ETIMEDOUT after
 *          PEER_IO_WAIT_NS, or with -ENOENT: there is no such copy.
 */
#ifndef CAPSTAN_SERVER_COPIES_DATA_PEER_IO_H
#define CAPSTAN_SERVER_COPIES_DATA_PEER_IO_H

#include "base/clock.h"
#include "server/copies/record/record.h"
#include "store/obj_line.h"

#include <stdint.h>

#define PEER_IO_WAIT_NS (2 * NS_PER_SEC)  /* for one copy's answer */
#define PEER_IO_REST_NS (10 * NS_PER_SEC) /* after one that did not come */

struct srv_target;
struct peer_read;

struct peer_io {
    struct srv_target *target;
    struct peer_read *reads; /* under way */
    struct obj_line ended;
    struct obj_line waiting;              /* for copies to come */
    uint64_t silent_until_ns[COPIES_MAX]; /* by number of the copy */
    bool is_stopped;
};

void peer_io_init(struct peer_io *peer_io, struct srv_target *target);

/**
 * Fail all current and future reads with -ENOENT. They end at the next poll,
 * which must come after the names are closed.
 */
void peer_io_stop(struct peer_io *peer_io);

/** Run the callbacks of finished operations. @return how many. */
int peer_io_poll(struct peer_io *peer_io);
bool peer_io_is_idle(const struct peer_io *peer_io);

/**
 * Read from the `nth` of the other copies. With `finds_data`, only `data_out` is
 * fetched, and the copy must have the feature `holes`.
 *
 * @param ctx  a struct peer_io.
 */
void peer_io_read(void *ctx, unsigned nth, struct obj_io *io);

/**
 * Ask the home of an object's inode whether the file has a name.
 *
 * result: 1 it has, or its inode is damaged; 0 it has not; else the code of a
 * home that does not answer.
 */
void peer_io_ask_home(struct peer_io *peer_io, struct obj_io *io);

/** Pass an unmended error of the local device to copies_note_failure(). */
void peer_io_note_failure(void *ctx, int rc);

/**
 * Complete `io` once no up-to-date copy is still expected to join. After a
 * start they need a moment.
 */
void peer_io_await(void *ctx, struct obj_io *io);

/** True if the `nth` other copy has every finished change of this object. */
bool peer_io_is_current(void *ctx, unsigned nth, uint64_t ino);

#endif
