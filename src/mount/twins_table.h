/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The table of twins, for the files that implement twins.h.
 *
 * Units    bytes, nanoseconds.
 * Threads  any, under the table's lock. No server or kernel is asked under it.
 * Failure  as each call says.
 */
#ifndef CAPSTAN_MOUNT_TWINS_TABLE_H
#define CAPSTAN_MOUNT_TWINS_TABLE_H

#include "base/table.h"
#include "mount/state.h"
#include "mount/twins.h"

#include <pthread.h>

struct twin {
    uint64_t offset; /* key */
    UT_hash_handle hh;
    struct twin *prev, *next; /* of all files, least recently used first */
    struct twin_file *file;
    uint64_t ticket;  /* of its filling; 0: its page was dropped */
    uint64_t touched; /* the ticket of its last change */
    uint64_t written; /* the ticket at the end of its last write-back */
    unsigned writes;  /* write-backs under way */
};

struct twin_file {
    uint64_t ino; /* key */
    UT_hash_handle hh;
    struct twin *twins;
    size_t nlive; /* twins whose pages were not dropped */
    struct twin_io *reads;
    unsigned updaters;
    unsigned users;     /* calls that have let go of the lock */
    uint64_t closed_ns; /* of the last updater */
    struct twin_file_record *saved;
    uint64_t
        doubted; /* a page was filled behind `raised` from here on; or FILE_END */
    unsigned drops;             /* under way */
    struct byte_range dropping; /* covers those */
    struct byte_range dropped;  /* covers all drops since the last write(2) */
    bool is_inherited;          /* no refresh has followed the last daemon */
    bool is_stale;              /* a twin may differ from the servers */
    bool is_written;            /* by write(2) */
};

struct twins {
    struct twins_config config;
    size_t page;
    size_t bound; /* in twins; the pool has room for more */
    pthread_t evictor;
    atomic_bool are_drops_final;
    _Atomic unsigned nfiles;
    pthread_mutex_t lock; /* guards the rest, and all files and twins */
    pthread_cond_t wake;  /* for the evictor */
    pthread_cond_t moved; /* a drop, read or write-back has begun or ended */
    struct twin_file *files;
    struct records file_records;
    struct twin *oldest;
    struct item_pool pool;
    struct twin *array; /* these three by the pool's numbers */
    struct twin_record *records;
    char *bytes;
    uint64_t ticket;
    uint64_t nbegun, nended; /* write-backs */
    unsigned nwaiting;       /* for room */
    bool has_freed;          /* a twin, since memory was last returned */
    bool is_evictor_idle;    /* it waits without a timer */
    bool is_ending;
};

static inline struct twin_record *twin_record(const struct twins *twins,
                                              const struct twin *twin)
{
    return &twins->records[twin - twins->array];
}

static inline char *twin_bytes(const struct twins *twins,
                               const struct twin *twin)
{
    return twins->bytes + (size_t)(twin - twins->array) * twins->page;
}

static inline uint64_t twins_page_of(const struct twins *twins, uint64_t offset)
{
    return offset - offset % twins->page;
}

static inline bool twins_are_crowded(const struct twins *twins)
{
    return twins->pool.count > twins->bound / 4 * 3;
}

/** Return the size that the kernel has, or is about to leave. */
static inline uint64_t twins_old_size(const struct twin_file *file)
{
    return file->saved->raised < file->saved->size ? file->saved->raised
                                                   : file->saved->size;
}

/** Take the lock. @return the file, or NULL. */
struct twin_file *twins_lock(struct twins *twins, uint64_t ino);

/** Find the twin of the page that has this byte. @return NULL if there is none. */
struct twin *twin_find(const struct twins *twins, const struct twin_file *file,
                       uint64_t offset);

/** Give a page a twin with undefined bytes, or a new ticket. It counts after
 *  twin_commit(). @return NULL without room. */
struct twin *twin_need(struct twins *twins, struct twin_file *file,
                       uint64_t offset, uint64_t ticket);
void twin_commit(struct twins *twins, struct twin *twin);

/** Make a twin the most recently used one. */
void twin_touch(struct twins *twins, struct twin *twin);

void twin_forget(struct twins *twins, struct twin *twin);

/** Free a file that has no updater, unless a call uses it. */
void twins_discard(struct twins *twins, struct twin_file *file);

/** Doubt a twin's bytes from `end` on, which Linux may zero.
 *  @return false: they are zeros. */
bool twin_doubt_rest(struct twins *twins, const struct twin *twin,
                     uint64_t end);

/** As twins_drop(), under the lock, which is given up meanwhile. */
void twins_drop_locked(struct twins *twins, struct twin_file *file,
                       struct byte_range range);

/** The thread that keeps the bound, and returns memory. @param ctx  the twins. */
void *twins_run_evictor(void *ctx);

#endif
