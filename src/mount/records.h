/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An array of records in the mount's state (state.h).
 *
 * A record begins with an _Atomic uint64_t, its *key*. It counts for the next daemon
 * while that is not 0. So its owner fills it first, and sets the key last.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  only records_init() and records_take() can fail.
 */
#ifndef CAPSTAN_MOUNT_RECORDS_H
#define CAPSTAN_MOUNT_RECORDS_H

#include "mount/item_pool.h"

#include <pthread.h>
#include <stdatomic.h>

/* Where an array lies. */
struct records_place {
    void *items;
    size_t capacity, item_bytes;
    _Atomic uint64_t *used; /* no record from this index on was ever taken */
};

struct records {
    struct records_place place;
    pthread_mutex_t lock; /* guards the pool */
    struct item_pool pool;
};

/** Take over an array, with the records that count. @return 0 or -ENOMEM. */
int records_init(struct records *records, struct records_place place);
void records_fini(struct records *records);

/** Get a record, all 0. @return NULL if all are taken. */
void *records_take(struct records *records);

/** Free a record. NULL is allowed. */
void records_give(struct records *records, void *record);

/** Return the next record that counts, after `record` or NULL; NULL at the end. */
void *records_next(const struct records_place *place, const void *record);

static inline size_t records_index(const struct records *records,
                                   const void *record)
{
    return (size_t)((const char *)record - (const char *)records->place.items) /
           records->place.item_bytes;
}

#endif
