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
#include <sys/ioctl.h>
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

/*
 * Values of st_blksize. Python and others make their buffers that large, and fill
 * them after each seek. So it is as small as the cost of one call allows.
 */
enum attr_io_size {
    ATTR_IO_PAGES = 4 << 10,   /* reads come from the page cache */
    ATTR_IO_LIBRARY = 8 << 10, /* they come from the process's own read-ahead */
    ATTR_IO_DAEMON = 64 << 10, /* each read is a request to the mount */
    ATTR_IO_WRITES = 1 << 20,  /* each write is a request to a server */
};

#define ATTR_SMALL_BYTES (256u << 10) /* such files are mostly read whole */

/*
 * By this ioctl the preload library asks a mount to let it read an open file from the
 * servers. No program on that mount can then open the file for writing for
 * ATTR_BYPASS_NS, so it has neither dirty pages nor buffered writes. The argument has
 * the bytes that will be read, and gets the digest of the mount's cluster.
 */
#define ATTR_BYPASS _IOWR(0xCA, 0x70, uint64_t)
#define ATTR_BYPASS_NS 10000000u

/** @param io_size  for a file that has bytes; an empty one is to be written. */
void attr_set(struct stat *attr_out, const struct capstan_stat *stat,
              enum attr_io_size io_size);

/** Ask for the space that is left at an inode: the cluster's, or that of the
 *  tightest project that contains a directory. @return as capstan_statfs(). */
int attr_statvfs(struct capstan_session *session, uint64_t ino,
                 struct statvfs *out);

#endif
