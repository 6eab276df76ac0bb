/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks whether this shell's settings would keep Capstan out of an MPI job, or
 * give the job another MPI than the user has loaded.
 */
#include "admin/check/check.h"

#include <stdlib.h>
#include <string.h>

#include "admin/deploy/job_env.h"

/* Check that Open MPI's parameter `io` allows Capstan. It concerns only the
 * component, not the preloaded library. */
static void check_engines(struct check *check)
{
    const char *preloaded = getenv("LD_PRELOAD");
    struct job_engines engines;
    struct which_mpi mpi;

    if (!which_mpi(NULL, &mpi) || strncmp(mpi.name, "mpich", 5) == 0 ||
        (preloaded != NULL && strstr(preloaded, "libcapstan_mpi") != NULL) ||
        !job_env_shuts_out(&mpi, &engines))
        return;
    check_add(check,
              engines.remedy[0] != '\0' ? engines.remedy
                                        : "`eval \"$(capstan env)\"` adds it",
              "%.400s: Open MPI's engines are '%.400s', without Capstan",
              engines.source, engines.list);
}

/* Add a fault if Capstan's directory is a system one, is first on PATH, and has
 * an mpirun that hides another. Modules and environments normally go first, so
 * the output of an earlier `capstan env` has most likely moved it there. */
static void check_path(struct check *check)
{
    const char *list = getenv("PATH"), *rest;
    char own[PATH_MAX], first[PATH_MAX], later[PATH_MAX];

    job_env_own_directory(own);
    if (list == NULL || job_env_find(list, "mpirun", first) != list ||
        *list == '\0' || !job_env_is_same(first, own) ||
        (!job_env_is_same(own, "/usr/bin") &&
         !job_env_is_same(own, "/usr/local/bin")))
        return;
    for (rest = list; *rest != '\0';
         rest = job_env_find(rest, "mpirun", later)) {
        if (rest != list && !job_env_is_same(later, first) &&
            !job_env_is_same(later, "/usr/bin")) {
            check_add(
                check,
                "load that MPI's module again, and drop saved output of "
                "`capstan env` that sets PATH",
                "%.400s is first on PATH, so its mpirun hides that of %.400s",
                first, later);
            return;
        }
        rest += strcspn(rest, ":");
        rest += *rest == ':';
    }
}

void check_job(struct check *check)
{
    check_engines(check);
    check_path(check);
}
