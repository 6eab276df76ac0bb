/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Moving data between objects and client memory: jobs and slots.
 *
 * A job is one read or write request. A slot is one pool buffer with what is
 * needed to fill and empty it: extents (operations of the object store) and
 * moves (RMA operations). Bytes lie in a slot in the order of the pieces, so
 * that pieces that are neighbours in the object share an extent, and pieces
 * that are neighbours in client memory share a move.
 *
 * Jobs that want a buffer stand in their client's line and take one in turn, and
 * so do the clients: neither a large request nor a client with many requests
 * keeps a small one waiting. No job holds more than JOB_SLOTS_MAX. A client may
 * hold only as many buffers as are still free, so that those which take their
 * bytes slowly leave some to the others. stalls.h deals with clients that take
 * none. A line also waits while its tenant's window is full (fair.h), so a client's
 * reads and writes, small and large, have lines of their own.
 *
 * Units    bytes.
 * Threads  the target's reactor.
 * Failure  the first error of a job ends it: what is under way is waited for,
 *          nothing new starts, and the request is answered with that error.
 */
#ifndef CAPSTAN_SERVER_DATA_H
#define CAPSTAN_SERVER_DATA_H

#include "base/pool.h"
#include "net/net.h"
#include "rpc/rpc.h"
#include "rpc/stages.h"
#include "server/data/fair.h"
#include "server/data/pieces.h"
#include "server/data/stalls.h"
#include "server/data/uses.h"
#include "server/data/versions.h"
#include "server/data/write_marks.h"
#include "store/obj.h"

#include <stddef.h>
#include <stdint.h>

#define JOB_SLOTS_MAX 8
#define JOB_TIMEOUT_NS (60 * NS_PER_SEC) /* no job takes a buffer after this */
#define JOB_SLOW_READ_NS (1800 * NS_PER_SEC) /* more, for a read that has begun */
#define JOB_SAID_MAX 128
#define SLOT_EXTENTS_MAX 128
#define SLOT_MOVES_MAX 64

struct srv_target;
struct job;
struct slot;

struct slot_extent {
    struct obj_io io; /* first */
    struct slot *slot;
    uint32_t packed_at; /* sieve.h: where its pieces begin in the slot */
    uint32_t first_record, nrecords;
};

struct slot_move {
    struct net_op op; /* first */
    struct slot *slot;
    uint64_t mem; /* offset in the client's memory */
    uint32_t at;  /* offset in the slot */
    uint32_t length;
};

typedef void slot_step_fn(struct slot *slot);

/* The buffers that one client holds. */
struct share {
    uint64_t client;
    unsigned nslots; /* 0: the entry is free */
    uint64_t bytes[FAIR_WAYS]; /* in those slots */
};

/* The jobs of one client, flow and kind of size that want a buffer. */
struct line {
    struct job *head, **end;
    struct line *next; /* whose turn it is after, or the next free one */
};

struct slot {
    struct job *job;
    struct share *share; /* NULL: the slot is free */
    char *memory;
    uint32_t room; /* gathering ends at so many bytes of the memory */
    uint32_t counted; /* bytes in its share */
    uint64_t begin; /* bytes of the job in earlier slots */
    struct fair_ticket ticket;
    struct pieces from;     /* where the job's pieces stood at the start */
    struct piece from_piece; /* begun then, if from_has_piece */
    bool from_has_piece;
    uint32_t from_sum; /* number of the first fragment */
    uint32_t bytes;    /* gathered */
    uint32_t *sums;    /* of the blocks that the extents touch */
    uint32_t start; /* of the first byte: congruent with the object's offset */
    uint32_t fill;  /* end of the bytes taken so far */
    unsigned nextents;
    unsigned nmoves;
    unsigned posted;  /* moves handed to the net */
    unsigned waiting; /* callbacks to come */
    slot_step_fn *const *step; /* what it does now; behind it, what is next */
    struct slot *next;         /* in the free list or the line of the put-off */
    bool is_put_off;
    bool has_end;     /* append.h: no other append to its object goes on */
    bool has_storage; /* overwrite.h: its extents need no room */
    bool is_sieving;  /* sieve.h, as the next two */
    uint32_t nrecords, images_end;
    struct slot_extent extents[SLOT_EXTENTS_MAX];
    struct slot_move moves[SLOT_MOVES_MAX];
};

/** The request can be answered; job->rc says how. */
typedef void job_answer_fn(struct job *job);

struct job {
    struct srv_target *target;
    struct rpc_request *request; /* NULL once answered */
    slot_step_fn *const *steps;  /* of each of its slots, NULL-ended */
    job_answer_fn *answer;
    void *ctx; /* for answer(); of an append, the slot that has the end */
    enum obj_verb verb;
    uint64_t deadline_ns;
    struct pieces pieces;
    struct piece piece; /* taken from pieces, not yet wholly in a slot */
    bool has_piece;
    bool is_over;     /* no more pieces */
    bool is_inline;   /* data rides in the message: no moves */
    bool is_early;    /* may be answered when the last move is posted */
    bool is_in_line;
    struct fair_flow *flow; /* NULL until it first wants a buffer */
    uint64_t client;
    uint64_t losses; /* read: net_losses() when it began */
    uint64_t ino;
    uint32_t turn; /* write: of a fetch, or 0 */
    uint64_t key;
    uint64_t addr;
    uint64_t object_size; /* read: no byte that is sent lies beyond it */
    uint64_t version;     /* read: when it began, if it has got a lease; else 0 */
    uint64_t bytes;       /* taken into slots */
    uint64_t ended;       /* bytes of the slots that have ended */
    bool is_cut;          /* some slot got less room than a buffer has */
    bool has_sums;        /* of fragments come or go along */
    bool has_fold;        /* but all of them as one */
    bool is_ahead;        /* read: no program may be waiting for it */
    bool is_compared_later; /* read: with those that are kept, by the client */
    bool is_unchecked;      /* read: as obj_io.is_unchecked */
    uint64_t fold;          /* so far */
    uint32_t nsums;         /* fragments taken into slots */
    uint32_t nsums_most;    /* read: that fit; write: sums that came */
    const uint8_t *given;   /* write: the sums, in the message */
    uint32_t *sums;         /* read: PROTO_SUMS_MAX of them, little-endian */
    const uint8_t *source;  /* inline write: the next byte of the message */
    bool is_in_place;       /* and the store takes them from there */
    unsigned nslots;        /* held */
    unsigned non_disk;      /* of them, with extents under way */
    unsigned nunposted;     /* of them, not every move posted yet */
    int rc;
    const char *text; /* with rc: more words, or NULL; static, or said */
    char said[JOB_SAID_MAX];
    struct slot *kept; /* inline read: the slot that holds the answer */
    struct obj_io stat;
    struct job *next; /* in the free list or the line */
};

#define DATA_ARRIVALS 256u

struct data {
    struct pool pool;
    struct fair fair; /* the target calls fair_init() */
    struct stalls stalls;
    struct uses uses;
    struct versions versions;
    struct write_marks marks;
    struct slot *slots_all, *slots_free;
    uint32_t *slot_sums, *job_sums;
    unsigned nslots_free;
    struct share *shares; /* as many as buffers: no more clients hold any */
    struct slot *put_off, **put_off_end; /* wait for the net or a size */
    struct job *jobs_all, *jobs_free;
    struct line *lines_all, *lines_free; /* as many as jobs */
    struct line *lines, **lines_end;     /* with jobs, by turn */
    unsigned nlines;
    unsigned njobs; /* not in the free list */
    unsigned njobs_max;
    uint64_t slowest_ns, slowest_at_ns; /* of the jobs that have ended lately */
    struct arrival {
        uint64_t request; /* client and number, mixed */
        uint64_t ns;
    } arrivals[DATA_ARRIVALS]; /* by that mix: when some came first */
};

/** Make buffers, slots, and jobs for requests_max requests. @return 0, -EINVAL,
 *  -ENOMEM. */
int data_create(unsigned requests_max, unsigned buffers, size_t buffer_size,
                struct data **data_out);

/** NULLs; allows NULL. */
void data_destroy(struct data **data_p);

/** The longest that a request has taken in the last minute, or takes now.
 *  One that is repeated counts from its first arrival. */
uint64_t data_slowest_ns(const struct data *data, uint64_t now);

/** If a read or write has come under this request's number, it has taken until now.
 *  @return has one? */
bool data_note_repeat(struct data *data, const struct rpc_request *request,
                      uint64_t now);

/** A job for a request, with the fields that reads and writes share. */
struct job *job_take(struct srv_target *target, struct rpc_request *request);

/** Stand in the client's line for a buffer. A new job may be refused, and is then
 *  gone. */
void job_want_slot(struct job *job);

/** Enter the stage that most of the job's slots are in (rpc/stages.h). */
static inline void job_note_stage(struct job *job)
{
    stages_enter(job->request,
                 job->non_disk > 0 && 2 * job->non_disk >= job->nslots
                     ? CAPSTAN_STAGE_DISK
                     : CAPSTAN_STAGE_NETWORK);
}

/** The first error counts; nothing new starts. */
void job_fail(struct job *job, int rc, const char *text);

/** A block at this offset of the object does not fit its sum: say which. */
void job_fail_corrupt(struct job *job, uint64_t object_offset,
                      const char *where);

/** End it if nothing is under way. The job may be gone afterwards. */
void job_settle(struct job *job);

/** Give buffers to jobs in line, repeat what was put off. @return things. */
int data_poll(struct srv_target *target);

/** Steps of a slot. Each starts its operations and, when the last has ended,
 *  the next step of the slot follows. */
void slot_start_extents(struct slot *slot);
void slot_start_moves(struct slot *slot);

/** Compare what came with the sums that came with it; a step of writes. */
void slot_check_sums(struct slot *slot);
/** Keep the sums of what goes out, for the answer; a step of reads. */
void slot_take_sums(struct slot *slot);
/** Give the extents their places for sums. */
void slot_place_sums(struct slot *slot);

/** Take the next pieces into a slot. @return true if it got any. */
bool slot_gather(struct slot *slot);

/** Go on to the next step; behind the last, let go of the slot. */
void slot_go_on(struct slot *slot);
void slot_put(struct slot *slot);
/** Repeat the current step at the next turn. */
void slot_put_off(struct slot *slot);

/** Return an object's version (versions.h). */
uint64_t data_version(struct srv_target *target, uint64_t ino);

/** Is an extent of a write to this object under way? */
bool data_is_writing(const struct srv_target *target, uint64_t ino);

#endif
