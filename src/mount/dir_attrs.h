/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Caches the attributes of directories for --cache seconds.
 *
 * The mount keeps them, not the kernel, so that it can drop them all at once:
 * an entry is valid only while the mount's count of changes stands still. A
 * program that has taken a lock, or made a name, then sees which directories
 * have been removed.
 *
 * Units    seconds, nanoseconds.
 * Threads  any.
 * Failure  none: the caller asks the servers for what is not cached.
 */
#ifndef CAPSTAN_MOUNT_DIR_ATTRS_H
#define CAPSTAN_MOUNT_DIR_ATTRS_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include <capstan/namespace.h>

#define DIR_ATTRS_SLOTS 1024u

struct dir_attrs {
    pthread_mutex_t lock;
    uint64_t keep_ns;
    struct dir_attrs_slot {
        uint64_t until_ns;
        uint64_t changes;
        struct capstan_stat stat;
    } slots[DIR_ATTRS_SLOTS];
};

void dir_attrs_init(struct dir_attrs *attrs, double keep_sec);

/** Cache a directory's attributes; other types are ignored.
 *  @param changes  the mount's count, from before the servers were asked. */
void dir_attrs_put(struct dir_attrs *attrs, uint64_t changes,
                   const struct capstan_stat *stat);

/**
 * Look up a directory's cached attributes.
 * @param changes  the mount's count now.
 * @return false: not cached.
 */
bool dir_attrs_get(struct dir_attrs *attrs, uint64_t changes, uint64_t ino,
                   struct capstan_stat *stat_out);

#endif
