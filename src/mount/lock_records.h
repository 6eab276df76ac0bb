/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps a copy of each file's table of locks in the mount's state, for the next daemon.
 *
 * Units    nanoseconds of clock_real().
 * Threads  the thread of leases; before it starts, the main one.
 * Failure  locks that find no room count as lost for the next daemon.
 */
#ifndef CAPSTAN_MOUNT_LOCK_RECORDS_H
#define CAPSTAN_MOUNT_LOCK_RECORDS_H

#include "mount/fs.h"
#include "mount/lock_table.h"

/* A file's locks and their lease. */
struct lock_set {
    uint64_t ino;
    struct lock_table table;
    uint64_t until_ns; /* of the lease; 0: none is needed */
    struct lock_record **records;
    size_t nrecords;
};

struct lock_records {
    struct fuse_fs *fs;
    struct records records;
    uint64_t serial;
};

/**
 * Take the records over, once the open files are there again.
 * @param take  takes a set, with what it points to. @return 0 or -ENOMEM.
 * @return likewise.
 */
int lock_records_init(struct lock_records *all, struct fuse_fs *fs,
                      int (*take)(void *ctx, const struct lock_set *set),
                      void *ctx);

/** Save a set that has changed, before anybody is told. */
void lock_records_save(struct lock_records *all, struct lock_set *set);

/** Save the end of its lease. */
void lock_records_renew(const struct lock_set *set);

/** Note that the open files that hold its locks have lost them. */
void lock_records_lose(struct lock_records *all, const struct lock_set *set);

/** Forget a set, once its home knows that it is empty. */
void lock_records_drop(struct lock_records *all, struct lock_set *set);

#endif
