/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Inodes of the cluster in the words of stat(2).
 *
 * Threads  any.
 * Failure  only attr_statvfs() can fail.
 */
#ifndef CAPSTAN_POSIX_ATTR_H
#define CAPSTAN_POSIX_ATTR_H

#include <stdint.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <capstan/inode.h>
#include <capstan/namespace.h>

/** S_IFREG, S_IFDIR, ... */
mode_t attr_type(enum capstan_type type);

/** The other way round; CAPSTAN_FILE for no bits at all, as mknod(2) has it. */
enum capstan_type attr_type_of(mode_t mode);

/** CAPSTAN_OPEN_READ and CAPSTAN_OPEN_WRITE, from the flags of open(2). */
unsigned attr_access(int flags);

void attr_set(struct stat *attr_out, const struct capstan_stat *stat);

/** Ask for the space that is left at an inode: the cluster's, or that of the
 *  tightest project that contains a directory. @return as capstan_statfs(). */
int attr_statvfs(struct capstan_session *session, uint64_t ino,
                 struct statvfs *out);

#endif
