/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The ranks write a matrix by rows, and each reads one column through a view.
 * A column consists of tiny pieces, so Capstan reads it in two phases: aggregators
 * fetch large ranges, and hand each rank its pieces.
 *
 *     mpicc columns.c -o columns
 *     CAPSTAN_REPORT=1 mpirun -n 2 ./columns capstan:/matrix
 */
#include <mpi.h>
#include <stdio.h>

#define ROWS 100000 /* the matrix has one column for each rank */

static double values[ROWS];

/* Open a file on all ranks. Any error on it ends the job. */
static MPI_File open_file(const char *path, int mode)
{
    char text[MPI_MAX_ERROR_STRING];
    MPI_File file;
    int length;
    int rc = MPI_File_open(MPI_COMM_WORLD, path, mode, MPI_INFO_NULL, &file);

    if (rc != MPI_SUCCESS) {
        MPI_Error_string(rc, text, &length);
        fprintf(stderr, "MPI_File_open: %s: %s\n", path, text);
        MPI_Abort(MPI_COMM_WORLD, 1);
    }
    MPI_File_set_errhandler(file, MPI_ERRORS_ARE_FATAL);
    return file;
}

/* Write this rank's contiguous part. Each element is its own index. */
static void write_part(const char *path, int rank)
{
    MPI_File file;

    for (int i = 0; i < ROWS; i++)
        values[i] = (double)rank * ROWS + i;
    file = open_file(path, MPI_MODE_CREATE | MPI_MODE_WRONLY);
    MPI_File_write_at_all(file, rank * sizeof(values), values, ROWS, MPI_DOUBLE,
                          MPI_STATUS_IGNORE);
    MPI_File_close(&file);
}

static void read_column(const char *path, int rank, int ranks)
{
    MPI_Datatype column;
    MPI_File file;

    MPI_Type_vector(ROWS, 1, ranks, MPI_DOUBLE, &column);
    MPI_Type_commit(&column);
    file = open_file(path, MPI_MODE_RDONLY);
    MPI_File_set_view(file, rank * sizeof(double), MPI_DOUBLE, column, "native",
                      MPI_INFO_NULL);
    MPI_File_read_all(file, values, ROWS, MPI_DOUBLE, MPI_STATUS_IGNORE);
    MPI_File_close(&file);
    MPI_Type_free(&column);
}

int main(int argc, char **argv)
{
    int rank, ranks, wrong = 0;

    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &ranks);
    if (argc != 2) {
        fputs("usage: columns PATH\n", stderr);
        MPI_Abort(MPI_COMM_WORLD, 2);
    }

    write_part(argv[1], rank);
    MPI_Barrier(MPI_COMM_WORLD);
    read_column(argv[1], rank, ranks);

    for (int row = 0; row < ROWS; row++)
        wrong += values[row] != (double)row * ranks + rank;
    MPI_Allreduce(MPI_IN_PLACE, &wrong, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
    if (rank == 0)
        printf("%d columns, %d wrong values\n", ranks, wrong);
    MPI_Finalize();
    return wrong != 0;
}
