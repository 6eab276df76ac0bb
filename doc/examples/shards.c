/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * All ranks read the same shards, and prefetch one while they work on another.
 * The reads are collective, so each byte leaves the servers only once.
 *
 *     mpicc shards.c -o shards
 *     mpirun -n 2 ./shards capstan:/dataset/shard-0 capstan:/dataset/shard-1
 */
#include <limits.h>
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>

struct shard {
    MPI_File file;
    MPI_Request request;
    char *bytes;
};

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

static void start_reading(struct shard *shard, const char *path)
{
    MPI_Offset size;

    shard->file = open_file(path, MPI_MODE_RDONLY);
    MPI_File_get_size(shard->file, &size);
    shard->bytes = size < INT_MAX ? (char *)malloc(size + 1) : NULL;
    if (shard->bytes == NULL) {
        fprintf(stderr, "%s: too large for one read\n", path);
        MPI_Abort(MPI_COMM_WORLD, 1);
    }
    MPI_File_iread_at_all(shard->file, 0, shard->bytes, (int)size, MPI_BYTE,
                          &shard->request);
}

/* Wait for the shard's bytes, and return their number. */
static int finish_reading(struct shard *shard)
{
    MPI_Status status;
    int size;

    MPI_Wait(&shard->request, &status);
    MPI_Get_count(&status, MPI_BYTE, &size);
    MPI_File_close(&shard->file);
    return size;
}

/* Put your own computation here. */
static long count_lines(const char *bytes, int size)
{
    long lines = 0;

    for (int i = 0; i < size; i++)
        lines += bytes[i] == '\n';
    return lines;
}

int main(int argc, char **argv)
{
    struct shard shards[2];
    long lines = 0;
    int rank, provided;

    /* At this level, shared reads also go on while the program computes. */
    MPI_Init_thread(&argc, &argv, MPI_THREAD_MULTIPLE, &provided);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    if (argc < 2) {
        fputs("usage: shards PATH...\n", stderr);
        MPI_Abort(MPI_COMM_WORLD, 2);
    }

    start_reading(&shards[1], argv[1]);
    for (int i = 1; i < argc; i++) {
        struct shard *shard = &shards[i % 2];
        int size = finish_reading(shard);

        if (i + 1 < argc)
            start_reading(&shards[(i + 1) % 2], argv[i + 1]);
        lines += count_lines(shard->bytes, size);
        free(shard->bytes);
    }
    if (rank == 0)
        printf("%ld lines in %d shards\n", lines, argc - 1);
    return MPI_Finalize();
}
