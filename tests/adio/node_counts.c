/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Writes and reads the same 12 MiB in columns and in cells that ranks own at
 * random, and prints how many MPI sends and collectives the engine has started:
 *
 *     node_counts PATH
 *
 * With a further argument it checks the costs of selections and samples instead.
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

static void read_list(struct adio_file *file, struct access *access)
{
    struct adio_error error;
    uint64_t bytes;

    CHECK(coll_run(file, COLL_READ, access->runs, access->n, NULL, &bytes,
                   &error) == 0);
    CHECK(access_holds(access, test.seed, FILE_BYTES));
    access_fini(access);
}

/* The ranks have a slab each of one selection, or all, for 0 slabs. It fills the table of
 * runs four times, however many they are. */
static void check_rounds(struct adio_file *file, unsigned nslabs)
{
    enum { RUNS = 4 * 1024 };
    struct access access;

    test.what = "rounds of a selection";
    file->hints.cb_buffer_size = 128u << 10;
    access_init(&access, RUNS * 16);
    for (uint64_t i = 0; i < RUNS; i++)
        if (nslabs == 0 || (int)(i * nslabs / RUNS) == test.rank)
            access_add(&access, i * 32, 8 + i % 2, 0, 1, i * 16, 0);
    read_list(file, &access);
    CHECK(file->explain.rounds <= 6);
}

/* Random samples take one meeting, but ranks that want the same still share it. */
static void check_samples(struct adio_file *file, unsigned replicas)
{
    enum { STEPS = 20, SAMPLE = 2048 };
    uint64_t nahead = 0, stored = 0, own = (unsigned)test.rank / replicas;

    test.what = "random samples";
    for (uint64_t i = 0; i < STEPS; i++) {
        struct access access;

        access_init(&access, SAMPLE);
        access_add(&access,
                   rng_mix(own * STEPS + i) % (FILE_BYTES / SAMPLE) * SAMPLE,
                   SAMPLE, 0, 1, 0, 0);
        read_list(file, &access);
        nahead += file->explain.plans_reused;
        stored += file->explain.bytes_storage;
    }
    CHECK(sum_of(stored) <= STEPS * SAMPLE * (unsigned)test.size / replicas);
    CHECK(replicas > 1 || nahead >= STEPS * 3 / 4);
}

static void check_costs(void)
{
    struct adio_file file;

    file_fill(++test.seed, FILE_BYTES);
    file_open(&file);
    check_samples(&file, 2);
    check_samples(&file, 1);
    check_rounds(&file, (unsigned)test.size);
    check_rounds(&file, 1); /* other nodes have ended after the first pass */
    check_rounds(&file, 0);
    file_close(&file);
}

int main(int argc, char **argv)
{
    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &test.rank);
    MPI_Comm_size(MPI_COMM_WORLD, &test.size);
    if (argc < 2)
        MPI_Abort(MPI_COMM_WORLD, 2);
    choose_driver(argv[1]);
    file_fill(0, 0);
    if (argc > 2)
        check_costs();
    else
        run((unsigned)test.rank, (unsigned)test.size);
    nstarted = sum_of(nstarted);
    if (test.rank == 0)
        printf("%llu\n", (unsigned long long)nstarted);
    test.driver->finalize();
    MPI_Finalize();
    return test.failures != 0;
}
