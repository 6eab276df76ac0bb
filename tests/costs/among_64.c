/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps 64 small reads or writes under way, for test_among_64.sh.
 *
 *   among_64 fill             write the file by MPI_File_iwrite_at
 *   among_64 library ROUNDS   read it by libcapstan, with a plug
 *   among_64 mpi ROUNDS       read it by MPI_File_iread_at
 *   among_64 compute          start reads, and call MPI again only when the
 *                             servers have answered all of them
 */
#include <capstan/cluster.h>
#include <capstan/file.h>

#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define PATH "/among"
#define COUNT 64
#define SIZE 2048
#define RECORDS 2048 /* of the file: four stripes */
#define TARGETS 2
#define PATIENCE_S 60

static uint32_t memory[COUNT][SIZE / sizeof(uint32_t)];
static unsigned records[COUNT]; /* which one each holds */
static struct capstan_session *session;
static MPI_Request requests[COUNT];

static void must(bool is_so, const char *what)
{
    if (is_so)
        return;
    fprintf(stderr, "FAIL: %s\n", what);
    exit(1);
}

/* @return the offset of a record that no pattern leads to. */
static uint64_t draw(unsigned i)
{
    records[i] = (unsigned)random() % RECORDS;
    memset(memory[i], 0xff, SIZE);
    return (uint64_t)records[i] * SIZE;
}

static void compare(void)
{
    for (unsigned i = 0; i < COUNT; i++)
        for (unsigned k = 0; k < SIZE / sizeof(uint32_t); k++)
            must(memory[i][k] == records[i] * SIZE + k, "wrong bytes");
}

static void fill(MPI_File file)
{
    for (unsigned first = 0; first < RECORDS; first += COUNT) {
        for (unsigned i = 0; i < COUNT; i++) {
            for (unsigned k = 0; k < SIZE / sizeof(uint32_t); k++)
                memory[i][k] = (first + i) * SIZE + k;
            MPI_File_iwrite_at(file, (MPI_Offset)(first + i) * SIZE, memory[i],
                               SIZE, MPI_BYTE, &requests[i]);
        }
        MPI_Waitall(COUNT, requests, MPI_STATUSES_IGNORE);
    }
}

static void start_reads(MPI_File file)
{
    for (unsigned i = 0; i < COUNT; i++)
        MPI_File_iread_at(file, (MPI_Offset)draw(i), memory[i], SIZE, MPI_BYTE,
                          &requests[i]);
}

static void read_by_mpi(MPI_File file, int rounds)
{
    while (rounds-- > 0) {
        start_reads(file);
        MPI_Waitall(COUNT, requests, MPI_STATUSES_IGNORE);
        compare();
    }
}

static void read_round(struct capstan_file *file)
{
    struct capstan_request *started[COUNT];
    uint64_t bytes;

    capstan_session_plug(session);
    for (unsigned i = 0; i < COUNT; i++) {
        const struct capstan_run run = {
            .offset = draw(i), .length = SIZE, .count = 1, .memory = memory[i]};

        must(capstan_file_readv_start(file, &run, 1, &started[i]) == 0,
             capstan_session_error(session));
    }
    for (unsigned i = 0; i < COUNT; i++)
        must(capstan_request_wait(&started[i], &bytes) == 0 && bytes == SIZE,
             capstan_session_error(session));
    compare();
}

static void read_by_library(int rounds)
{
    struct capstan_file *file;

    must(capstan_file_open(session, PATH, CAPSTAN_OPEN_READ, NULL, &file) == 0,
         capstan_session_error(session));
    while (rounds-- > 0)
        read_round(file);
    must(capstan_file_close(&file) == 0, capstan_session_error(session));
}

/* Asked by a session of our own, so that MPI's is not moved on. */
static uint64_t bytes_sent(void)
{
    struct capstan_counter counters[CAPSTAN_COUNTERS_MAX];
    uint64_t sum = 0;
    size_t count;

    for (uint16_t id = 1; id <= TARGETS; id++) {
        must(capstan_target_counters(session, id, counters,
                                     CAPSTAN_COUNTERS_MAX, &count) == 0,
             capstan_session_error(session));
        for (size_t i = 0; i < count; i++)
            if (strcmp(counters[i].name, "bytes_sent") == 0)
                sum += counters[i].value;
    }
    return sum;
}

static void compute(MPI_File file)
{
    read_by_mpi(file, 1); /* connects */
    for (unsigned round = 0; round < 10; round++) {
        uint64_t due = bytes_sent() + (uint64_t)COUNT * SIZE;
        time_t until = time(NULL) + PATIENCE_S;

        start_reads(file);
        while (bytes_sent() < due)
            must(time(NULL) < until, "the reads wait for the program");
        MPI_Waitall(COUNT, requests, MPI_STATUSES_IGNORE);
        compare();
    }
}

static void use_mpi(const char *what, int rounds)
{
    MPI_File file;

    MPI_Init(NULL, NULL);
    MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_ARE_FATAL);
    MPI_File_open(MPI_COMM_SELF, "capstan:" PATH,
                  MPI_MODE_CREATE | MPI_MODE_RDWR, MPI_INFO_NULL, &file);
    if (strcmp(what, "fill") == 0)
        fill(file);
    else if (strcmp(what, "compute") == 0)
        compute(file);
    else
        read_by_mpi(file, rounds);
    MPI_File_close(&file);
    MPI_Finalize();
}

int main(int argc, char **argv)
{
    int rounds = argc > 2 ? (int)strtol(argv[2], NULL, 10) : 0;

    must(argc > 1, "usage: among_64 fill|library|mpi|compute [ROUNDS]");
    must(capstan_session_open(NULL, &session) == 0, capstan_open_error());
    if (strcmp(argv[1], "library") == 0)
        read_by_library(rounds);
    else
        use_mpi(argv[1], rounds);
    capstan_session_close(&session);
    return 0;
}
