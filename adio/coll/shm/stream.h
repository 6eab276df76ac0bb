/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Collective I/O on one node through a shared-memory ring buffer, for a range
 * without holes or where all ranks read the same pieces. Step after step, one
 * rank reads a slot and all copy their bytes out of it; or all copy into it,
 * and one rank writes it. No messages; storage moves each byte once, memory
 * twice.
 *
 * A step is a part of the range, or, where all read the same pieces, of what
 * these are when laid end to end (packed.c).
 *
 * Units    bytes; in packed steps a position counts from the first piece.
 * Threads  as coll.h; between ranks by atomics in the ring.
 * Failure  a step that failed is moved by another rank, once; a second failure
 *          of it ends the operation on all ranks.
 */
#ifndef CAPSTAN_ADIO_COLL_STREAM_H
#define CAPSTAN_ADIO_COLL_STREAM_H

#include "adio/coll/shm/packed.h"
#include "adio/coll/shm/ring.h"

/* This rank's transfer of one step between the ring and storage. */
struct stream_io {
    bool is_under_way;
    bool is_second_try;
    uint64_t step;
    uint64_t since;          /* for the trace */
    struct run run;          /* by positions */
    struct coll_list packed; /* where steps are packed: the pieces it is of */
    struct adio_io *io;
};

struct coll_stream {
    struct ring_control *control;
    bool is_packed;
    uint64_t lo; /* of all steps */
    uint64_t hi;
    uint64_t begin; /* of step 0: aligned, so perhaps before lo */
    uint64_t step_bytes;
    uint64_t nslots;
    uint64_t nsteps;
    uint64_t ranks;
    uint64_t nclaiming; /* ranks that move steps to or from storage */
    bool is_claiming;   /* this one does */
    bool is_sick;       /* storage has failed here */
    int nios;
    struct stream_io ios[2];
    uint64_t ncopied; /* steps that this rank has copied, in order */
    uint64_t early;   /* bit per slot: copied when this rank had read it */
    uint64_t ncounted;
    size_t first; /* runs before it are over */
    size_t first_counted;
    struct packed_place taken; /* PACKED: where storage, copies and early copies
                                  have come to */
    struct packed_place copied;
    struct packed_place copied_early;
};

void coll_stream_free(struct coll_stream **stream_p);

/** Advance COLL_STREAM: move bytes between storage, ring and program memory. */
enum coll_state coll_stream_step(struct coll_op *op);

#endif
