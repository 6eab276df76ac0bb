/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lists a directory with the sizes of its files, in few round trips. The loader
 * compares a dataset with its index that way.
 *
 * Units    bytes, nanoseconds.
 * Threads  as the session.
 * Failure  as the session.
 */
#ifndef CAPSTAN_SCAN_H
#define CAPSTAN_SCAN_H

#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Called for a file or directory. It must not use the session.
 *
 *     name       "." is the listed directory itself
 *     directory  0 for a file; else a number that no other directory has
 *     size       -1 where it costs further requests
 *     mtime_ns   INT64_MIN for an absent file
 *
 * It returns 0, or a negative code, which ends the listing. For a size of -1 it
 * may return 1 plus the size that it expects, and is then called again with the
 * size. Only the columns at the expected end are asked at first, so a file passes
 * for that size if it goes on behind a hole that begins exactly there.
 */
typedef int64_t capstan_dir_scan_fn(void *ctx, const char *name,
                                    uint64_t directory, int64_t size,
                                    int64_t mtime_ns);

/**
 * Call a function for each file and directory in a directory, in no order.
 * Symbolic links are followed, and skipped if they lead nowhere. The size of
 * a striped file costs about one request, and many of those travel together.
 *
 * @param path  of the directory.
 * @param each  the function.
 * @param ctx   its first argument.
 * @return as capstan_dir_open() and capstan_stat(), or the code of `each`.
 */
int capstan_dir_scan(struct capstan_session *session, const char *path,
                     capstan_dir_scan_fn *each, void *ctx);

#ifdef __cplusplus
}
#endif

#endif
