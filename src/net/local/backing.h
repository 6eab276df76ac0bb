/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds out whether a fault in this process's memory can wait for a file system.
 *
 * A server must not copy into or out of such memory. It would serve nobody
 * meanwhile, and the page may be one that it has to deliver itself.
 *
 * Units    bytes; addresses as integers.
 * Threads  one for each struct.
 * Failure  memory that /proc does not tell of counts as a file's.
 */
#ifndef CAPSTAN_NET_LOCAL_BACKING_H
#define CAPSTAN_NET_LOCAL_BACKING_H

#include <stdint.h>
#include <sys/types.h>

#define BACKING_DEVICES 3

/* Zero it to have a closed one. */
struct backing {
    bool is_open;
    bool can_query; /* `fd` is /proc/self/maps; else it is the pagemap */
    int fd;
    dev_t in_memory[BACKING_DEVICES]; /* file systems that never wait */
};

void backing_open(struct backing *backing);
void backing_close(struct backing *backing);

/** True if a file backs any of these bytes. Shared memory is no file. */
bool backing_has_file(const struct backing *backing, uint64_t begin,
                      uint64_t end);

#endif
