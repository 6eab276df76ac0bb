/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Files and their communicators: closed files leave theirs to later ones, and
 * whatever the program does with its own, files stay apart. Run with
 * MPI_THREAD_MULTIPLE where Open MPI has it.
 */
#include "mpi_test.h"

#include <pthread.h>
#include <string.h>

#define FILES 11 /* more at once than any number that is kept */
#define TURNS 20
#define WORDS 20000

struct mpi_test test;

static void open_on(MPI_Comm comm, const char *name, int i, MPI_File *file)
{
    char path[4200];

    snprintf(path, sizeof(path), "%s%s%d", test.prefix, name, i);
    OK(MPI_File_open(comm, path, MPI_MODE_CREATE | MPI_MODE_RDWR, MPI_INFO_NULL,
                     file));
}

/* Each rank writes its own word, and reads its neighbour's. */
static void exchange(MPI_Comm comm, MPI_File file, int word)
{
    int rank, size, next, mine, read = -1;

    MPI_Comm_rank(comm, &rank);
    MPI_Comm_size(comm, &size);
    next = (rank + 1) % size;
    mine = word * 1000 + rank;
    OK(MPI_File_write_at_all(file, rank * (int)sizeof(int), &mine, 1, MPI_INT,
                             MPI_STATUS_IGNORE));
    OK(MPI_File_sync(file));
    MPI_Barrier(comm);
    OK(MPI_File_read_at_all(file, next * (int)sizeof(int), &read, 1, MPI_INT,
                            MPI_STATUS_IGNORE));
    CHECK(read == word * 1000 + next);
}

/* Closed in another order than opened, and then opened again. */
static void test_many_files_at_once_stay_apart(void)
{
    MPI_File files[FILES];

    for (int turn = 0; turn < 2; turn++) {
        for (int i = 0; i < FILES; i++)
            open_on(MPI_COMM_WORLD, "many", i, &files[i]);
        for (int i = FILES - 1; i >= 0; i--)
            exchange(MPI_COMM_WORLD, files[i], i + turn);
        for (int i = 0; i < FILES; i++)
            OK(MPI_File_close(&files[i * 3 % FILES]));
    }
}

/* Count the MiB of rings that this process has mapped, touched or not. */
static unsigned long mapped_mib(void)
{
    FILE *maps = fopen("/proc/self/maps", "re");
    unsigned long begin, end, bytes = 0;
    char line[4400];

    while (maps != NULL && fgets(line, sizeof(line), maps) != NULL)
        if (strstr(line, "capstan-ring") != NULL &&
            sscanf(line, "%lx-%lx", &begin, &end) == 2)
            bytes += end - begin;
    CHECK(maps != NULL && fclose(maps) == 0);
    return bytes >> 20;
}

/* More collectives than the pool has rings, which ranks start in different orders. */
static void test_files_share_a_pool_of_rings(void)
{
    static int words[FILES][WORDS], read[FILES][WORDS];
    MPI_Request requests[FILES];
    MPI_File files[FILES];
    MPI_Datatype column;

    MPI_Type_vector(WORDS / 10, 10, 10 * test.size, MPI_INT, &column);
    MPI_Type_commit(&column);
    for (int i = 0; i < FILES; i++) {
        MPI_Comm comm;

        MPI_Comm_split(MPI_COMM_WORLD, 0, -test.rank, &comm);
        open_on(comm, "pool", i, &files[i]);
        MPI_Comm_free(&comm);
        OK(MPI_File_set_view(files[i], test.rank * 40, MPI_INT, column,
                             "native", MPI_INFO_NULL));
        for (int k = 0; k < WORDS; k++)
            words[i][k] = (k * FILES + i) * test.size + test.rank;
    }
    CHECK(mapped_mib() <= 66);
    for (int n = 0, i = test.rank % FILES; n < FILES; n++, i = (i + 1) % FILES)
        OK(MPI_File_iwrite_at_all(files[i], 0, words[i], WORDS, MPI_INT,
                                  &requests[i]));
    OK(MPI_Waitall(FILES, requests, MPI_STATUSES_IGNORE));
    for (int n = 0, i = test.rank % FILES; n < FILES; n++, i = (i + 3) % FILES)
        OK(MPI_File_iread_at_all(files[i], 0, read[i], WORDS, MPI_INT,
                                 &requests[i]));
    OK(MPI_Waitall(FILES, requests, MPI_STATUSES_IGNORE));
    CHECK(memcmp(words, read, sizeof(read)) == 0);
    for (int i = 0; i < FILES; i++)
        OK(MPI_File_close(&files[i]));
    MPI_Type_free(&column);
}

/* Ranks drop their idle groups at different times, and come back to them. */
static void test_idle_groups_are_dropped(void)
{
    MPI_Comm comms[FILES];
    MPI_File file;

    for (int i = 0; i < FILES; i++)
        MPI_Comm_split(MPI_COMM_WORLD, test.rank == i % 5,
                       test.rank * (i + 3) % 13, &comms[i]);
    for (int turn = 0; turn < 3 * FILES; turn++) {
        int i = turn < FILES ? turn : turn % 5;

        open_on(comms[i], "idle", 2 * turn + (test.rank == i % 5), &file);
        exchange(comms[i], file, turn);
        OK(MPI_File_close(&file));
        CHECK(mapped_mib() <= 4 * 66);
    }
    for (int i = 0; i < FILES; i++)
        MPI_Comm_free(&comms[i]);
}

/* The program's communicator goes first, or the file does. */
static void test_a_communicator_is_freed_under_a_file(void)
{
    for (int i = 0; i < TURNS; i++) {
        MPI_Comm comm, half;
        MPI_File file, other;

        MPI_Comm_dup(MPI_COMM_WORLD, &comm);
        MPI_Comm_split(comm, test.rank % 2, -test.rank, &half);
        open_on(comm, "dup", 0, &file);
        open_on(half, "half", test.rank % 2, &other);
        MPI_Comm_free(&comm);
        if (i % 2 == 0)
            MPI_Comm_free(&half);
        exchange(MPI_COMM_WORLD, file, i);
        OK(MPI_File_close(&file));
        OK(MPI_File_close(&other));
        if (i % 2 != 0) {
            open_on(half, "half", test.rank % 2, &other);
            exchange(half, other, i);
            OK(MPI_File_close(&other));
            MPI_Comm_free(&half);
        }
    }
}

/* What a file leaves behind says nothing about the next one. */
static void test_a_shared_pointer_begins_anew(void)
{
    MPI_Offset at;
    MPI_File file;
    char byte = 'x';

    for (int i = 0; i < 3; i++) {
        open_on(MPI_COMM_WORLD, "pointer", i, &file);
        OK(MPI_File_get_position_shared(file, &at));
        CHECK(at == 0);
        MPI_Barrier(MPI_COMM_WORLD);
        OK(MPI_File_write_shared(file, &byte, 1, MPI_BYTE, MPI_STATUS_IGNORE));
        MPI_Barrier(MPI_COMM_WORLD);
        OK(MPI_File_get_position_shared(file, &at));
        CHECK(at == test.size);
        OK(MPI_File_close(&file));
    }
}

struct worker {
    pthread_t thread;
    MPI_Comm comm;
    int number;
};

static void *work(void *arg)
{
    struct worker *worker = arg;
    MPI_File file;

    for (int i = 0; i < TURNS; i++) {
        open_on(worker->comm, "thread", worker->number, &file);
        exchange(worker->comm, file, i);
        OK(MPI_File_close(&file));
    }
    return NULL;
}

/* Threads open and close at their own pace on each rank, on communicators with
 * the same ranks. */
static void test_threads_open_files_of_their_own(void)
{
    struct worker workers[3];

    for (int i = 0; i < 3; i++) {
        workers[i].number = i;
        MPI_Comm_dup(MPI_COMM_WORLD, &workers[i].comm);
    }
    for (int i = 0; i < 3; i++) {
        struct worker *worker = &workers[(i + test.rank) % 3];

        CHECK(pthread_create(&worker->thread, NULL, work, worker) == 0);
    }
    for (int i = 0; i < 3; i++)
        pthread_join(workers[i].thread, NULL);
    for (int i = 0; i < 3; i++)
        MPI_Comm_free(&workers[i].comm);
}

int main(int argc, char **argv)
{
    int provided;

    MPI_Init_thread(&argc, &argv, MPI_THREAD_MULTIPLE, &provided);
    MPI_Comm_rank(MPI_COMM_WORLD, &test.rank);
    MPI_Comm_size(MPI_COMM_WORLD, &test.size);
    CHECK(argc == 2);
    test.prefix = argv[1];
    test_files_share_a_pool_of_rings();
    test_idle_groups_are_dropped();
    test_many_files_at_once_stay_apart();
    test_a_communicator_is_freed_under_a_file();
    test_a_shared_pointer_begins_anew();
    if (provided == MPI_THREAD_MULTIPLE)
        test_threads_open_files_of_their_own();
    MPI_Finalize();
    return 0;
}
