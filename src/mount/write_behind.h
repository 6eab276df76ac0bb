/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Buffers a mount's writes and sends them later, with --close-to-open.
 *
 * A write is copied to its file's buffer and answered. The thread that fills a
 * buffer, or writes elsewhere in the file, then sends it over its own session
 * while other threads take the next writes. A further thread sends buffers that
 * have waited for 100 ms. Writes to the same bytes reach the servers in order.
 *
 * Every operation that reads a file's bytes or size, or changes them in another
 * way, drains the file first. So programs of this mount see all its writes.
 *
 * Units    bytes, nanoseconds.
 * Threads  any worker; create, start and stop the main thread. `behind` may be
 *          NULL in all calls: nothing is buffered then.
 * Failure  a write that fails after its answer is logged. Its error stays with
 *          all openings for writing that the file has at that time: each later
 *          write, fsync and close of theirs returns it.
 *          A write that meets a quota is written all the same. Its opening gets
 *          -EDQUOT once, and may then overwrite, as a rollback does.
 */
#ifndef CAPSTAN_MOUNT_BEHIND_H
#define CAPSTAN_MOUNT_BEHIND_H

#include "mount/fs.h"

struct open_file;
struct page_bytes;

/** @return NULL without memory. */
struct behind *behind_create(struct fuse_fs *fs);

/** Send the buffers that the last daemon has left, once their files are open again, and
 *  start the timer. @return 0, -EAGAIN, or the error of a session that cannot be opened. */
int behind_start(struct behind *behind);

/** Send the remaining buffers, and end the timer, after the thread pool has ended. */
void behind_stop(struct behind *behind);

/** Answer a write. @param is_early  its buffers have yet to be sent, so behind_drain()
 *  would wait for the caller. @return false: call again after that. */
typedef bool behind_answer_fn(void *ctx, bool is_early);

/** Buffer a write of at most WORKER_IO_MAX, and have `answer` answer the request.
 *  @return false: there is no buffer; the caller drains, writes and answers. */
bool behind_write(fuse_req_t req, struct open_file *file,
                  const struct page_bytes *bytes, behind_answer_fn *answer,
                  void *ctx);

/**
 * Send the inode's buffered writes, and wait until all answered writes have
 * ended. This changes the identity of the thread's session: call it before
 * fs_enter().
 */
void behind_drain(struct behind *behind, uint64_t ino);

/** As behind_drain(), for all files. */
void behind_drain_all(struct behind *behind);

/** True if no write is buffered or being sent. */
bool behind_is_empty(struct behind *behind);

/** Return the error of a write that failed since this opening began, or 0. */
int behind_error(struct open_file *file);

/** A quota has refused this user: buffer none of the user's writes for a minute. */
void behind_note_quota(struct behind *behind, uint32_t uid);

/**
 * Take a mark for behind_is_newer(). Callers that learn the inode from the
 * servers take it before they ask.
 */
uint64_t behind_mark(struct behind *behind);

/** True if attributes requested after the mark may lack an answered write. */
bool behind_is_newer(struct behind *behind, uint64_t ino, uint64_t mark);

#endif
