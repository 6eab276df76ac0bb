/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lends a session to each open file that is read sequentially.
 *
 * The library reads ahead for the reads that one session sees, but any worker
 * may get a file's next read. With a session of its own, a stream is found and
 * fetched once, whatever else the mount serves. The kernel's read-ahead stays
 * small, since it is one number for all files and all page faults.
 *
 * Units    bytes.
 * Threads  any worker; create and destroy the main thread.
 * Failure  a file that gets no session is read as any other.
 */
#ifndef CAPSTAN_MOUNT_STREAMS_H
#define CAPSTAN_MOUNT_STREAMS_H

#include "mount/fs.h"

struct open_file;

/* Part of an open file; by the table's lock. */
struct stream_open {
    struct stream *stream; /* NULL: it has no session */
    uint64_t end;          /* of the last read */
    unsigned nsequential;  /* reads in a row that began at that end */
};

/* A read of the kernel's. */
struct file_read {
    struct open_file *file;
    uint64_t offset;
    size_t size;
    bool is_for_pages;
};

/** @param options  borrowed. @return NULL without memory. */
struct streams *streams_create(const struct capstan_options *options);

/** Close the sessions, after the thread pool has ended. NULL is allowed. */
void streams_destroy(struct streams **streams_p);

/**
 * Note a read, and serve it into the worker's buffer if it continues a stream.
 * @return -EAGAIN if it does not; -ENODATA if the bytes are absent; else as
 *         capstan_file_read().
 */
int streams_read(struct streams *streams, const struct file_read *read,
                 size_t *done_out);

/** Take the session back from a file that the kernel has released. */
void streams_close(struct streams *streams, struct open_file *file);

#endif
