/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Held files: second names, in a hidden directory of a repository, for origins that an
 * export replaces or removes. The cluster's file may still need those bytes, since it
 * is open, or has a name elsewhere. Each held file is named by that inode's number.
 *
 * Units    bytes.
 * Threads  that of the repository's handle.
 * Failure  a negative code, with the text in the repository's `error`.
 */
#ifndef CAPSTAN_TRANSFER_COPY_HELD_H
#define CAPSTAN_TRANSFER_COPY_HELD_H

#include <inttypes.h>

#include "transfer/copy/origins.h"
#include "transfer/fs/fs.h"

#define HELD_PREFIX "held-"
#define HELD_KEY FS_COMMITS "/" HELD_PREFIX "%016" PRIx64 /* of one writer */

/** Give a file's bytes a second key, durably, and without the cluster: by a hard link,
 *  or in S3 by a copy. @param made_out  its text lasts until the next stat(). */
int held_duplicate(struct fs *repo, const struct fs_entry *from, const char *to,
                   struct fs_entry *made_out);

/** Hold a victim for a file with a soft seal, and move that file's origin there.
 *  @return 0 if the file no longer depends on the victim. */
int held_move_origin(const struct origin_guard *guard,
                     const struct origin_victim *victim, uint64_t ino);

/** Remove the held files that the cluster no longer needs.
 *  @param is_over  no program has a file open any more. @return how many stay. */
size_t held_sweep(const struct origin_guard *guard, bool is_over);

/** Remove the held files of killed jobs: those that no sweep has seen for a week, or
 *  in S3, that are as old. */
void held_expire(struct fs *repo);

#endif
