/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Serves FUSE READ requests, directly or through a shared read queue.
 *
 * Sequential reads have a session for each file (streams.h). Of the others, a
 * worker serves a lone read, or a large one, over its own
 * session. Small reads that come while another is under way go to the read
 * queue (read_queue.h), and so do reads of absent bytes, which may wait for long.
 *
 * Units    bytes.
 * Threads  any worker; create and destroy the main thread.
 * Failure  an errno for the program.
 */
#ifndef CAPSTAN_MOUNT_READ_H
#define CAPSTAN_MOUNT_READ_H

#include "mount/streams.h"

/**
 * Create the state for reads; the queue starts on first use.
 * @param options  borrowed.
 * @return NULL without memory.
 */
struct reads *reads_create(const struct capstan_options *options);

/** Stop the queue and free, after the thread pool has ended. NULL is allowed. */
void reads_destroy(struct reads **reads_p);

/** Read at most WORKER_IO_MAX, and answer the request, now or later. */
void fs_read(fuse_req_t req, const struct file_read *asked);

/** Free what the reads of a file have left. */
void reads_close(struct reads *reads, struct open_file *file);

#endif
