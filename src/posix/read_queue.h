/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Gives the reads of a mount or of the preload library to a background
 * (capstan/background.h) with its own session, for files of any session.
 * Reads that arrive together reach each server as one message. A read of an
 * absent file waits for its bytes, and delays no other.
 *
 * Units    bytes.
 * Threads  any, but the callbacks run in the queue's thread and must not block.
 * Failure  a read ends with the library's code, and the cause is logged.
 */
#ifndef CAPSTAN_POSIX_READ_QUEUE_H
#define CAPSTAN_POSIX_READ_QUEUE_H

#include <stddef.h>
#include <stdint.h>

#include <capstan/background.h>
#include <capstan/inode.h>
#include <capstan/load.h>

struct read_queue;
struct queued_file;

/*
 * A read. The caller owns it, and keeps it from read_queue_submit() until
 * `done` is called.
 */
struct queued_read {
    struct queued_file *file;
    uint64_t offset;
    size_t size;
    void *buffer;
    /** Runs once. @param result  the bytes that were read, or a code. */
    void (*done)(struct queued_read *read, long result);
    /** Runs about every 20 ms while the read waits; may be NULL. */
    void (*waiting)(struct queued_read *read);
    /* The queue's. */
    struct queued_read *prev, *next;
    struct capstan_run run;
    struct capstan_transfer transfer;
};

/**
 * Open the session and start the thread, which takes no signals.
 *
 * @param queue_out  set on success only; ended with read_queue_stop().
 * @param batch_done  runs in that thread after the `done` of reads that ended
 *                    together, and at other times; or NULL.
 * @return 0, -errno, or as capstan_session_open().
 */
int read_queue_start(const struct capstan_options *options,
                     void (*batch_done)(void), struct read_queue **queue_out);

/** End the thread, and its reads with -EIO. A NULL *queue_p is allowed. */
void read_queue_stop(struct read_queue **queue_p);

/** Make an open file of any session readable through the queue.
 *  @param opened  taken, also on failure.
 *  @param caller  for whom servers count its reads; NULL: this process.
 *  @return NULL if that fails; else ended with read_queue_close(). */
struct queued_file *read_queue_open(struct read_queue *queue,
                                    struct capstan_opened *opened,
                                    const struct capstan_caller *caller);

/** Close the file once its reads have ended. NULL is allowed. */
void read_queue_close(struct queued_file *file);

void read_queue_submit(struct queued_read *read);

#endif
