/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The numbers by which the kernel knows open files and directories. Each names a record
 * in the mount's state, and what this daemon has made of it. No number is used twice.
 *
 * Units    none.
 * Threads  any; handles_init() the main thread.
 * Failure  as each call says.
 */
#ifndef CAPSTAN_MOUNT_HANDLES_H
#define CAPSTAN_MOUNT_HANDLES_H

#include "mount/requests.h"

struct handles {
    struct records records;
    _Atomic uint64_t *serial;
    void *_Atomic *objects; /* by index */
};

/** Take the records over, except those of openings that will be served again.
 *  @return 0 or -ENOMEM. */
int handles_init(struct handles *handles, const struct requests *requests);

/** Get a record for the calling worker's request. @return NULL if all are taken. */
struct handle_record *handles_take(struct handles *handles, uint64_t ino);

/** Give a filled or restored record its object. @return its number, never 0. */
uint64_t handles_commit(struct handles *handles, struct handle_record *record,
                        void *object);

void handles_give(struct handles *handles, struct handle_record *record);

/** Return the record of a number, or NULL if that has been closed. */
struct handle_record *handles_record(const struct handles *handles,
                                     uint64_t fh);

/** Return the object of a number, or NULL if that has been closed. */
void *handles_find(const struct handles *handles, uint64_t fh);

/** Return the next record, after `record` or NULL; NULL at the end. */
static inline struct handle_record *
handles_next(const struct handles *handles, const struct handle_record *record)
{
    return records_next(&handles->records.place, record);
}

#endif
