/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The program of benchmarks/overlap: how much of a nonblocking access is hidden
 * behind a step that calls no MPI?
 *
 *     overlap_io FILE WAY single|multiple MIB CORES
 *
 * Each rank moves MIB with a wait at once, and again with a step of three times
 * that before the wait. With CORES 0 the step is a sleep. Otherwise the rank is bound
 * to so many CPUs, and computes for that much processor time. Rank 0 prints what both
 * accesses cost the slowest rank: its time inside MPI, and the delay of its computation.
 *
 * Possible failures: MPI's, which end the job.
 */
#include <mpi.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define CALLS_MAX 512

static const struct way {
    const char *name;
    int ncalls;
    bool is_write, is_collective, is_shared;
} ways[] = {
    {"read", 1, false, false, false},
    {"read-512", CALLS_MAX, false, false, false},
    {"read-all", 1, false, true, false},
    {"read-same", 1, false, true, true},
    {"write", 1, true, false, false},
    {"write-512", CALLS_MAX, true, false, false},
    {"write-all", 1, true, true, false},
    {0},
};

static int rank, total, cores;
static char *memory;

static void start(MPI_File file, const struct way *way, int i,
                  MPI_Request *request)
{
    int size = total / way->ncalls;
    MPI_Offset at = (way->is_shared ? 0 : (MPI_Offset)rank * total) +
                    (MPI_Offset)(i * 37 % way->ncalls) * size;
    char *part = memory + (size_t)i * (size_t)size;

    if (way->is_write)
        (way->is_collective ? MPI_File_iwrite_at_all : MPI_File_iwrite_at)(
            file, at, part, size, MPI_BYTE, request);
    else
        (way->is_collective ? MPI_File_iread_at_all : MPI_File_iread_at)(
            file, at, part, size, MPI_BYTE, request);
}

/* Keep the first `cores` CPUs. @return false: there are fewer. */
static bool bind_rank(void)
{
    cpu_set_t cpus;

    if (sched_getaffinity(0, sizeof(cpus), &cpus) != 0)
        return false;
    for (size_t cpu = CPU_SETSIZE; cpu-- > 0 && CPU_COUNT(&cpus) > cores;)
        CPU_CLR(cpu, &cpus);
    return CPU_COUNT(&cpus) == cores &&
           sched_setaffinity(0, sizeof(cpus), &cpus) == 0;
}

static double processor_s(void)
{
    struct timespec now;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* @return the time that the step would have taken without the access. */
static double take_step(double step_s)
{
    double begun_s = cores > 0 ? processor_s() : MPI_Wtime();
    volatile double x = 0.3;

    if (cores == 0) {
        usleep((useconds_t)(step_s * 1e6));
        return MPI_Wtime() - begun_s;
    }
    while (processor_s() - begun_s < step_s)
        for (int i = 0; i < 20000; i++)
            x = 3.9 * x * (1 - x);
    return processor_s() - begun_s;
}

static double seconds_inside(MPI_File file, const struct way *way,
                             double step_s)
{
    static MPI_Request requests[CALLS_MAX];
    double took_s;

    MPI_Barrier(MPI_COMM_WORLD);
    took_s = -MPI_Wtime();
    for (int i = 0; i < way->ncalls; i++)
        start(file, way, i, &requests[i]);
    took_s -= take_step(step_s);
    MPI_Waitall(way->ncalls, requests, MPI_STATUSES_IGNORE);
    took_s += MPI_Wtime();
    MPI_Allreduce(MPI_IN_PLACE, &took_s, 1, MPI_DOUBLE, MPI_MAX,
                  MPI_COMM_WORLD);
    return took_s;
}

int main(int argc, char **argv)
{
    const struct way *way = ways;
    double at_once_s, after_step_s;
    MPI_File file;
    int level;

    while (argc == 6 && way->name != NULL && strcmp(way->name, argv[2]) != 0)
        way++;
    total = argc == 6 && atoi(argv[4]) < 2048 ? atoi(argv[4]) << 20 : 0;
    if (way->name == NULL || total <= 0 ||
        (memory = malloc((size_t)total)) == NULL) {
        fputs("usage: overlap_io FILE WAY single|multiple MIB CORES\n", stderr);
        return 2;
    }
    cores = atoi(argv[5]);
    if (cores != 0 && !bind_rank()) {
        fprintf(stderr, "overlap_io: cannot bind the rank to %d CPUs\n", cores);
        return 1;
    }
    memset(memory, 1, (size_t)total);
    MPI_Init_thread(&argc, &argv,
                    argv[3][0] == 'm' ? MPI_THREAD_MULTIPLE : MPI_THREAD_SINGLE,
                    &level);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_ARE_FATAL);
    MPI_File_open(MPI_COMM_WORLD, argv[1], MPI_MODE_RDWR, MPI_INFO_NULL, &file);
    seconds_inside(file, way, 0); /* connects, and touches the pages */
    at_once_s = seconds_inside(file, way, 0);
    after_step_s = seconds_inside(file, way, 3 * at_once_s);
    if (rank == 0)
        printf("%.6f %.6f\n", at_once_s, after_step_s);
    MPI_File_close(&file);
    free(memory);
    return MPI_Finalize();
}
