/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * In-memory table of the replaced or removed files in their grace period.
 *
 * Servers do not know which clients have a file open, and rename is the usual
 * way to save one. So the old inode and its data stay for REPLACED_GRACE_NS, in
 * which a reader on another client gets from its lookup to its close. While
 * mounts are active, every removed file stays that long, so that they can
 * report it as open.
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  without memory a file gets no grace period.
 */
#ifndef CAPSTAN_SERVER_REPLACED_H
#define CAPSTAN_SERVER_REPLACED_H

#include "base/clock.h"

#include <stdint.h>

#define REPLACED_GRACE_NS (10 * NS_PER_SEC)

/* A hash table in order of insertion. Zeroed, it is empty. */
struct replaced {
    struct replaced_file *files;
};

void replaced_fini(struct replaced *replaced);

/** Add a file unless it is listed. @param until_ns  no earlier than others'. */
void replaced_add(struct replaced *replaced, uint64_t ino, uint64_t until_ns);

/** Remove a file from the table. @return false if it was not there. */
bool replaced_remove(struct replaced *replaced, uint64_t ino);

bool replaced_has(const struct replaced *replaced, uint64_t ino);
unsigned replaced_count(const struct replaced *replaced);

/** Remove the oldest file if its grace period is over by `now`.
 *  @return its inode number, or 0. */
uint64_t replaced_expire(struct replaced *replaced, uint64_t now);

#endif
