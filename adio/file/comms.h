/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Caches the private communicator and collective state of a closed file, for
 * the next file that is opened on the same communicator of the program. Making
 * them anew takes several collective calls.
 *
 * Units    none.
 * Threads  any; files may be opened by several threads, on communicators of
 *          their own.
 * Failure  without memory nothing is kept.
 */
#ifndef CAPSTAN_ADIO_COMMS_H
#define CAPSTAN_ADIO_COMMS_H

#include <mpi.h>
#include <stdint.h>

#define COMMS_KEPT 8 /* for a communicator: as many files open at once */

struct comms; /* the cache of one program communicator */

/* An empty slot may have a communicator, but no state that can be used. */
enum comms_state { COMMS_FREE, COMMS_EMPTY, COMMS_BUSY };

/* A cache slot: the communicator and collective state of one file. */
struct comms_slot {
    struct comms *home;
    enum comms_state state;
    MPI_Comm comm; /* MPI_COMM_NULL: empty */
    void *coll;    /* adio_file.coll */
};

/* The slots that this rank could use for the file that is being opened. */
struct comms_offer {
    struct comms *home;
    uint64_t states[COMMS_KEPT];
};

/** Mark the attribute keys invalid, after the MPI has ended. Frees nothing. */
void comms_forget_keys(void);

/** List this rank's unused slots in *offer, reserved until comms_accept(). */
void comms_offer(MPI_Comm comm, struct comms_offer *offer);

/**
 * Take a slot that every rank has offered, and release the other reserved ones.
 *
 * @param states  MPI_MAX over all ranks' offer->states; NULL: the open failed.
 * @return the same slot on all ranks, perhaps an empty one; NULL: none is free.
 */
struct comms_slot *comms_accept(struct comms_offer *offer,
                                const uint64_t *states);

/** Give a slot back with its contents, or with MPI_COMM_NULL. */
void comms_return(struct comms_slot *slot, MPI_Comm comm, void *coll);

#endif
