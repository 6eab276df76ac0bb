/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Declines the kernel's read-ahead for an opening that reads past the page
 * cache.
 *
 * After POSIX_FADV_WILLNEED, as Arrow gives it for each column, Linux fills
 * pages that such an opening never looks at, and the bytes travel twice. Its
 * requests look like those of page faults. But read-ahead may fail: a fault then
 * asks again for its own folio, and a request that could be one is never
 * declined.
 *
 * Units    bytes.
 * Threads  any worker.
 * Failure  a wrong guess costs requests, and no program sees an error.
 */
#ifndef CAPSTAN_MOUNT_ADVICE_H
#define CAPSTAN_MOUNT_ADVICE_H

#include "mount/streams.h"

/* Part of an open file. */
struct advice_open {
    atomic_bool has_read; /* more than a header, past the page cache */
    atomic_bool is_mapped;
    atomic_uint nfolios; /* requests in a row that may be those of faults */
    atomic_uint_fast64_t declined_bytes;
};

/** Note a read. @return true if the caller is to answer it with an error. */
bool advice_declines(struct fuse_fs *fs, const struct file_read *read);

#endif
