/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Detects launch mistakes that MPI accepts, and that would cause a misleading
 * error or none at all:
 *
 *   - A launcher other than MPI's started several processes. Each is an MPI job
 * of its own, so all would load the same samples. - The MPI has neither
 * Capstan's component nor libcapstan_mpi. To its own engines "capstan:" is the
 * beginning of a file's name, and there is no such file.
 */
#include "loader/reader/priv.h"

#include "base/open_mpi.h"

#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PREFIX "capstan:"

/*
 * The variables in which launchers give the number of processes. A Slurm batch
 * script is itself number 0 of SLURM_NTASKS, so there only a higher number
 * proves that several processes run.
 */
static const struct {
    const char *count;
    const char *number; /* NULL: it does not matter */
} launchers[] = {
    {"WORLD_SIZE", NULL}, /* torchrun, accelerate, deepspeed */
    {"SLURM_STEP_NUM_TASKS", NULL},
    {"SLURM_NTASKS", "SLURM_PROCID"},
    {"PMI_SIZE", NULL},
    {"FLUX_JOB_SIZE", NULL},
    {"JSM_NAMESPACE_SIZE", NULL},
    {"HOROVOD_SIZE", NULL},
};

static long number_in(const char *variable)
{
    const char *value = getenv(variable);

    return value != NULL ? strtol(value, NULL, 10) : 0;
}

/* True if an MPI launcher started this process; it overrides the others. */
static bool is_launched_by_mpi(void)
{
    return getenv(open_mpi_is_loaded() ? "OMPI_COMM_WORLD_SIZE" : "PMI_SIZE") !=
           NULL;
}

/*
 * True if comm is an MPI_COMM_WORLD of one process. Any other communicator is
 * taken as deliberate.
 */
static bool is_alone(MPI_Comm comm)
{
    int size, result;

    MPI_Comm_size(MPI_COMM_WORLD, &size);
    MPI_Comm_compare(comm, MPI_COMM_WORLD, &result);
    return size == 1 && result == MPI_IDENT;
}

static int check_launcher(MPI_Comm comm, char *text)
{
    if (!is_alone(comm) || is_launched_by_mpi())
        return 0;
    for (size_t i = 0; i < sizeof(launchers) / sizeof(launchers[0]); i++) {
        const char *name = launchers[i].count, *number = launchers[i].number;
        long count = number_in(name);

        if (count <= 1 || (number != NULL && number_in(number) == 0))
            continue;
        snprintf(
            text, CAPSTAN_LAUNCH_TEXT_MAX,
            "%s=%ld, but to MPI this process is alone: each would have all "
            "the data. Start the program by `mpirun -n %ld', or give "
            "MPI_COMM_SELF if each is to work alone",
            name, count, count);
        return -EINVAL;
    }
    return 0;
}

const struct multifile_ops *launch_library(void)
{
    multifile_finder_fn *find =
        (multifile_finder_fn *)dlsym(RTLD_DEFAULT, MULTIFILE_FINDER);

    return find != NULL ? find() : NULL;
}

/* True if Open MPI has loaded the component, which then has its variables. */
static bool has_component(void)
{
    int provided, index;
    bool has;

    if (!open_mpi_is_loaded())
        return false;
    if (MPI_T_init_thread(MPI_THREAD_MULTIPLE, &provided) != MPI_SUCCESS)
        return true;
    has = MPI_T_cvar_get_index("io_capstan_priority", &index) == MPI_SUCCESS;
    MPI_T_finalize();
    return has;
}

static int check_component(const char *path, char *text)
{
    const char *engine = getenv("OMPI_MCA_io");

    if (strncmp(path, PREFIX, strlen(PREFIX)) != 0 ||
        launch_library() != NULL || has_component())
        return 0;
    if (engine != NULL)
        snprintf(text, CAPSTAN_LAUNCH_TEXT_MAX,
                 "%s: --mca io %s leaves out Capstan's component", path,
                 engine);
    else
        snprintf(text, CAPSTAN_LAUNCH_TEXT_MAX,
                 "%s: this process's MPI has not found Capstan's component, "
                 "mca_io_capstan, nor libcapstan_mpi: run `eval \"$(capstan "
                 "env)\"' in this shell first, with --mpi if it is not the one "
                 "on PATH",
                 path);
    return -ENOTSUP;
}

int capstan_launch_check(MPI_Comm comm, const char *path, char *text)
{
    int rc = comm != MPI_COMM_NULL ? check_launcher(comm, text) : 0;

    return rc == 0 && path != NULL ? check_component(path, text) : rc;
}
