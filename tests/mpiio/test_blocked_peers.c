/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Collectives that one rank ends while the others block in MPI_Barrier or MPI_Recv.
 *
 *     test_blocked_peers PREFIX romio|all
 *
 * With `romio`, only the nonblocking accesses are made that ROMIO finishes: a local PREFIX under
 * MPICH shows that it does.
 */
#include "../mpi/mpi_test.h"

#include <string.h>
#include <unistd.h>

#define BYTES (256 << 10)

struct mpi_test test;

static const struct access {
    const char *name;
    int length, distance; /* of the ranks' blocks */
    bool is_romios;
    bool has_idle_ranks; /* every other rank moves nothing */
    const char *key, *value;
} accesses[] = {
    {"large blocks", BYTES, BYTES, .is_romios = true},
    {"small blocks", 3, 5, .is_romios = true},
    {"nothing", 0, 0, .is_romios = true},
    {"the same byte", 1, 0, .is_romios = true},
    {"the same, beside idle ranks", BYTES, 0, .is_romios = true,
     .has_idle_ranks = true},
    {"a hint that ROMIO ignores", 8, 8, true, false, "capstan_strategy",
     "two_phase"},
    {"the same", BYTES, 0, .is_romios = false},
    {"halos", BYTES, BYTES / 2, .is_romios = false},
    {"descending", 100, -100, .is_romios = false},
    {"aggregators", BYTES, BYTES, false, false, "romio_cb_write", "enable"},
};

static char out[BYTES], in[BYTES];

static MPI_File open_file(const char *key, const char *value)
{
    MPI_File file;
    MPI_Info info;

    OK(MPI_Info_create(&info));
    if (key != NULL)
        OK(MPI_Info_set(info, key, value));
    OK(MPI_File_open(MPI_COMM_WORLD, test_path("peers"),
                     MPI_MODE_CREATE | MPI_MODE_RDWR, info, &file));
    OK(MPI_Info_free(&info));
    return file;
}

/* Block until rank `first` has come. */
static void meet(int first)
{
    if (first % 2 == 0)
        OK(MPI_Barrier(MPI_COMM_WORLD));
    else if (test.rank != first)
        OK(MPI_Recv(NULL, 0, MPI_BYTE, first, 0, MPI_COMM_WORLD,
                    MPI_STATUS_IGNORE));
    else
        for (int i = 1; i < test.size; i++)
            OK(MPI_Send(NULL, 0, MPI_BYTE, (first + i) % test.size, 0,
                        MPI_COMM_WORLD));
}

static void wait_around_meeting(MPI_Request *request, int first)
{
    if (test.rank == first)
        OK(MPI_Wait(request, MPI_STATUS_IGNORE));
    meet(first);
    OK(MPI_Wait(request, MPI_STATUS_IGNORE));
    OK(MPI_Barrier(MPI_COMM_WORLD));
}

static void split_around_meeting(MPI_File file, MPI_Offset at, int length,
                                 int first)
{
    OK(MPI_File_write_at_all_begin(file, at, out, length, MPI_BYTE));
    if (test.rank != first)
        meet(first);
    OK(MPI_File_write_at_all_end(file, out, MPI_STATUS_IGNORE));
    if (test.rank == first)
        meet(first);
    OK(MPI_File_read_at_all(file, at, in, length, MPI_BYTE, MPI_STATUS_IGNORE));
}

static void write_and_read(const struct access *access, int first,
                           bool is_split)
{
    static int serial;
    MPI_File file = open_file(access->key, access->value);
    MPI_Offset at = BYTES + test.rank * access->distance;
    int length = access->has_idle_ranks && test.rank % 2 ? 0 : access->length;
    MPI_Request request;

    serial++;
    for (int i = 0; i < length; i++)
        out[i] = (char)((at + i + serial) % 127);
    if (is_split) {
        split_around_meeting(file, at, length, first);
    } else {
        OK(MPI_File_iwrite_at_all(file, at, out, length, MPI_BYTE, &request));
        wait_around_meeting(&request, first);
        OK(MPI_File_iread_at_all(file, at, in, length, MPI_BYTE, &request));
        wait_around_meeting(&request, first);
    }
    CHECK(memcmp(in, out, (size_t)length) == 0);
    OK(MPI_File_close(&file));
}

/* A collective read sees the collective write before it, although the peers were
 * late in moving their bytes. */
static void test_no_rank_overtakes(void)
{
    MPI_File file = open_file(NULL, NULL);
    MPI_Request request;

    for (char round = 1; round < 5; round++) {
        OK(MPI_File_iwrite_at_all(file, test.rank, &round, 1, MPI_BYTE,
                                  &request));
        if (test.rank == 0)
            OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
        meet(0);
        if (test.rank != 0)
            usleep(20000);
        OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
        OK(MPI_File_iread_at_all(file, test.rank * BYTES, in, BYTES, MPI_BYTE,
                                 &request));
        OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
        CHECK(test.rank != 0 || in[test.size - 1] == round);
    }
    OK(MPI_File_close(&file));
}

int main(int argc, char **argv)
{
    test_start(&argc, &argv);
    CHECK(argc == 3 && test.size > 1);
    for (size_t i = 0; i < sizeof(accesses) / sizeof(*accesses); i++) {
        if (test.rank == 0)
            fprintf(stderr, "%s\n", accesses[i].name);
        write_and_read(&accesses[i], (int)i % 2, true);
        if (!accesses[i].is_romios && strcmp(argv[2], "all") != 0)
            continue;
        write_and_read(&accesses[i], 0, false);
        write_and_read(&accesses[i], 1, false);
    }
    test_no_rank_overtakes();
    return MPI_Finalize();
}
