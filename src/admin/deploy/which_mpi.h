/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Identifies the user's MPI by its files, without running any of them.
 *
 * Units    none.
 * Threads  any.
 * Failure  false; nothing is said.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_WHICH_MPI_H
#define CAPSTAN_ADMIN_DEPLOY_WHICH_MPI_H

#include <limits.h>

struct which_mpi {
    char library[PATH_MAX]; /* without symbolic links */
    char wrapper[PATH_MAX]; /* where its mpicc would be */
    char name[64];          /* as configure has it: libmpich.so.12 is mpich12 */
    char abi_name[64]; /* of its library for MPI-5's standard ABI; "": none */
};

/**
 * Find an MPI's library and compiler wrapper.
 * @param wanted  NULL: the first on PATH. Else a launcher or a compiler
 * wrapper, the directory that an MPI is installed in, or how Debian's launchers
 * end: mpich, openmpi.
 */
bool which_mpi(const char *wanted, struct which_mpi *mpi_out);

#endif
