/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tells whether MPI_COMM_WORLD exists. Programs that use MPI's sessions may
 * have none.
 *
 * Units    none.
 * Threads  any.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_WORLD_H
#define CAPSTAN_ADIO_WORLD_H

#include <mpi.h>

/** True between MPI_Init and the end of MPI_Finalize. */
static inline bool adio_has_world(void)
{
    int is_initialized, is_finalized;

    PMPI_Initialized(&is_initialized);
    PMPI_Finalized(&is_finalized);
    return is_initialized && !is_finalized;
}

#endif
