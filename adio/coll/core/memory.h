/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Describes the memory of a list of runs for MPI: an address, a count and a
 * datatype.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  -ENOMEM.
 */
#ifndef CAPSTAN_ADIO_COLL_MEMORY_H
#define CAPSTAN_ADIO_COLL_MEMORY_H

#include "adio/coll/core/runs.h"

#include <mpi.h>

/* No message part and no round is larger: MPI counts are int. */
#define COLL_PART_MAX (1u << 30)

enum coll_flow {
    COLL_SEND,
    COLL_RECEIVE,
};

struct coll_packing;

/* A message buffer for MPI; coll_memory_free() ends it. */
struct coll_memory {
    void *base;
    int count;
    MPI_Datatype type;
    bool is_derived;
    struct coll_packing *packing; /* many small pieces, or NULL */
};

/* Reusable arrays for building datatypes. */
struct coll_scratch {
    struct coll_list list;
    MPI_Aint *displacements; /* owns the memory of the next two */
    MPI_Datatype *types;
    int *lengths;
    size_t room;
};

/** Make room for lists of n runs. @return 0 or -ENOMEM. */
int coll_scratch_reserve(struct coll_scratch *scratch, size_t n);
void coll_scratch_fini(struct coll_scratch *scratch);

/**
 * Build an MPI message buffer for a list, such as scratch->list; blocks and counts
 * are at most COLL_PART_MAX. Many small pieces go through a packing buffer.
 *
 * @return 0 or -ENOMEM; 0 if coll_scratch_reserve() has made room for the list.
 */
int coll_memory_make(struct coll_scratch *scratch, const struct coll_list *list,
                     enum coll_flow flow, struct coll_memory *out);

/** Free the description after the message; unpack received bytes first. */
void coll_memory_free(struct coll_memory *memory);

/** As coll_memory_free(), for a message that brought only `bytes`. */
void coll_memory_end(struct coll_memory *memory, uint64_t bytes);

#endif
