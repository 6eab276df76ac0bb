/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * PnetCDF creates a file at PATH, over one that exists. NC_NOCLOBBER must refuse, and
 * NC_CLOBBER must leave nothing of the old file. Every rank must have a driver among its
 * hints, which rank 0 prints.
 *
 *     test_names_pnetcdf PATH
 */
#include <mpi.h>
#include <pnetcdf.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define VALUES 1000 /* of each rank */

#define WANT(is_so)                                                            \
    do {                                                                       \
        if (!(is_so)) {                                                        \
            fprintf(stderr, "line %d: %s\n", __LINE__, #is_so);                \
            MPI_Abort(MPI_COMM_WORLD, 1);                                      \
        }                                                                      \
    } while (0)

static int rank, ranks;

/* Write a variable, and then enlarge the header, which moves the variable. */
static void create(const char *path, MPI_Offset count)
{
    static int values[VALUES], back[VALUES];
    static char history[2000];
    MPI_Offset start = rank * count;
    int file, dim, var;

    for (int i = 0; i < VALUES; i++)
        values[i] = 1 + i * ranks + rank;
    WANT(ncmpi_create(MPI_COMM_WORLD, path, NC_CLOBBER, MPI_INFO_NULL, &file) ==
         NC_NOERR);
    WANT(ncmpi_def_dim(file, "x", count * ranks, &dim) == NC_NOERR);
    WANT(ncmpi_def_var(file, "v", NC_INT, 1, &dim, &var) == NC_NOERR);
    WANT(ncmpi_enddef(file) == NC_NOERR);
    WANT(ncmpi_put_vara_int_all(file, var, &start, &count, values) == NC_NOERR);
    WANT(ncmpi_redef(file) == NC_NOERR);
    WANT(ncmpi_put_att_text(file, NC_GLOBAL, "history", sizeof(history),
                            history) == NC_NOERR);
    WANT(ncmpi_enddef(file) == NC_NOERR);
    WANT(ncmpi_get_vara_int_all(file, var, &start, &count, back) == NC_NOERR);
    WANT(memcmp(values, back, (size_t)count * sizeof(int)) == 0);
    WANT(ncmpi_close(file) == NC_NOERR);
    MPI_Barrier(MPI_COMM_WORLD);
}

static MPI_Offset size_of(const char *path)
{
    MPI_Offset size;
    MPI_File file;

    WANT(MPI_File_open(MPI_COMM_WORLD, path, MPI_MODE_RDONLY, MPI_INFO_NULL,
                       &file) == MPI_SUCCESS);
    WANT(MPI_File_get_size(file, &size) == MPI_SUCCESS);
    WANT(MPI_File_close(&file) == MPI_SUCCESS);
    MPI_Barrier(MPI_COMM_WORLD);
    return size;
}

int main(int argc, char **argv)
{
    const char *hints = getenv("PNETCDF_HINTS");
    MPI_Offset size;
    int file;

    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &ranks);
    WANT(argc == 2 && hints != NULL && strstr(hints, "nc_driver="));
    if (rank == 0)
        printf("hints: %s.\n", hints);
    create(argv[1], VALUES);
    size = size_of(argv[1]);
    WANT(ncmpi_create(MPI_COMM_WORLD, argv[1], NC_NOCLOBBER, MPI_INFO_NULL,
                      &file) == NC_EEXIST);
    WANT(size_of(argv[1]) == size);
    create(argv[1], 1);
    WANT(size_of(argv[1]) < size - VALUES);
    MPI_Finalize();
    return 0;
}
