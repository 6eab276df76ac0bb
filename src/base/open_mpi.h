/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Detects at run time whether the MPI is Open MPI. A macro of mpi.h cannot:
 * code that is compiled for MPI-5's standard ABI runs with any MPI.
 *
 * Units    none.
 * Threads  any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_OPEN_MPI_H
#define CAPSTAN_BASE_OPEN_MPI_H

#include <dlfcn.h>
#include <stddef.h>

/** True if Open MPI is loaded. The caller's library must link the MPI. */
static inline bool open_mpi_is_loaded(void)
{
    return dlsym(RTLD_DEFAULT, "opal_progress") != NULL;
}

#endif
