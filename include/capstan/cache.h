/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Cache validation, for programs that cache file contents as a mount does in
 * the page cache.
 *
 *     capstan_file_version(file, &before, &stat);
 *     ...                                   read, and keep what was read
 *     capstan_file_version(file, &now, &stat);
 *     if (now == before)
 *         ...                               it is still what the file holds
 *
 * Threads  as the session.
 * Failure  as capstan/inode.h.
 */
#ifndef CAPSTAN_CACHE_H
#define CAPSTAN_CACHE_H

#include <capstan/inode.h>

#ifdef __cplusplus
extern "C" {
#endif

/* A version that could not be learned. It matches none, even itself. */
#define CAPSTAN_VERSION_UNKNOWN 0u
/* The version of every sealed file. */
#define CAPSTAN_VERSION_SEALED 1u

/**
 * Get the version of a file's bytes, and its attributes, in one round trip for
 * a small file. The version changes with every write and truncation that has
 * returned, whatever the clocks or the file's times say. It may also change
 * without one, as when a server restarts.
 *
 * @return 0, -ESTALE (the file was removed), -ETIMEDOUT, -ENOMEM.
 */
int capstan_file_version(struct capstan_file *file, uint64_t *version_out,
                         struct capstan_stat *stat_out);

/**
 * True if the file had no extended attributes but ACLs when it was opened;
 * false means unknown. Asks no server.
 */
bool capstan_file_lacks_xattrs(const struct capstan_file *file);

/** The same for the file that capstan_dir_read() returned last, which then has no
 *  ACL either. */
bool capstan_dir_lacks_xattrs(const struct capstan_dir *dir);

/**
 * Tell the home of a sealed file that it is being read from a cache, so that
 * movers count it as in use. The session's user must
 * have opened it for reading.
 * @return 0, -ESTALE, -EACCES, -ETIMEDOUT.
 */
int capstan_inode_used(struct capstan_session *session, uint64_t ino);

#ifdef __cplusplus
}
#endif

#endif
