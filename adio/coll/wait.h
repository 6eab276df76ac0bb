/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Frees the CPU while a collective operation waits for other ranks.
 *
 * Threads  as coll.h.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_COLL_WAIT_H
#define CAPSTAN_ADIO_COLL_WAIT_H

#include <stdint.h>

struct coll_op;

/* How long a caller has waited; zero it before the first step. */
struct coll_wait {
    int state;
    unsigned npolls;
    double began_s;   /* MPI_Wtime() of the first nap in this state, or 0 */
    uint64_t used_ns; /* processor time of the thread, at the last step */
};

/** Yield the CPU, or sleep briefly, after a step that made no progress. */
void coll_wait(struct coll_op *op, struct coll_wait *wait);

/**
 * As coll_wait(), from MPI's progress engine. The program may compute between
 * tests, so this returns at once unless it seems to do nothing but wait.
 */
void coll_wait_in_mpi(struct coll_op *op, struct coll_wait *wait);

#endif
