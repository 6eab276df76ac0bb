/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What both forms of the metadata executor share: the open store, a queue, and
 * one batch in one transaction.
 *
 * Threads  a batch runs on the names thread; a queue has no lock of its own.
 * Failure  said in exec.h.
 */
#ifndef CAPSTAN_SERVER_NAMES_BATCH_H
#define CAPSTAN_SERVER_NAMES_BATCH_H

#include "server/names/exec.h"

#include <stdatomic.h>

struct names_queue {
    struct names_op *head;
    struct names_op **end;
};

struct names_batch {
    struct kv *kv;
    const struct names_log *log; /* or NULL */
    struct names *names;         /* NULL: raw */
    const struct names_guard *guard;
    struct names_op *running;
    bool has_syncer; /* which syncs for the operations that write nothing */
    _Atomic uint64_t commits;
    _Atomic uint64_t durable; /* 1 + the commits that a sync has covered; 0: none ran */
};

void names_queue_init(struct names_queue *queue);
void names_queue_push(struct names_queue *queue, struct names_op *op);
/** Move up to `most` operations of from to the end of to. */
void names_queue_move(struct names_queue *from, struct names_queue *to,
                      unsigned most);
/** Call done() of each and empty the queue. @return how many. */
int names_queue_finish(struct names_queue *queue);

/** Open the store, and say in exec how it is. */
int names_batch_open(struct names_batch *batch,
                     const struct names_exec_config *config,
                     struct names_exec *exec);
void names_batch_close(struct names_batch *batch);

/** Run every operation of a queue in one transaction and set their codes. */
void names_batch_run(struct names_batch *batch, struct names_queue *queue);

/**
 * The same from memory alone, without a wait for the device.
 *
 * @return false: that was not enough. Nothing has happened, and the queue is
 *         to be run again by names_batch_run().
 */
bool names_batch_hurry(struct names_batch *batch, struct names_queue *queue);

/** Return the commits since the last sync. A former process counts as one. */
static inline uint64_t names_batch_unsynced(const struct names_batch *batch)
{
    uint64_t durable = batch->durable;

    return batch->commits + 1 - durable;
}

/** Note a sync that began after so many commits; any thread. */
void names_batch_synced(struct names_batch *batch, uint64_t commits);

/** Is there one that may change something? */
bool names_queue_has_writes(const struct names_queue *queue);

#endif
