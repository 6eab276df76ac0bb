/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps an append atomic when the kernel splits it into several requests.
 *
 * No request says whether another one of the same write(2) follows. So after a
 * request that is nearly the largest, or that a page's edge may have cut, the mount
 * keeps the file's append lock. It gives the lock up after another request, at close or
 * fsync, after a second without a request, or after 64 MiB.
 *
 * If the program's call tells its length (write_source.h), the lock lasts until the call
 * ends, also across a restart. If it is lost all the same, the next part is refused unless
 * it meets the last one, and write(2) returns a short count.
 *
 * Units    bytes.
 * Threads  any worker. The thread that took the lock keeps it, and
 *          serves no request meanwhile.
 * Failure  as capstan_file_append().
 */
#ifndef CAPSTAN_MOUNT_APPEND_H
#define CAPSTAN_MOUNT_APPEND_H

#include "mount/state.h"
#include "mount/write_source.h"

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

#include <capstan/file.h>

struct appends {
    size_t request_max;   /* the kernel's largest write request */
    pthread_mutex_t lock; /* guards the holds */
    pthread_cond_t changed;
    struct append_hold {
        uint64_t ino;                 /* 0: the slot is free */
        struct append_record *record; /* outlives the hold */
        struct capstan_lock *lock;
        uint64_t bytes;    /* appended under the lock */
        uint64_t until_ns; /* the lock goes then; 0: at once */
        bool is_busy;      /* a request is being written */
        bool is_inherited; /* the lock is the last daemon's */
    } holds[APPEND_HOLDS_MAX];
};

/* One request of the kernel. */
struct append_part {
    struct write_part write;
    uint64_t unique;
    bool is_cut; /* it may end at the edge of a page, and not of its write(2) */
};

/** @param records  one for each hold; borrowed. */
void appends_init(struct appends *appends, struct append_record *records);

/** Take over the lock that a journal has for an unfinished call, and empty the journal.
 *  Its request must have been answered. @param options  borrowed for good. */
void append_inherit(struct appends *appends, struct capstan_journal *journal,
                    const struct capstan_options *options);

/**
 * Append the bytes of one request.
 *
 * @param hold_out  NULL, or a lock that this thread has kept: it calls
 *                  append_hold() after it has answered, also on failure.
 */
int append_write(struct appends *appends, struct capstan_file *file,
                 const struct append_part *part, struct append_hold **hold_out);

/** Block until the split write is over, then unlock. `hold` may be NULL. */
void append_hold(struct appends *appends, struct append_hold *hold);

/** Release the append lock at close or fsync, unless a part is known to follow. */
void append_end(struct appends *appends, uint64_t ino);

#endif
