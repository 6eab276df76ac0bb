/* SPDX-License-Identifier: BSD-3-Clause */
/* Ranks write alternating blocks through aggregators; then each reads all of them. */
#include <mpi.h>
#include <stdio.h>

enum { BLOCK = 11752, BLOCKS = 32, RANKS = 2, ALL = BLOCK * BLOCKS * RANKS };
static int mine[BLOCK * BLOCKS], all[ALL];

int main(void)
{
    MPI_Datatype blocks;
    MPI_File file;
    MPI_Info info;
    int rank, wrong = 0;

    MPI_Init(NULL, NULL);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_ARE_FATAL);
    for (int i = 0; i < BLOCK * BLOCKS; i++)
        mine[i] = (i / BLOCK * RANKS + rank) * BLOCK + i % BLOCK;
    MPI_Type_vector(BLOCKS, BLOCK, BLOCK * RANKS, MPI_INT, &blocks);
    MPI_Type_commit(&blocks);
    MPI_Info_create(&info);
    MPI_Info_set(info, "romio_cb_write", "enable");
    MPI_Info_set(info, "romio_cb_read", "enable");
    MPI_File_open(MPI_COMM_WORLD, "capstan:/together",
                  MPI_MODE_CREATE | MPI_MODE_RDWR, info, &file);
    MPI_Info_free(&info);
    MPI_File_set_view(file, rank * BLOCK * sizeof(int), MPI_INT, blocks,
                      "native", MPI_INFO_NULL);
    MPI_File_write_at_all(file, 0, mine, BLOCK * BLOCKS, MPI_INT,
                          MPI_STATUS_IGNORE);
    MPI_File_sync(file);
    MPI_File_set_view(file, 0, MPI_INT, MPI_INT, "native", MPI_INFO_NULL);
    MPI_File_read_at_all(file, 0, all, ALL, MPI_INT, MPI_STATUS_IGNORE);
    MPI_File_close(&file);
    for (int i = 0; i < ALL; i++)
        wrong += all[i] != i;
    printf("rank %d: %d numbers are wrong\n", rank, wrong);
    MPI_Finalize();
    return wrong != 0;
}
