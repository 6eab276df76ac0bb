/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * With MPICH, whose communicators are few: each file takes one, and running out of
 * them is an error of the open, after which all files still work.
 *
 *     test_last_comms PREFIX LEFT      the program takes all others itself
 */
#include "../mpi/mpi_test.h"

#define COMMS_MAX 4096

struct mpi_test test;

int main(int argc, char **argv)
{
    static MPI_Comm comms[COMMS_MAX];
    static MPI_File files[COMMS_MAX];
    int ncomms = 0, nfiles = 0, left = 0;
    MPI_Errhandler handler;

    test_start(&argc, &argv);
    MPI_Comm_set_errhandler(MPI_COMM_SELF, MPI_ERRORS_RETURN);
    while (MPI_Comm_dup(MPI_COMM_SELF, &comms[ncomms]) == MPI_SUCCESS)
        CHECK(++ncomms < COMMS_MAX);
    for (; left < atoi(argv[2]) && ncomms > 0; left++) {
        MPI_Comm_free(&comms[--ncomms]);
        while (MPI_File_open(MPI_COMM_WORLD, test_path("last"),
                             MPI_MODE_CREATE | MPI_MODE_RDWR, MPI_INFO_NULL,
                             &files[nfiles]) == MPI_SUCCESS)
            CHECK(++nfiles < COMMS_MAX);
    }
    printf("%d files with %d communicators\n", nfiles, left);
    CHECK(nfiles == left);
    MPI_Comm_get_errhandler(MPI_COMM_WORLD, &handler);
    CHECK(handler == MPI_ERRORS_ARE_FATAL);
    while (nfiles-- > 0) {
        if (nfiles < 20)
            OK(MPI_File_write_at_all(files[nfiles], test.rank, "x", 1, MPI_BYTE,
                                     MPI_STATUS_IGNORE));
        OK(MPI_File_close(&files[nfiles]));
    }
    return MPI_Finalize();
}
