/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Moves a node's segments (unite.h) through its ring buffer. Step after step, a
 * leader reads a slot and all ranks copy their bytes out of it; or all copy into
 * it, and a leader writes it. Storage moves each byte once, memory twice.
 *
 * Units    bytes.
 * Threads  as coll.h; between ranks by atomics in the ring.
 * Failure  a failed step ends the node's stream. Aggregators then move the rest
 *          by messages, without the leader that has failed (takeover.h).
 */
#ifndef CAPSTAN_ADIO_COLL_STREAM_H
#define CAPSTAN_ADIO_COLL_STREAM_H

#include "adio/coll/core/ring.h"

/* A leader's transfer of one step. */
struct stream_io {
    struct coll_list list;
    struct adio_io *io;
    uint64_t bytes; /* moved */
    uint64_t since; /* for the trace */
    bool is_failed; /* the leader at fault has the error in op->failed */
};

/* The way from the leaders to the file. */
struct stream_path {
    bool is_collective; /* one leader of each node, all in the same steps */
    /** It finds io->is_failed set if there was no memory for the list. */
    void (*start)(struct coll_op *op, struct stream_io *io);
    /** @return true when the transfer has ended, or could not start. */
    bool (*test)(struct coll_op *op, struct stream_io *io);
};

struct coll_stream {
    struct coll_summary nodes; /* of the segments of all nodes */
    struct segments segments;  /* of this node, in the present pass */
    struct segment span[2];    /* their memory, if ranks need not share it */
    uint64_t reach;            /* the offset at which the pass ends */
    uint64_t reached;          /* this rank's bytes below it have been moved */
    bool is_sampling;          /* the ranks have yet to agree on their runs */
    struct ring_control *control;
    uint64_t bytes;      /* of the pass */
    uint64_t step_bytes; /* but for the first and the last steps */
    uint64_t skew;       /* bytes that the first step lacks */
    uint64_t nsteps;
    unsigned nslots;
    unsigned nleaders; /* leader i moves the steps i, i + nleaders ... */
    unsigned depth;    /* steps that a leader may have under way */
    uint64_t oldest;   /* this leader's next step to end */
    uint64_t next;     /* its next step to start */
    uint64_t ncopied;  /* steps that this rank has copied, in order */
    uint64_t ndone;    /* of these, steps that storage is done with */
    struct stream_io ios[RING_SLOTS];
};

void coll_stream_free(struct coll_stream **stream_p);

/** Advance a pass. @return true when this rank is done with it. */
bool coll_stream_move(struct coll_op *op, const struct stream_path *path);

/** Advance COLL_STREAM: a pass whose leaders call the driver. */
enum coll_state coll_stream_step(struct coll_op *op);

/** True if some node needs another pass; it starts at COLL_UNITE. */
bool coll_stream_goes_on(const struct coll_op *op);

#endif
