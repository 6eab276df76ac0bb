/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps the holes of a file that is copied. As with cp(1), a file is sparse if
 * it takes less space than its size; then each block of zeros becomes a hole.
 *
 * Units    bytes. Chunks begin at a multiple of the file system's block.
 * Threads  as the side.
 * Failure  a negative code, for side_fail().
 */
#ifndef CAPSTAN_TRANSFER_FS_HOLES_H
#define CAPSTAN_TRANSFER_FS_HOLES_H

#include "transfer/fs/file.h"

/** True if the bytes contain a whole block of zeros. Only then is it worth the
 *  requests of holes_are_in(). */
bool holes_are_possible(const char *bytes, size_t length);

/** True if the bytes end in a block of zeros. */
bool holes_may_follow(const char *bytes, size_t length);

/** True if a file is sparse, or if the servers cannot tell. */
bool holes_are_in(const struct side *side, const char *path, uint64_t ino,
                  uint64_t size);

/** The offset at which to go on reading: behind a hole that the file system or
 *  the cluster tells of, but not beyond the file's last byte. */
uint64_t holes_skip(struct side_file *file, uint64_t offset, uint64_t size);

/** As file_start() for a write to a regular file, but leave out the zeros. */
int holes_start_write(struct side_file *file, struct fs_io *io);

/** Set the size of a file that may end in a hole. */
int holes_finish(struct side_file *file, uint64_t size);

#endif
