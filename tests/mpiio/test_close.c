/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Files whose last flush fails, for test_close.sh, below fault_preload.so:
 *
 *     test_close PREFIX handled|synced|returned|fatal|forgotten
 *
 * The last word says what the program does about errors: a handler of its own
 * must hear of the class once on each rank; synced gets the error from a sync;
 * forgotten leaves the close to MPI_Finalize.
 */
#include "tests/mpi/fault_preload.h"
#include "../mpi/mpi_test.h"

#include <dlfcn.h>
#include <errno.h>
#include <stdarg.h>
#include <string.h>

struct mpi_test test;

static int nheard, heard;

static void hear(MPI_File *file, int *code, ...)
{
    MPI_Error_class(*code, &heard);
    nheard++;
}

static void arm(const char *path, int how)
{
    fault_arm_fn *arm_it = (fault_arm_fn *)dlsym(RTLD_DEFAULT, "fault_arm");

    CHECK(arm_it != NULL);
    if (arm_it != NULL)
        arm_it(path, how);
}

int main(int argc, char **argv)
{
    MPI_Errhandler handler = MPI_ERRORS_RETURN;
    const char *what = argc == 3 ? argv[2] : "";
    char byte = 'x';
    MPI_File file;

    test_start(&argc, &argv);
    OK(MPI_File_open(MPI_COMM_WORLD, test_path("full"),
                     MPI_MODE_CREATE | MPI_MODE_RDWR, MPI_INFO_NULL, &file));
    test_is_ours(file);
    if (strcmp(what, "handled") == 0)
        OK(MPI_File_create_errhandler(hear, &handler));
    if (strcmp(what, "fatal") == 0)
        handler = MPI_ERRORS_ARE_FATAL;
    OK(MPI_File_set_errhandler(file, handler));
    if (test.rank == test.size - 1)
        OK(MPI_File_write_at(file, 0, &byte, 1, MPI_BYTE, MPI_STATUS_IGNORE));
    MPI_Barrier(MPI_COMM_WORLD);
    arm("full", ENOSPC);
    if (strcmp(what, "synced") == 0)
        FAILS(MPI_ERR_NO_SPACE, MPI_File_sync(file));
    if (strcmp(what, "forgotten") != 0)
        MPI_File_close(&file);
    fputs("the program goes on\n", stderr);
    CHECK(strcmp(what, "fatal") != 0);
    CHECK(nheard == (strcmp(what, "handled") == 0));
    CHECK(nheard == 0 || heard == MPI_ERR_NO_SPACE);
    MPI_Finalize();
    return 0;
}
