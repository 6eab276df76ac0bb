/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Maps new memory into all ranks of a node.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  NULL on all ranks of the node.
 */
#ifndef CAPSTAN_ADIO_COLL_SHARED_MEMORY_H
#define CAPSTAN_ADIO_COLL_SHARED_MEMORY_H

#include "adio/coll/core/nodes.h"

#include <stddef.h>

enum coll_sharing {
    COLL_BY_PROC, /* a memfd, whose pages are allocated when they are touched */
    COLL_BY_NAME, /* a file in /dev/shm, which is allocated whole */
};

/** Collective over this rank's node, and blocking. @return zeroed memory, which
 *  each rank ends with munmap(). */
void *coll_map_shared(MPI_Comm comm, const struct coll_nodes *nodes,
                      size_t bytes, enum coll_sharing way);

#endif
