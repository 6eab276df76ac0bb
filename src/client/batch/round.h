/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Runs a batch call (capstan/batch.h) on many files in pipelined rounds. In a
 * round each file that has not failed makes at most one RPC or transfer.
 *
 * Units    nanoseconds.
 * Threads  the session's owner.
 * Failure  in each file's `rc`; later rounds pass over it.
 */
#ifndef CAPSTAN_CLIENT_ROUND_H
#define CAPSTAN_CLIENT_ROUND_H

#pragma GCC visibility push(default)
#include <capstan/batch.h>
#pragma GCC visibility pop

#include "client/files/acl.h"
#include "client/paths/lookup.h"

/* The state of one file during the rounds of one public call. */
struct batch_slot {
    struct capstan_batch_file *file;
    struct cli_call call; /* of a transfer, only the target is set */
    struct cli_new made;  /* what its CREATE carries */
    struct capstan_file *opened;
    struct capstan_request *request;
    uint64_t moved;     /* by that */
    struct inode inode; /* as last seen */
    uint64_t epoch;     /* of the first change that is not durable yet */
    bool is_due; /* the next round is needed, where not all files need it */
    bool is_started;
};

struct batch {
    struct capstan_session *session;
    struct batch_slot *slots;
    size_t count;
    uint8_t silent[(UINT16_MAX + 1) / 8]; /* a bit for each target */
    char timeout[CAPSTAN_ERROR_TEXT_MAX]; /* the text of the first; or "" */
};

#define BATCH_SKIP 1 /* the file needs nothing in this round */

/** Fill slot->call, or open slot->opened for a transfer of all the file's bytes.
 *  May make calls itself. @return 0, BATCH_SKIP, or the file's failure. */
typedef int batch_begin_fn(struct batch *batch, struct batch_slot *slot);

/**
 * Handle a file's result in a round. May make calls itself.
 * @param rc  of the call or transfer.
 * @return the file's code.
 */
typedef int batch_end_fn(struct batch *batch, struct batch_slot *slot, int rc);

/** Set up a batch. On failure all files get the code, and rounds do nothing. */
void batch_init(struct batch *batch, struct capstan_session *session,
                struct capstan_batch_file *files, size_t count);

/** Free a batch. @return the public call's result: 0 or -ETIMEDOUT. */
int batch_fini(struct batch *batch);

/**
 * Run one round: `begin` prepares each file's call or transfer, and `end`
 * handles its result.
 * @param end  NULL: the result becomes the file's code.
 */
void batch_round(struct batch *batch, batch_begin_fn *begin, batch_end_fn *end);

/**
 * Build a name in the file's directory, and check the right to search there.
 * @return 0 or a code.
 */
int batch_name(struct batch *batch, const struct batch_slot *slot,
               const char *text, struct cli_name *name_out);

/** Address the slot's call to an inode's home. @return 0 or -ESTALE. */
int batch_ask_home(struct batch *batch, struct batch_slot *slot, uint64_t ino,
                   uint16_t opcode);

/** Make the names durable that the last round has changed: one sync for each
 *  target. Each slot's `inode` has a number that the caller may name. */
void batch_sync_names(struct batch *batch);

#endif
