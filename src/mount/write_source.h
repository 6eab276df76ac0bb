/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Takes the bytes of a write(2) from the memory of the program that makes it.
 *
 * A cached write fills its pages, and raises the file's size only after the answer. Since
 * Linux 6.17 a write-back in between zeroes the last page behind the old size. The request
 * consists of that page, so it has zeros too if the daemon reads it later
 * (iomap_writeback_handle_eof(); commit ef7e7cbb323f). Only the program's buffer tells
 * those zeros from its own.
 *
 * Units    bytes.
 * Threads  any. A call takes 10 s at most.
 * Failure  the request stays as it is.
 */
#ifndef CAPSTAN_MOUNT_WRITE_SOURCE_H
#define CAPSTAN_MOUNT_WRITE_SOURCE_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* A part of a request. */
struct write_part {
    pid_t thread;
    uint64_t ino, offset;
    size_t size;
    bool appends; /* the call begins with this part */
    char *data;
};

/** Put the program's bytes in place of zeros.
 *  @return false: the mount may not trace the program, or its call has no buffer. */
bool write_source_restore(const struct write_part *part);

/** Return the bytes of the whole call; 0 if that is unknown, for the same causes or with
 *  more than 8 buffers. */
uint64_t write_source_length(const struct write_part *part);

#endif
