/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Files: open, list I/O, size, durability.
 *
 * List I/O is the primitive: a request carries any number of runs, each a
 * vector of equal blocks in the file and in memory; a plain read is a list of
 * one. Data moves between servers and the caller's memory with no copy between.
 *
 * Units    bytes.
 * Threads  as the session.
 * Failure  as the session. A read beyond the end of the file is short, not an
 *          error. After a failed write, any part of its range may have changed.
 */
#ifndef CAPSTAN_FILE_H
#define CAPSTAN_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

struct capstan_file;
struct capstan_request;

enum capstan_open_flags {
    CAPSTAN_OPEN_READ = 1,
    CAPSTAN_OPEN_WRITE = 2,
    CAPSTAN_OPEN_CREATE = 4,
    CAPSTAN_OPEN_EXCL = 8,     /* with CREATE: fail if it exists */
    CAPSTAN_OPEN_TRUNCATE = 16, /* with WRITE: to size 0 */
    CAPSTAN_OPEN_NOFOLLOW = 32, /* -ELOOP if the last name is a symbolic link */
    CAPSTAN_OPEN_NOSYNC = 64,   /* close brings nothing to the device */
    CAPSTAN_OPEN_AHEAD = 128,   /* with READ, without CREATE: size and first 8 KiB of
        a small file come along, and serve for 10 ms, in which other clients'
        changes wait. A sealed file below 8 KiB needs no further request. While
        the program reads on, later opens bring files of up to 256 KiB whole. It
        implies CAPSTAN_OPEN_PIECES */
    CAPSTAN_OPEN_UNSEAL = 256, /* with WRITE, by path: call capstan_unseal() of
        capstan/tier.h first; with TRUNCATE no bytes are copied */
    CAPSTAN_OPEN_ANNOUNCE = 512 /* with TRUNCATE, of a file that is there: until
        it is closed, `capstan sync --watch` keeps its old contents in the
        repository. Costs two requests */
};

/* How a new file is laid out; 0 means the cluster's default. */
struct capstan_layout {
    uint32_t stripe_size; /* bytes; a multiple of 4096 */
    uint16_t width;       /* targets; more than there are: all of them */
    uint32_t mode; /* permission bits, less the umask (CAPSTAN_MODE_EXACT: not);
                      0: 0666 */
};

/** `count` blocks of `length` bytes; block i is at offset + i * stride in the
 *  file and at (char *)memory + i * mem_stride in memory. */
struct capstan_run {
    uint64_t offset;
    uint64_t length;
    uint64_t stride;
    uint64_t count;
    void *memory;
    int64_t mem_stride;
};

/**
 * Open a regular file, or create it.
 *
 * @param path      without "capstan:", as capstan/namespace.h describes it.
 * @param flags     of enum capstan_open_flags, with READ, WRITE or both.
 * @param layout    for a new file; NULL: the defaults.
 * @param file_out  set on success only; ended with capstan_file_close().
 * @return 0, an error of the path (capstan/namespace.h), -EEXIST (EXCL),
 *         -EISDIR, -EACCES (the file's rights), -EPERM (WRITE, and it is
 *         sealed), -EINVAL (flags, layout, or no regular file), -ENOSPC,
 *         -EDQUOT (CREATE or TRUNCATE at a quota).
 */
int capstan_file_open(struct capstan_session *session, const char *path,
                      unsigned flags, const struct capstan_layout *layout,
                      struct capstan_file **file_out);

/**
 * Wait for a file's requests, and close it. A written file is synced, unless it
 * has CAPSTAN_OPEN_NOSYNC.
 *
 * @param file_p  becomes NULL, also on failure, and may be so.
 * @return as capstan_file_sync(), but 0 if the file was removed.
 */
int capstan_file_close(struct capstan_file **file_p);

/**
 * Read runs, and wait for them. Holes read as zeros.
 *
 * @param runs      in any order; empty ones are skipped.
 * @param nruns     their number.
 * @param done_out  gets the number of their bytes that lie below the file's
 *                  end.
 * @return 0, -EBADF (not open for reading), -EFBIG (a run ends beyond 2^63 -
 *         1), -EIO (lost bytes, or a failed fetch), -ESTALE (the file was
 *         removed), or the code of damaged data (capstan_errno()).
 */
int capstan_file_readv(struct capstan_file *file,
                       const struct capstan_run *runs, size_t nruns,
                       uint64_t *done_out);

/**
 * Write runs, and wait until the servers have them. They are durable only after
 * a sync.
 *
 * @param runs      in any order; empty ones are skipped.
 * @param nruns     their number.
 * @param done_out  gets the number of all their bytes: no write is short.
 * @return 0, -EBADF (not open for writing), -EFBIG (a run ends too far out),
 *         -EPERM (the file is sealed), -ENOSPC, -EDQUOT, -EROFS or -EIO (a
 *         server's disk), -ESTALE (the file was removed), or the code of
 *         damaged data.
 */
int capstan_file_writev(struct capstan_file *file,
                        const struct capstan_run *runs, size_t nruns,
                        uint64_t *done_out);

/**
 * Read consecutive bytes.
 *
 * @param offset    in the file.
 * @param memory    gets them.
 * @param length    their number.
 * @param done_out  gets how many were read: fewer only at the file's end.
 * @return as capstan_file_readv().
 */
int capstan_file_read(struct capstan_file *file, uint64_t offset, void *memory,
                      size_t length, size_t *done_out);

/**
 * Write consecutive bytes.
 *
 * @param offset    in the file; beyond its end, that leaves a hole.
 * @param memory    holds them.
 * @param length    their number.
 * @param done_out  gets `length`.
 * @return as capstan_file_writev().
 */
int capstan_file_write(struct capstan_file *file, uint64_t offset,
                       const void *memory, size_t length, size_t *done_out);

/**
 * Start capstan_file_readv(), without waiting.
 *
 * @param runs         copied; their memory is borrowed until the request has
 *                     ended.
 * @param nruns        their number.
 * @param request_out  set on success only; ended by capstan_request_wait() or
 *                     by capstan_request_test() when it says done.
 * @return 0, -EBADF, -EFBIG. Other errors come at the request's end.
 */
int capstan_file_readv_start(struct capstan_file *file,
                             const struct capstan_run *runs, size_t nruns,
                             struct capstan_request **request_out);

/** As capstan_file_readv_start(), but for capstan_file_writev(). */
int capstan_file_writev_start(struct capstan_file *file,
                              const struct capstan_run *runs, size_t nruns,
                              struct capstan_request **request_out);

/**
 * Advance the session, and test whether a request has ended.
 *
 * @param request_p  freed and set to NULL if it has.
 * @param done_out   gets whether it has, also on failure.
 * @param bytes_out  gets its bytes, once it has succeeded.
 * @return 0 (also: not yet), or as capstan_file_readv() and
 *         capstan_file_writev().
 */
int capstan_request_test(struct capstan_request **request_p, bool *done_out,
                         uint64_t *bytes_out);

/**
 * Wait for a request to end.
 *
 * @param request_p  freed and set to NULL, also if it has failed.
 * @param bytes_out  gets its bytes.
 * @return as capstan_file_readv() and capstan_file_writev().
 */
int capstan_request_wait(struct capstan_request **request_p,
                         uint64_t *bytes_out);

/**
 * Have the file fetched if it is absent (capstan/tier.h), without waiting for
 * that.
 *
 * @param runs       ignored.
 * @param nruns      ignored.
 * @param bytes_out  set to 0.
 * @return 0, -EBADF (not opened to read) or -ETIMEDOUT.
 */
int capstan_file_plan(struct capstan_file *file, const struct capstan_run *runs,
                      size_t nruns, uint64_t *bytes_out);

/**
 * Write at the end of the file, as O_APPEND does. Concurrent appends never
 * overwrite each other.
 *
 * @param memory   holds the bytes.
 * @param length   their number.
 * @param end_out  gets the offset behind them; may be NULL.
 * @return as capstan_file_writev(); -ESTALE also if the append has lost its
 *         lock halfway, so that its first bytes, or all, may be in the file.
 */
int capstan_file_append(struct capstan_file *file, const void *memory,
                        size_t length, uint64_t *end_out);

/** Return the file's inode number. */
uint64_t capstan_file_ino(const struct capstan_file *file);

/**
 * Ask the servers for the file's size.
 *
 * @param size_out  gets it.
 * @return 0, -EIO (the size is lost), -ESTALE (the file was removed).
 */
int capstan_file_size(struct capstan_file *file, uint64_t *size_out);

/**
 * Shorten or extend a file. New bytes read as zeros.
 *
 * @param size  the new size.
 * @return as capstan_file_writev().
 */
int capstan_file_truncate(struct capstan_file *file, uint64_t size);

enum capstan_allocate_flags {
    CAPSTAN_ALLOCATE_KEEP_SIZE = 1 /* the file's size stays as it is */
};

/**
 * Reserve storage on the servers' devices, and make the file long enough to
 * hold it. Bytes that were written stay.
 *
 * @param offset  where the range begins.
 * @param length  its bytes.
 * @param flags   of enum capstan_allocate_flags.
 * @return as capstan_file_writev(), -EINVAL (flags), or -ENOTSUP (a server's
 *         file system cannot reserve). After -ENOSPC the size is as it was, but
 *         some storage may be reserved.
 */
int capstan_file_allocate(struct capstan_file *file, uint64_t offset,
                          uint64_t length, unsigned flags);

/**
 * Make all earlier writes to the file durable, also those of other clients. If
 * a server has lost those of other clients already, that is not reported.
 *
 * @return 0, -ESTALE (the file was removed), or -EIO: a device has failed, or a
 *         server's machine has restarted since an unsynced write through this
 *         handle. Later syncs then fail too, until the file is truncated to 0.
 */
int capstan_file_sync(struct capstan_file *file);

/*
 * A shared file pointer: a counter that all who know its handle share, kept by
 * the file's first target. It is no part of the file: it belongs to one
 * opening of it by several programs, which agree on a random handle.
 */
struct capstan_pointer {
    uint64_t handle;
    uint64_t generation; /* a higher one than before begins anew at start */
    int64_t start;
    uint64_t age_ns; /* how long ago the handle was made: a counter not used
                        for a week may be dropped, and is then not begun anew */
};

/**
 * Add to a shared pointer, exactly once whatever is retried.
 *
 * @param pointer     names the counter.
 * @param add         may be negative.
 * @param before_out  the value before.
 * @return 0, -EINVAL (it would fall below 0), -EFBIG (or pass 2^63), -ESTALE (a
 *         higher generation has begun; or it was dropped), -ENOSPC (the target
 *         holds too many), -ETIMEDOUT.
 */
int capstan_file_pointer_add(struct capstan_file *file,
                             const struct capstan_pointer *pointer,
                             int64_t add, int64_t *before_out);

/** As capstan_file_pointer_add(), but set the counter to `value`. */
int capstan_file_pointer_set(struct capstan_file *file,
                             const struct capstan_pointer *pointer,
                             int64_t value, int64_t *before_out);

/**
 * Free a shared pointer that nobody needs any more.
 *
 * @param pointer  names the counter.
 * @return 0, or an error of the session.
 */
int capstan_file_pointer_drop(struct capstan_file *file,
                              const struct capstan_pointer *pointer);

/*
 * A lock on a range of a file, for programs that agree to take it: it does not
 * keep anybody from reading or writing. The file's first target holds it under
 * a lease, which the session renews in every call that moves it on. So the lock
 * of a program that ended, or that stopped for long, ends.
 *
 *     capstan_file_lock_start(file, 0, 4096, false, &lock);
 *     while (rc == 0 && !is_held) {
 *         rc = capstan_lock_test(lock, &is_held);
 *         ...                  capstan_session_wait()
 *     }
 *     ...                      read and write
 *     rc = capstan_lock_end(&lock);
 */
struct capstan_lock;

/**
 * Ask for a lock, without waiting. One program's locks exclude each other like
 * those of two.
 *
 * @param offset     where the range begins.
 * @param length     its bytes, at least 1.
 * @param is_shared  true if other shared locks may overlap it.
 * @param lock_out   set on success only; ended with capstan_lock_end(), before
 *                   the file's close.
 * @return 0, -EINVAL (the range is empty, or ends beyond 2^63 - 1).
 */
int capstan_file_lock_start(struct capstan_file *file, uint64_t offset,
                            uint64_t length, bool is_shared,
                            struct capstan_lock **lock_out);

/**
 * Advance the session, and test whether a lock is held. Waiting for another
 * holder has no timeout.
 *
 * @param is_held_out  gets the answer.
 * @return 0 (also: not yet), -ESTALE (it was held and is lost), -ETIMEDOUT.
 */
int capstan_lock_test(struct capstan_lock *lock, bool *is_held_out);

/**
 * Give a lock up, held or not, and wait for the server's answer.
 *
 * @param lock_p  becomes NULL, also on failure.
 * @return 0 (it was held all the time), or -ESTALE (it was not, as after a
 *         server's restart, so others may have used the range).
 */
int capstan_lock_end(struct capstan_lock **lock_p);

/* Where a file's stripes lie, for placement of aggregators and file realms. */
struct capstan_file_layout {
    uint32_t stripe_size;
    uint16_t width;        /* columns; stripe s is on targets[s % width] */
    bool is_striped;       /* false: all bytes so far are on targets[0] */
    const uint16_t *targets;
};

/**
 * Report the layout as last seen. Asks no server.
 *
 * @param layout_out  gets it; its list of targets lasts until the close.
 */
void capstan_file_layout(const struct capstan_file *file,
                         struct capstan_file_layout *layout_out);

/* What the reads and writes of an open file have cost, read-ahead included. */
struct capstan_file_traffic {
    uint64_t requests; /* one that gathers several files counts for the first */
    uint64_t bytes;    /* from or to servers */
};

/**
 * Report the traffic since the open. Asks no server.
 *
 * @param traffic_out  gets it.
 */
void capstan_file_traffic(const struct capstan_file *file,
                          struct capstan_file_traffic *traffic_out);

#ifdef __cplusplus
}
#endif

/* A flag of an open without WRITE: the file may be read in many small pieces, as by
 * HDF5. Its header is fetched at once, and a file of up to 32 MiB is cached whole when
 * its reads have cost as much. Reads still see every write. */
#define CAPSTAN_OPEN_PIECES 1024

#endif
