/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Examines the caller's environment for an MPI job: which programs PATH finds,
 * and which engines for MPI-IO Open MPI may use.
 *
 * Units    buffers have PATH_MAX bytes.
 * Threads  one.
 * Failure  a file that cannot be read sets nothing.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_JOB_ENV_H
#define CAPSTAN_ADMIN_DEPLOY_JOB_ENV_H

#include "admin/deploy/which_mpi.h"

/* The lists of variables that Open MPI 4 and 5 hand on to other hosts. */
#define JOB_ENV_HANDED_ON_4 "OMPI_MCA_mca_base_env_list_internal"
#define JOB_ENV_HANDED_ON_5 "PMIX_MCA_pmdl_ompi_include_envars"
#define JOB_ENV_USUAL_5 "OMPI_*,OPAL_*"

/** The directory of the `capstan` to call: in a build tree, of its wrapper. */
void job_env_own_directory(char *directory_out);

/** Find the first directory of a list like PATH that has this program.
 *  @return the item's place in `list`, or the end of `list` if none has. */
const char *job_env_find(const char *list, const char *program,
                         char *directory_out);

/** True if both paths lead to the same file. */
bool job_env_is_same(const char *a, const char *b);

/** The first of mpirun, mpiexec, python3 and sh in a directory, or NULL. */
const char *job_env_shared_program(const char *directory);

/* Open MPI's parameter `io`. */
struct job_engines {
    char list[PATH_MAX];
    char source[PATH_MAX]; /* the variable or file that sets it */
    const char *remedy;    /* "": adding Capstan to the list mends it */
};

/** True if Open MPI's parameter `io` excludes Capstan's component.
 *  @param mpi  NULL: not known. */
bool job_env_shuts_out(const struct which_mpi *mpi,
                       struct job_engines *engines_out);

#endif
