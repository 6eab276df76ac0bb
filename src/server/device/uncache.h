/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Drops files from the page cache. After a failed write the cache has bytes
 * that the device lacks, and Linux marks their pages clean.
 *
 * Threads  any.
 * Failure  none: files that cannot be opened are passed over.
 */
#ifndef CAPSTAN_SERVER_UNCACHE_H
#define CAPSTAN_SERVER_UNCACHE_H

/** Drop the cached pages of all files below a directory. */
void uncache(const char *directory);

#endif
