/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The background's thread, as a program meets it.
 *
 *     test_thread capstan:/PREFIX          its life
 *     test_thread capstan:/PATH COPY       prefetch a file; COPY is a local one
 *
 * Its life: rank 0 starts one to keep its file, and blocking calls start no other.
 * The first nonblocking call starts one, unless CAPSTAN_BACKGROUND is 0. It takes no
 * signals, rests while nothing is under way, and survives forks.
 * MPI_Finalize ends it, after the freed writes to
 * PREFIX"left", a file that is never closed.
 */
#include "patience.h"

#include <dlfcn.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>

#define BYTES (4 << 20)
#define PIECE 3000
#define MANY 10000 /* more than run at once, and than can be registered */

struct mpi_test test;

static unsigned char bytes[BYTES];
static _Atomic bool is_read_enough;

static void check_that_it_rests(void)
{
    unsigned long long before = 0, after = 1, blocked = 0;
    time_t begun = time(NULL);

    while (!has_thread())
        be_patient(begun, "there is no thread");
    while (before != after) {
        be_patient(begun, "the thread keeps waking");
        CHECK(read_status("voluntary_ctxt_switches: %llu", &before));
        usleep(300000); /* only leases have a longer timer */
        CHECK(read_status("voluntary_ctxt_switches: %llu", &after));
    }
    CHECK(read_status("SigBlk: %llx", &blocked));
    CHECK((blocked >> (SIGINT - 1) & 1) && (blocked >> (SIGALRM - 1) & 1) &&
          (blocked >> (SIGUSR1 - 1) & 1) && (blocked >> (SIGCHLD - 1) & 1));
}

/* A child of fork reads its parent's file, and so does its own child. Writes fail. */
static bool can_only_read(MPI_File file, bool has_child)
{
    unsigned char seen[PIECE];
    MPI_Offset size;
    int status = 0;

    if (MPI_File_write_at(file, 0, bytes, 1, MPI_BYTE, MPI_STATUS_IGNORE) ==
            MPI_SUCCESS ||
        MPI_File_read_at(file, 5, seen, PIECE, MPI_BYTE, MPI_STATUS_IGNORE) !=
            MPI_SUCCESS ||
        MPI_File_get_size(file, &size) != MPI_SUCCESS)
        return false;
    if (has_child && fork() == 0)
        _exit(!can_only_read(file, false));
    if (has_child && wait(&status) < 0)
        return false;
    return status == 0 && size == BYTES && memcmp(seen, bytes + 5, PIECE) == 0;
}

/* Children work, whatever the thread was doing at the fork. */
static void fork_beside_writes(MPI_File file)
{
    for (int i = 0; i < 10; i++) {
        MPI_Request request;
        pid_t child;
        int status;

        OK(MPI_File_iwrite_at(file, 0, bytes, BYTES, MPI_BYTE, &request));
        usleep(200u * (unsigned)i);
        child = fork();
        if (child == 0)
            _exit(!can_only_read(file, i == 0));
        CHECK(waitpid(child, &status, 0) == child && status == 0);
        OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
    }
}

static void *keep_reading(void *file)
{
    static unsigned char seen[BYTES];

    while (!is_read_enough)
        OK(MPI_File_read_at(file, 0, seen, BYTES, MPI_BYTE, MPI_STATUS_IGNORE));
    return NULL;
}

/* The same while another thread of the program is in a call on the file. */
static void fork_beside_a_reader(MPI_File file)
{
    pthread_t reader;
    int status;

    CHECK(pthread_create(&reader, NULL, keep_reading, file) == 0);
    for (int i = 0; i < 5; i++) {
        usleep(2000);
        if (fork() == 0) {
            alarm(120);
            _exit(!can_only_read(file, false));
        }
        CHECK(wait(&status) > 0 && status == 0);
    }
    is_read_enough = true;
    CHECK(pthread_join(reader, NULL) == 0);
}

/* TEST_CPUS is the number of CPUs that the process was started with. */
static void check_its_cpus(const char *wanted)
{
    unsigned long long thread = 0;
    cpu_set_t cpus;

    CHECK(sched_getaffinity(0, sizeof(cpus), &cpus) == 0);
    CHECK(CPU_COUNT(&cpus) == 1); /* OpenMP has bound the program */
    CHECK(read_status("Pid: %llu", &thread));
    CHECK(sched_getaffinity((pid_t)thread, sizeof(cpus), &cpus) == 0);
    CHECK(CPU_COUNT(&cpus) == atoi(wanted));
}

static void read_many(MPI_File file)
{
    static MPI_Request requests[MANY];
    static unsigned char memory[MANY * PIECE];

    for (size_t i = 0; i < MANY; i++)
        OK(MPI_File_iread_at(file, (MPI_Offset)(i * 401), memory + i * PIECE,
                             PIECE, MPI_BYTE, &requests[i]));
    OK(MPI_Waitall(MANY, requests, MPI_STATUSES_IGNORE));
    for (size_t i = 0; i < MANY; i++)
        CHECK(memcmp(memory + i * PIECE, bytes + i * 401, PIECE) == 0);
}

static void live(bool is_on)
{
    MPI_Request request;
    MPI_File file;

    for (size_t i = 0; i < BYTES; i++)
        bytes[i] = (unsigned char)(i * 7 + i / 4001);
    OK(MPI_File_open(MPI_COMM_WORLD, test_path("left"),
                     MPI_MODE_CREATE | MPI_MODE_RDWR, MPI_INFO_NULL, &file));
    OK(MPI_File_write_at_all(file, 0, bytes, BYTES, MPI_BYTE,
                             MPI_STATUS_IGNORE));
    for (int at = 0; at < 100 * PIECE; at += PIECE) /* these are read ahead */
        OK(MPI_File_read_at(file, at, bytes + at, PIECE, MPI_BYTE,
                            MPI_STATUS_IGNORE));
    CHECK(!has_thread() || (is_on && test.rank == 0));
    fork_beside_writes(file);
    fork_beside_a_reader(file);
    if (is_on) {
        read_many(file);
        check_that_it_rests();
    }
    CHECK(has_thread() == is_on);
    if (getenv("TEST_CPUS") != NULL)
        check_its_cpus(getenv("TEST_CPUS"));
    OK(MPI_File_iwrite_at(file, BYTES, bytes, BYTES, MPI_BYTE, &request));
    OK(MPI_Request_free(&request));
}

/* Read a file, by small calls and one large one, without a test before its end. */
static void prefetch(const char *copy)
{
    enum { SMALL = 40 };
    MPI_Request requests[SMALL + 1];
    FILE *local = fopen(copy, "rbe");
    unsigned char *wanted, *memory;
    struct stat stat;
    MPI_File file;
    size_t size, piece;

    CHECK(local != NULL && fstat(fileno(local), &stat) == 0);
    size = (size_t)stat.st_size;
    piece = size / 2 / SMALL < PIECE ? size / 2 / SMALL : PIECE;
    wanted = malloc(size);
    memory = calloc(1, size);
    CHECK(wanted != NULL && memory != NULL &&
          fread(wanted, size, 1, local) == 1);
    fclose(local);
    OK(MPI_File_open(MPI_COMM_WORLD, test.prefix, MPI_MODE_RDONLY,
                     MPI_INFO_NULL, &file));
    for (size_t i = 0, at = 0; i <= SMALL; i++, at += piece)
        OK(MPI_File_iread_at(file, (MPI_Offset)at, memory + at,
                             (int)(i < SMALL ? piece : size - at), MPI_BYTE,
                             &requests[i]));
    await_bytes(memory, wanted, size);
    OK(MPI_Waitall(SMALL + 1, requests, MPI_STATUSES_IGNORE));
    CHECK(memcmp(memory, wanted, size) == 0);
    OK(MPI_File_close(&file));
    free(wanted);
    free(memory);
}

int main(int argc, char **argv)
{
    const char *background = getenv("CAPSTAN_BACKGROUND");
    time_t begun;

    if (getenv("TEST_CPUS") != NULL)
        CHECK(dlopen("libgomp.so.1", RTLD_NOW | RTLD_LOCAL) != NULL);
    test_start(&argc, &argv);
    if (argc > 2)
        prefetch(argv[2]);
    else
        live(background == NULL || strcmp(background, "0") != 0);
    MPI_Finalize();
    for (begun = time(NULL); has_thread(); usleep(1000))
        if (time(NULL) - begun > 60)
            return 1;
    return 0;
}
