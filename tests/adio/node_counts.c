/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Writes and reads the same 12 MiB in columns and in cells that ranks own at
 * random, and prints how many MPI sends and collectives the engine has started:
 *
 *     node_counts PATH
 */
#include "test_coll.h"

#define FILE_BYTES (12u << 20)
#define ROW 1536u
#define CELL 96u

struct test test;
static uint64_t nstarted;

#define COUNTED(name, parameters, arguments)                                   \
    int __real_##name parameters;                                              \
    int __wrap_##name parameters;                                              \
    int __wrap_##name parameters                                               \
    {                                                                          \
        nstarted++;                                                            \
        return __real_##name arguments;                                        \
    }
#define COUNTED_SEND(name)                                                     \
    COUNTED(name,                                                              \
            (const void *data, int n, MPI_Datatype type, int to, int tag,      \
             MPI_Comm comm, MPI_Request *request),                             \
            (data, n, type, to, tag, comm, request))

COUNTED_SEND(PMPI_Isend)
COUNTED_SEND(PMPI_Issend)
COUNTED(PMPI_Iallreduce,
        (const void *in, void *out, int n, MPI_Datatype type, MPI_Op how,
         MPI_Comm comm, MPI_Request *request),
        (in, out, n, type, how, comm, request))
COUNTED(PMPI_Iallgather,
        (const void *in, int n, MPI_Datatype type, void *out, int each,
         MPI_Datatype each_type, MPI_Comm comm, MPI_Request *request),
        (in, n, type, out, each, each_type, comm, request))

/* A clock that stands still keeps the size of rounds from following the load. */
double __wrap_PMPI_Wtime(void);
double __wrap_PMPI_Wtime(void)
{
    return 0;
}

const struct adio_driver *fault_driver(void)
{
    return test.driver;
}

static void write_and_read(struct adio_file *file, struct access *access)
{
    struct adio_error error;
    uint64_t bytes;

    access_load(access, ++test.seed);
    CHECK(coll_run(file, COLL_WRITE, access->runs, access->n, NULL, &bytes,
                   &error) == 0);
    access_load(access, 0);
    CHECK(coll_run(file, COLL_READ, access->runs, access->n, NULL, &bytes,
                   &error) == 0);
    CHECK(access_holds(access, test.seed, FILE_BYTES));
    access_fini(access);
}

static void run(uint64_t rank, uint64_t size)
{
    struct adio_file file;
    struct access access;

    file_open(&file);
    test.what = "columns";
    access_init(&access, FILE_BYTES / size);
    access_add(&access, rank * ROW / size, ROW / size, ROW, FILE_BYTES / ROW, 0,
               (int64_t)(ROW / size));
    write_and_read(&file, &access);
    test.what = "cells";
    access_init(&access, FILE_BYTES / size);
    for (uint64_t at = 0; at < FILE_BYTES; at += CELL)
        if (rng_mix(at) % 96 * size / 64 == rank)
            access_add(&access, at, CELL, 0, 1, access.n * CELL, 0);
    write_and_read(&file, &access);
    file_close(&file);
}

int main(int argc, char **argv)
{
    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &test.rank);
    MPI_Comm_size(MPI_COMM_WORLD, &test.size);
    if (argc != 2)
        MPI_Abort(MPI_COMM_WORLD, 2);
    choose_driver(argv[1]);
    file_fill(0, 0);
    run((unsigned)test.rank, (unsigned)test.size);
    nstarted = sum_of(nstarted);
    if (test.rank == 0)
        printf("%llu\n", (unsigned long long)nstarted);
    test.driver->finalize();
    MPI_Finalize();
    return test.failures != 0;
}
