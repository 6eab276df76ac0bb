/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Requests that wait for the kernel, and the threads that wait in their place.
 *
 * The kernel drops a page only after its read or write-back, which needs a worker. So
 * no worker waits for that. It *parks* its request, and a further thread asks the kernel
 * and then answers.
 *
 * Units    bytes, nanoseconds.
 * Threads  any, but start and stop the main thread.
 * Failure  without memory or a thread, the caller does the work itself.
 */
#ifndef CAPSTAN_MOUNT_PARKED_H
#define CAPSTAN_MOUNT_PARKED_H

#include "mount/pages.h"

struct pages_node;

/* The rest of a request. It runs once, in any thread, and asks no server. */
struct sequel {
    /* rc is 0; -EINTR if the program was killed; or the job's error. */
    void (*run)(void *ctx, int rc);
    void *ctx;
    fuse_req_t req; /* the worker's own, to be deferred, and ended early if its
                       program is killed; or NULL */
    size_t size; /* of `ctx`, if that is borrowed and must be copied; else 0 */
};

/** Start the threads that look at killed programs and at open files. @return 0 or -EAGAIN. */
int parked_start(struct fuse_fs *fs);

/** Wait for all parked requests, and end those threads and their sessions. */
void parked_stop(struct fuse_fs *fs);

/** Go on after a file's round or lowering; at once if `job` is over, or 0. */
void parked_await(struct fuse_fs *fs, uint64_t ino, uint64_t job,
                  struct sequel sequel);

/** Drop the attributes and pages of a range. */
void parked_drop(struct fuse_fs *fs, uint64_t ino, struct byte_range range,
                 struct sequel sequel);

/** Drop the page that has this offset, and wait a second for that at most. */
void parked_drop_page(struct fuse_fs *fs, uint64_t ino, uint64_t offset);

/** Raise the kernel's size, and wait until it has that, but not for the last page. */
void parked_raise(struct fuse_fs *fs, uint64_t ino, uint64_t size);

/** Drop a cached write's pages, before its answer. The kernel first gets the size up to
 *  the range's end, so that no later write-back zeroes those bytes. If the write seems to
 *  hold the last page itself, the call returns early. @param ticket  of its twin_io. */
void parked_drop_written(struct fuse_fs *fs, uint64_t ino,
                         struct byte_range range, uint64_t ticket);

/** Have dirty pages written; they are dropped only if flush_file() cannot reach them. */
void parked_flush(struct fuse_fs *fs, uint64_t ino, struct sequel sequel);

/*
 * For callers that hold the lock of the pages' table.
 */

/* Work for a thread. `run` has the lock, and gives it up while it waits. */
struct task {
    void (*run)(const struct task *task);
    struct fuse_fs *fs;
    struct pages_node *node; /* stays meanwhile; may be NULL */
    int fd;
    uint64_t ino, job, ticket;
    struct byte_range range;
};

/** Run a copy of a task in a new thread. @return false: there is none. */
bool parked_spawn(const struct task *task);

/** The same, or else run it here. */
void parked_run(const struct task *task);

/** Run the sequels that wait for a job, without the lock. */
void parked_resume(struct fuse_fs *fs, uint64_t job, int rc);

#endif
