/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The mover's cache eviction: which files are released (their bytes dropped
 * from the cluster), and when a fetch has room to begin.
 *
 * The user's files that have an origin could use their current size, plus what
 * can be written until the fullest target is full. Their *space* is nine tenths
 * of that, so that writers always find room, and at most --space. The high and
 * low marks then mean the same on a device that other data fill. Files are
 * released in the order of their last read:
 *
 *  - above the high mark, or for a prefetch, those that are *finished*: read
 *    whole, idle for ten minutes, or followed by reads of half the space;
 *  - for a reader that waits, or a writer that a target puts off, any that has
 *    been read.
 *
 * Pinned files stay, unread ones for --keep-unread, and so do those that their
 * repository no longer has, or has in cold storage. A job's mover releases unread
 * files too, as the last resort for a reader or a writer.
 *
 * A few files that displace each other in turn, each hardly read, *thrash*: the
 * next such fetch fails, for it would go on for every read.
 *
 * Units    bytes, nanoseconds.
 * Threads  eviction_tend() on one, the rest on any.
 * Failure  logged; the next round tries again.
 */
#ifndef CAPSTAN_AGENTS_MOVER_EVICTION_H
#define CAPSTAN_AGENTS_MOVER_EVICTION_H

#include <pthread.h>

#include "agents/mover/mover.h"

#define EVICTION_WASTED_MAX 22 /* shows up to eight files that thrash */

struct eviction {
    const struct mover_options *options;
    uint64_t measured_ns, surveyed_ns,
        survey_took_ns;    /* eviction_tend()'s own */
    bool has_told_of_cold; /* likewise */
    bool has_told_of_copy; /* likewise */
    pthread_mutex_t lock;  /* over the rest */
    uint64_t space;
    uint64_t present;  /* at the last survey, less what was released since */
    uint64_t finished; /* of those */
    uint64_t pinned;
    uint64_t arrived;  /* since that survey began, which may have seen some */
    uint64_t ending;   /* in capstan_fetch_end() */
    uint64_t incoming; /* sizes of the fetches that were let in */
    uint64_t written;  /* of those */
    uint64_t waiting, awaited; /* not let in yet: prefetches, and others */
    uint64_t rounds;   /* of eviction_tend() that have measured the space */
    uint64_t moved_ns; /* the last write or release */
    bool is_pressed;   /* writers wait for room */
    /* The last releases, newest first, while all were of hardly read files */
    uint64_t wasted[EVICTION_WASTED_MAX];
    unsigned nwasted;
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

/** The size of the largest file that may be prefetched now. */
uint64_t eviction_prefetch_bytes(struct eviction *eviction);

/** Wait until so many more bytes fit, and count them as incoming.
 *  @param is_refused  a target has said ENOSPC: measure first.
 *  @param is_stopped  asked often meanwhile.
 *  @return 0, -ENOSPC (nothing can be released), -EDEADLK (it thrashes),
 *          -ECANCELED. */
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
