/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The memory that the ranks of a node share. Each file has room for each rank's
 * operand of a reduction. An operation borrows a buffer from the pool of its group:
 * the ranks' runs and their union, and a ring of slots for data. If none is free,
 * it goes by messages, so that no file ever waits for another.
 *
 * Some ranks of the node are its leaders, and move the slots to or from storage.
 * They take turns by NUMA node, from that of the network card on, and slot i lies
 * near leader i. The first leader also speaks for the node to other nodes.
 *
 * Units    bytes.
 * Threads  as coll.h; between ranks by atomics. A count publishes the plain data
 *          that were written before it, so stores release and loads acquire.
 * Failure  it cannot be made: all ranks go on by messages.
 */
#ifndef CAPSTAN_ADIO_COLL_RING_H
#define CAPSTAN_ADIO_COLL_RING_H

#include "adio/coll/core/op.h"
#include "adio/coll/core/segments.h"
#include "adio/coll/core/shared_memory.h"

/* Slots take half of the default cb_buffer_size, runs and segments a quarter
 * each. A smaller hint uses less of all three. */
#define RING_SLOTS NODE_CANDIDATES
#define RING_SLOT_BYTES (1u << 20)
#define RING_RUNS (128u << 10)
#define RING_SEGMENTS (256u << 10)

/*
 * The state of a slot. Counts never fall during a stream: slot k serves step k,
 * k + slots, k + 2 slots ..., and the u-th use (from 0) is over when `copied`
 * is (u + 1) * ranks (READ) or `moved` is step + 1 (WRITE).
 */
struct ring_slot {
    alignas(64) uint64_t copied; /* ranks that have copied, over all uses */
    uint64_t moved;              /* step + 1 that storage is done with */
    uint64_t bytes;              /* READ: of that step, before the file's end */
};

struct ring_control {
    uint64_t is_failed;
    struct ring_slot slots[RING_SLOTS];
};

/* Stream n uses controls[n % 2], and the first rank clears the other one. */
struct ring_shared {
    /* An idle rank sleeps on `nevents` (a futex) after counting itself
     * in; whatever may give it work adds an event, and wakes if any sleep. */
    uint32_t nevents;
    uint32_t nsleeping;
    int64_t words[2];   /* of the file: its shared pointer */
    uint64_t narrived;  /* ranks, over all reductions */
    uint64_t ngathered; /* reductions with a result in `node` */
    uint64_t nreduced;  /* reductions with a result in `all` */
    struct coll_operand node, all;
    struct ring_control controls[2];
    uint64_t reserved; /* the last operation's buffer; past the pool: none */
    uint64_t is_alike; /* that operation has one list on this node */
    struct coll_operand operands[]; /* one for each rank */
};

struct ring_buffer {
    alignas(4096) char data[RING_SLOTS * RING_SLOT_BYTES];
    uint64_t nholders; /* ranks that have yet to return it */
    uint64_t cut;      /* ranks publish the runs that begin below this offset */
    uint64_t nruns;    /* published, and not yet merged */
    uint64_t nsegments;
    uint64_t reach; /* the segments hold the node's bytes below this offset */
    struct segment segments[RING_SEGMENTS + 1];
    struct coll_wire_run runs[RING_RUNS];
};

struct ring_pool {
    struct ring_buffer *buffers; /* NULL: the node shares no memory */
    unsigned nbuffers;
    enum coll_sharing way;
};

struct coll_ring {
    struct ring_shared *shared;
    const struct ring_pool *pool;
    struct ring_buffer *buffer; /* borrowed by the oldest operation, or NULL */
    unsigned ranks;             /* of the node */
    unsigned rank;              /* within the node */
    unsigned leader; /* this rank's number as a leader; RING_SLOTS: none */
    uint64_t nstreams;
    uint64_t nreductions;
    bool is_leading; /* this rank has a reduction with other nodes under way */
    bool is_moving;  /* it moves slots in the present stream */
    uint32_t nseen;  /* events before the present step */
    struct segment_source sources[]; /* scratch: one for each rank */
};

/* The ranks that an event wakes. */
enum ring_audience { RING_LEADERS = 1, RING_OTHERS = 2, RING_ALL = 3 };

/** Make a node's pool. Collective over the node, blocking. */
void coll_pool_init(struct ring_pool *pool, MPI_Comm comm,
                    const struct coll_nodes *nodes);
void coll_pool_fini(struct ring_pool *pool);

/** Make a file's ring, likewise. @return NULL, perhaps on this rank alone. */
struct coll_ring *coll_ring_create(const struct coll_context *context,
                                   const struct ring_pool *pool);
void coll_ring_free(struct coll_ring **ring_p);

/** Reserve a buffer for all ranks, as the last to come to a reduction.
 *  @return false if none is free. */
bool coll_ring_reserve(struct coll_ring *ring);

/** Take that buffer, if any, after the reduction; and give it back. NULL is allowed. */
void coll_ring_borrow(struct coll_ring *ring);
void coll_ring_return(struct coll_ring *ring);

/** Count an event, and wake the ranks that may wait for it. */
void coll_ring_event(struct coll_ring *ring, enum ring_audience audience);

/** Remember the count of events, before a step examines the ring. */
void coll_ring_snapshot(struct coll_context *context);

/** Sleep until the count of events differs from the snapshot, at most so long. */
void coll_ring_sleep(struct coll_context *context, unsigned most_us);

static inline uint64_t ring_load(const uint64_t *word)
{
    return __atomic_load_n(word, __ATOMIC_ACQUIRE);
}

static inline void ring_store(uint64_t *word, uint64_t value)
{
    __atomic_store_n(word, value, __ATOMIC_RELEASE);
}

/** Count this rank in. @return the new count. */
static inline uint64_t ring_count(uint64_t *word)
{
    return __atomic_add_fetch(word, 1, __ATOMIC_ACQ_REL);
}

#endif
