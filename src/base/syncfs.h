/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Syncs many small files by one syncfs(2), and tells when that is safe and
 * faster than an fsync(2) of each.
 *
 * Threads  any.
 * Failure  a failed sync does not tell which file has failed, and the next one
 *          succeeds. Sync each file by itself from then on.
 */
#ifndef CAPSTAN_BASE_SYNCFS_H
#define CAPSTAN_BASE_SYNCFS_H

/** True if syncfs(2) makes this file system durable and reports its errors:
 *  ext4, XFS or Btrfs, from Linux 5.8 on. */
bool syncfs_is_reliable(int fd);

/**
 * True if one syncfs(2) is likely to be faster than `files` fsyncs. It also
 * waits for everything that other programs have written.
 */
bool syncfs_pays(unsigned files);

/**
 * Sync a whole file system, and flush its device's cache.
 * @param dir_fd   a directory that was opened before the files were written.
 * @param file_fd  one of the files; the directory will do if all are new.
 * @return 0 or -errno.
 */
int syncfs_run(int dir_fd, int file_fd);

#endif
