/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A profiling tool, as a shared library. It wraps a few functions, and at the end
 * rank 0 prints how many "capstan:" files it has seen opened and closed.
 *
 * Without options it is of the standard's kind: MPI_NAME calls PMPI_NAME. With
 * -DLIKE_DARSHAN it defines both names, and finds the MPI by dlsym(RTLD_NEXT).
 */
#include <dlfcn.h>
#include <mpi.h>
#include <stdio.h>
#include <string.h>

#ifdef LIKE_DARSHAN
#define REAL(name) ((typeof(PMPI_##name) *)dlsym(RTLD_NEXT, "PMPI_" #name))
#else
#define REAL(name) PMPI_##name
#endif

static MPI_File last_opened;
static int nopened, nclosed;

int MPI_Init(int *argc, char ***argv)
{
    return REAL(Init)(argc, argv);
}

int MPI_File_open(MPI_Comm comm, const char *path, int amode, MPI_Info info,
                  MPI_File *file)
{
    int code = REAL(File_open)(comm, path, amode, info, file);

    if (code == MPI_SUCCESS && strncmp(path, "capstan:", 8) == 0) {
        last_opened = *file;
        nopened++;
    }
    return code;
}

/* Tools ask the MPI about the files that they see. */
int MPI_File_write_at_all(MPI_File file, MPI_Offset offset, const void *buf,
                          int count, MPI_Datatype type, MPI_Status *status)
{
    int amode;

    PMPI_File_get_amode(file, &amode);
    return REAL(File_write_at_all)(file, offset, buf, count, type, status);
}

int MPI_Wait(MPI_Request *request, MPI_Status *status)
{
    return REAL(Wait)(request, status);
}

int MPI_File_close(MPI_File *file)
{
    nclosed += nopened > 0 && *file == last_opened;
    return REAL(File_close)(file);
}

int MPI_Finalize(void)
{
    int rank;

    PMPI_Comm_rank(MPI_COMM_WORLD, &rank);
    if (rank == 0)
        printf("tool: %d opened, %d closed.\n", nopened, nclosed);
    return REAL(Finalize)();
}

#ifdef LIKE_DARSHAN
#define ALIAS(name) [[gnu::alias("MPI_" #name)]] typeof(MPI_##name) PMPI_##name;
ALIAS(Init)
ALIAS(File_open)
ALIAS(File_write_at_all)
ALIAS(Wait)
ALIAS(File_close)
ALIAS(Finalize)
#endif
