/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The mover's cache eviction: which files are released (their bytes dropped
 * from the cluster), and when a fetch has room to begin.
 *
 * The cache fills, and then keeps what it has: in a shuffled epoch every byte is as
 * likely as any other, so an exchange would gain nothing. Bytes that find no room
 * *pass* to their readers. The columns decide that by their devices, and the mover by
 * --space and --high.
 *
 * The user's files that have an origin could use their current size, plus what
 * can be written until the fullest target is full. Their *space* is nine tenths
 * of that, and at most --space. Prefetches fill no more. Files are released in the
 * order of their last read, and a large one only in part:
 *
 *  - for a writer that a target puts off, or an awaited fetch of a whole file,
 *    until the rest fits the space;
 *  - for bytes that pass, if the file is *stale*: it has lain unread for
 *    --keep-unread, or while three times all absent bytes have passed. Two reads
 *    of a file lie at most two shuffled epochs apart.
 *
 * Pinned files stay, unread ones until they are stale, and so do those that their
 * repository no longer has, or has in cold storage. A job's mover releases unread
 * files too, as the last resort for a fetch or a writer.
 *
 * Units    bytes, nanoseconds.
 * Threads  eviction_tend() on one, the rest on any.
 * Failure  logged; the next round tries again.
 */
#ifndef CAPSTAN_AGENTS_MOVER_EVICTION_H
#define CAPSTAN_AGENTS_MOVER_EVICTION_H

#include <pthread.h>

#include "agents/mover/mover.h"

struct eviction {
    const struct mover_options *options;
    uint64_t measured_ns, surveyed_ns,
        survey_took_ns;    /* eviction_tend()'s own */
    bool has_told_of_cold; /* likewise */
    bool has_told_of_copy; /* likewise */
    bool is_lacking;       /* likewise: writers wait */
    uint64_t absent;       /* likewise: bytes, at the last survey */
    /* Likewise. Files last read before stale_ns are stale. The period after it began
     * at period_ns, when all movers had passed period_bytes. Times are the wall's. */
    int64_t stale_ns, period_ns;
    uint64_t period_bytes;
    pthread_mutex_t lock; /* over the rest */
    uint64_t space;
    uint64_t present;  /* at the last survey, less what was released since */
    uint64_t pinned;   /* of those */
    uint64_t passed;   /* by this mover, since that survey */
    uint64_t refused;  /* room that was last too little for a piece */
    uint64_t arrived;  /* since that survey began, which may have seen some */
    uint64_t ending;   /* in capstan_fetch_end() */
    uint64_t incoming; /* sizes of the fetches that were let in */
    uint64_t written;  /* of those */
    uint64_t awaited;  /* fetches that were not let in yet */
    uint64_t rounds;   /* of eviction_tend() that have measured the space */
    uint64_t moved_ns; /* the last write or release */
    bool is_pressed;   /* writers wait for room */
};

/** Measure the space, and release the files that are due. Call it often.
 *  @return 0 or -1. */
int eviction_tend(struct eviction *eviction, struct capstan_session *session);

/** Get the bytes that can be written until the fullest target is full. Copies
 *  are not counted. @return 0 or -1. */
int eviction_free_bytes(struct capstan_session *session, uint64_t *bytes_out);

/** Survey the files once more, so that the servers store their counts of reads
 *  before they may stop. */
void eviction_end(struct eviction *eviction, struct capstan_session *session);

/** True if options limit the cache, so that the devices alone do not. */
bool eviction_is_limited(const struct eviction *eviction);

/** True if the options leave room for a piece, which then counts as incoming. */
bool eviction_keep(struct eviction *eviction, uint64_t bytes);

/** The size of the largest file that may be prefetched now. It is 0 only
 *  before the first measurement, so the servers drop the prefetches that do not fit. */
uint64_t eviction_prefetch_bytes(struct eviction *eviction);

/** Wait until so many more bytes fit, and count them as incoming.
 *  @param is_refused  a target has said ENOSPC: measure first.
 *  @param is_stopped  asked often meanwhile.
 *  @return 0, -ENOSPC (nothing can be released; or it is a prefetch), -ECANCELED. */
int eviction_enter(struct eviction *eviction,
                   const struct capstan_fetch_info *fetch, uint64_t bytes,
                   bool is_refused, bool (*is_stopped)(void));

/** Add to a counter of `eviction`, under its lock; a negative amount wraps. */
void eviction_count(struct eviction *eviction, uint64_t *number,
                    uint64_t amount);

/** Account for a fetch that has stopped writing. If it is whole, its bytes are
 *  added to `ending`, from which the caller subtracts them later. */
void eviction_leave(struct eviction *eviction, uint64_t incoming,
                    uint64_t written, bool is_whole);

#endif
