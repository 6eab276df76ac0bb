/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Joins small reads that start together into one GATHER for each target. That
 * saves a request, a reply and a look at the object's size for each of them.
 *
 * A batch has one target, so a silent server holds up only its own reads.
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  a read that its batch cannot serve is handed back.
 */
#ifndef CAPSTAN_CLIENT_BACKGROUND_READ_BATCH_H
#define CAPSTAN_CLIENT_BACKGROUND_READ_BATCH_H

#include "client/cli.h"

struct read_batch;

/* Zero it before the first call. */
struct read_batches {
    struct read_batch *open; /* these take reads, the newest first */
    struct read_batch *sent;
};

/**
 * A read leaves its batch.
 * @param rc  0: all its bytes have come; -EAGAIN: read it by a request; or
 *            -ETIMEDOUT, with a text.
 */
typedef void read_batch_fn(struct capstan_transfer *transfer, int rc,
                           const char *text);

/** Add a transfer to its target's batch. @return false: it needs a request. */
bool read_batches_add(struct read_batches *batches,
                      struct capstan_transfer *transfer);

/** Send the open batches. Those of fewer than `least` reads are handed back. */
void read_batches_send(struct read_batches *batches, unsigned least,
                       read_batch_fn *leave);

/** End the batches that are done. @return how many. */
int read_batches_end(struct read_batches *batches, read_batch_fn *leave);

/** Cancel all batches, and hand their reads back. */
void read_batches_abandon(struct read_batches *batches, read_batch_fn *leave);

/** True if a transfer reads one small piece, which one column should have. */
bool read_is_small(const struct capstan_transfer *transfer);

/** Count the reads that were sent in the last milliseconds, and have not ended. */
unsigned read_batches_count_recent(const struct read_batches *batches);

#endif
