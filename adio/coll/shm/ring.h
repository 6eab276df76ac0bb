/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The memory that the ranks of a node share: a ring of slots for data, and a
 * board for each rank, on which it says what it asks for and how it went.
 *
 * Units    bytes.
 * Threads  as coll.h; between ranks by atomics.
 * Failure  it cannot be made: all ranks go on by messages.
 */
#ifndef CAPSTAN_ADIO_COLL_RING_H
#define CAPSTAN_ADIO_COLL_RING_H

#include "adio/coll/core/op.h"

#define RING_BYTES (8u << 20)
#define RING_STEP_CHEAP (256u << 10) /* stays in a cache until it is copied */
#define RING_STEP (1u << 20)         /* where a call to storage is dear */
/* Of a write into a local page cache: each rank meets each page of the ring, as
 * itself and as the kernel, and the first time is dear. */
#define RING_BYTES_WRITE (1u << 20)
#define RING_RANKS_MAX 64
#define RING_SLOTS_MAX (RING_BYTES / RING_STEP_CHEAP) /* at most 64: bits */

/*
 * What ranks tell each other of a slot. Counts never fall during an operation:
 * slot k serves step k, k + slots, k + 2 slots ..., and the u-th use (from 0)
 * is over when `copied` is (u + 1) * ranks (READ) or `moved` is step + 1
 * (WRITE).
 */
struct ring_slot {
    uint64_t copied; /* ranks that have copied, over all uses */
    uint64_t moved;  /* step + 1 that storage is done with */
    uint64_t failed; /* step + 1 that may be tried again */
    uint64_t failer; /* rank + 1 that failed it */
    uint64_t valid;  /* READ: below this position bytes exist */
    uint64_t spare[3];
};

struct ring_control {
    uint64_t next;      /* step to be moved to or from storage */
    uint64_t is_failed; /* for good */
    uint64_t nsick;     /* ranks whose storage has failed */
    uint64_t spare[5];
    struct ring_slot slots[RING_SLOTS_MAX];
};

#define RING_RUNS_MAX 128

/* What a rank asks for. */
struct ring_asked {
    struct coll_summary summary;
    uint64_t nruns; /* above RING_RUNS_MAX they are in no ring_runs */
};

struct ring_runs {
    struct coll_wire_run runs[RING_RUNS_MAX];
};

/* What a rank says when all meet: said when `said` is the meeting's number.
 * Small, so that those of a few ranks are in one page: all are read. */
struct ring_board {
    uint64_t said;
    union {
        struct ring_asked asked; /* CLASSIFY */
        int64_t agree[COLL_AGREE_WORDS];
    };
} __attribute__((aligned(64)));

/* The shared memory: operation n uses controls[n % 2], and the first rank
 * clears the other one meanwhile. */
struct ring_shared {
    /* An idle rank dozes on `nevents` (a futex) after counting itself
     * in; whatever may give it work adds an event, and wakes if any doze. */
    uint32_t nevents;
    uint32_t ndozing;
    int64_t words[2]; /* of the file: its shared pointer */
    struct ring_board boards[RING_RANKS_MAX][2];
    struct ring_control controls[2] __attribute__((aligned(64)));
    struct ring_runs runs[RING_RANKS_MAX][2] __attribute__((aligned(4096)));
    char data[] __attribute__((aligned(4096)));
};

struct coll_ring {
    struct ring_shared *shared;
    uint64_t noperations;
    uint64_t nmeetings;
    uint32_t nseen; /* events before the present step */
};

/** Something has happened that other ranks may wait for: wake so many of them.
 */
void coll_ring_event(struct coll_ring *ring, int nwaking);

/** What a rank asks for, once all have met at the ring in CLASSIFY and until
 *  this rank meets them again. */
const struct ring_asked *coll_ring_asked(const struct coll_op *op, int rank);

/** The runs of it, where there is room. */
const struct coll_wire_run *coll_ring_runs(const struct coll_op *op, int rank);

/** Make the ring for the ranks of one node. Collective, blocking. @return NULL
 *  on all ranks where there is none: for one rank, too many, or no memory. */
struct coll_ring *coll_ring_create(MPI_Comm comm);
void coll_ring_free(struct coll_ring **ring_p);

/** Meet at the ring: combine all ranks' summaries (op->all), or the largest of
 *  their words (op->agree_all). @return true when all are there. */
bool coll_ring_combine(struct coll_op *op);
bool coll_ring_agree(struct coll_op *op);

/** A step begins: what happens at the ring from now on is news. */
void coll_ring_look(struct coll_context *context);

/** Sleep until something happens at the ring, or has since the last step began,
 *  at most so long. */
void coll_ring_doze(struct coll_context *context, unsigned most_us);

#endif
