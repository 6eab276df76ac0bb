/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Small independent reads beside a writer are never stale. Rank 0 writes, and the others
 * read as HDF5 does: a small file again and again, crops, or scattered pieces. Between two
 * barriers rank 0 changes bytes that they have just read, and they read these again.
 * All ranks draw the same contents. Rank 0 prints how many reads there were.
 *
 *     test_fresh_reads PREFIX SEED ROUNDS
 *
 * Each round has a new file, since a server gives no lease for a second after a write has
 * waited for one.
 */
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define BYTES_MAX (3 << 20)
#define PIECE_MAX 40000
#define LEASE_US 10000

enum pattern { SMALL_FILE, CROPS, SCATTERED, PATTERNS };

static char contents[BYTES_MAX + PIECE_MAX], path[4096];
static int rank, size;
static unsigned seed;
static long nreads;

static void require(int is_so, const char *what, long at)
{
    if (is_so)
        return;
    fprintf(stderr, "%s: rank %d: %s at %ld\n", path, rank, what, at);
    MPI_Abort(MPI_COMM_WORLD, 1);
}

static MPI_File open_file(MPI_Comm comm, int mode)
{
    MPI_File file;

    require(MPI_File_open(comm, path, mode, MPI_INFO_NULL, &file) == 0, "open",
            0);
    return file;
}

static void check(MPI_File file, int offset, int length)
{
    static char got[PIECE_MAX];
    int wanted = size - offset < length ? size - offset : length, count;
    MPI_Status status;

    require(MPI_File_read_at(file, offset, got, length, MPI_BYTE, &status) == 0,
            "read", offset);
    MPI_Get_count(&status, MPI_BYTE, &count);
    require(count == wanted, "an old end of the file", offset + count);
    require(memcmp(got, contents + offset, (size_t)count) == 0, "old bytes",
            offset);
    nreads++;
}

/* The same draw gives the same reads. */
static void read_pieces(MPI_File file, enum pattern pattern, unsigned draw)
{
    MPI_Offset told;

    check(file, 0, 8);
    check(file, 96, 512);
    for (int i = 0; pattern == CROPS && i < 4; i++) {
        int first = rand_r(&draw) % (size - 8 * 65000);

        for (int row = 0; row < 8 * 32; row++)
            check(file, first + row / 32 * 65000 + row % 32 * 720, 256);
    }
    for (int i = 0; pattern == SCATTERED && i < 600; i++)
        check(file, rand_r(&draw) % size, 1 + rand_r(&draw) % 3000);
    if (pattern == SMALL_FILE)
        check(file, 2048, PIECE_MAX);
    MPI_File_get_size(file, &told);
    require(told == size, "an old size", (long)told);
}

/* Change every byte, and perhaps the size. */
static void change(MPI_File file)
{
    int step = 1 + rand_r(&seed) % 255, old_size = size;

    size += rand_r(&seed) % 3 == 0 ? rand_r(&seed) % 200 - 100 : 0;
    for (int i = 0; i < size; i++)
        contents[i] = (char)(contents[i] + step);
    if (rank == 0 && size < old_size)
        require(MPI_File_set_size(file, size) == 0, "truncation", size);
    if (rank == 0)
        require(MPI_File_write_at(file, 0, contents, size, MPI_BYTE,
                                  MPI_STATUS_IGNORE) == 0,
                "write", 0);
    MPI_Barrier(MPI_COMM_WORLD);
}

static void play(enum pattern pattern, MPI_Comm readers)
{
    MPI_File file = MPI_FILE_NULL;
    unsigned draw = (unsigned)rand_r(&seed);

    size = pattern == SMALL_FILE
               ? 4000 + rand_r(&seed) % 34000
               : BYTES_MAX / 4 + rand_r(&seed) % (BYTES_MAX / 2);
    for (int i = 0; i < size; i++)
        contents[i] = (char)rand_r(&seed);
    if (rank == 0)
        file = open_file(MPI_COMM_SELF, MPI_MODE_CREATE | MPI_MODE_RDWR);
    change(file);
    if (rank != 0)
        file = open_file(readers, MPI_MODE_RDONLY);
    for (int i = 0; i < 3; i++) {
        int lets_leases_end = rand_r(&seed) % 2;

        if (rank != 0)
            read_pieces(file, pattern, draw);
        MPI_Barrier(MPI_COMM_WORLD);
        if (lets_leases_end)
            usleep(2 * LEASE_US);
        if (i < 2)
            change(file);
    }
    MPI_File_close(&file);
}

int main(int argc, char **argv)
{
    MPI_Comm readers;
    long all;

    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    require(argc == 4, "usage: PREFIX SEED ROUNDS", 0);
    seed = (unsigned)atol(argv[2]);
    MPI_Comm_split(MPI_COMM_WORLD, rank == 0, rank, &readers);
    for (int round = 0; round < atoi(argv[3]); round++) {
        snprintf(path, sizeof(path), "%s%d", argv[1], round);
        play(round % PATTERNS, round % 2 == 0 ? MPI_COMM_SELF : readers);
    }
    MPI_Reduce(&nreads, &all, 1, MPI_LONG, MPI_SUM, 0, MPI_COMM_WORLD);
    if (rank == 0)
        printf("%ld reads\n", all);
    MPI_Finalize();
    return 0;
}
