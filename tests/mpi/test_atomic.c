/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Atomic mode: accesses of many ranks to the same bytes, over several stripes
 * and with holes, each seen whole or not at all; through one collective open
 * and through many opens; alone, together and nonblocking.
 */
#include "mpi_test.h"

#include <string.h>

struct mpi_test test;

#define RDWR_NEW (MPI_MODE_RDWR | MPI_MODE_CREATE)
#define BLOCKS 40
#define BLOCK 1000  /* ints */
#define STRIDE 1700 /* ints */
#define INTS (BLOCKS * BLOCK)
#define ROUNDS 6

static MPI_File open_file(MPI_Comm comm, const char *name, int extra)
{
    MPI_Info info;
    MPI_File file;

    OK(MPI_Info_create(&info));
    OK(MPI_Info_set(info, "striping_unit", "32768"));
    OK(MPI_File_open(comm, test_path(name), RDWR_NEW | extra, info, &file));
    OK(MPI_Info_free(&info));
    test_is_ours(file);
    return file;
}

static void set_holes(MPI_File file)
{
    MPI_Datatype type;

    OK(MPI_Type_vector(BLOCKS, BLOCK, STRIDE, MPI_INT, &type));
    OK(MPI_Type_commit(&type));
    OK(MPI_File_set_view(file, 0, MPI_INT, type, "native", MPI_INFO_NULL));
    OK(MPI_Type_free(&type));
}

static void fill(int *ints, int value)
{
    for (int i = 0; i < INTS; i++)
        ints[i] = value;
}

static void check_whole(const int *ints, const char *how)
{
    for (int i = 1; i < INTS; i++) {
        if (ints[i] == ints[0])
            continue;
        fprintf(stderr, "%s: int %d is %d, int 0 is %d\n", how, i, ints[i],
                ints[0]);
        test_fail(__FILE__, __LINE__, "an access was not atomic");
    }
}

enum how { ALONE, TOGETHER, NONBLOCKING, NONBLOCKING_TOGETHER, NHOWS };
static const char *const how_names[NHOWS] = {
    "alone", "together", "nonblocking", "nonblocking together"};

static void write_once(MPI_File file, enum how how, int *ints)
{
    MPI_Request request = MPI_REQUEST_NULL;

    if (how == ALONE)
        OK(MPI_File_write_at(file, 0, ints, INTS, MPI_INT, MPI_STATUS_IGNORE));
    else if (how == TOGETHER)
        OK(MPI_File_write_at_all(file, 0, ints, INTS, MPI_INT,
                                 MPI_STATUS_IGNORE));
    else if (how == NONBLOCKING)
        OK(MPI_File_iwrite_at(file, 0, ints, INTS, MPI_INT, &request));
    else
        OK(MPI_File_iwrite_at_all(file, 0, ints, INTS, MPI_INT, &request));
    OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
}

static void read_once(MPI_File file, enum how how, int *ints)
{
    MPI_Request request = MPI_REQUEST_NULL;
    MPI_Status status;
    int count;

    if (how == ALONE)
        OK(MPI_File_read_at(file, 0, ints, INTS, MPI_INT, &status));
    else if (how == TOGETHER)
        OK(MPI_File_read_at_all(file, 0, ints, INTS, MPI_INT, &status));
    else if (how == NONBLOCKING)
        OK(MPI_File_iread_at(file, 0, ints, INTS, MPI_INT, &request));
    else
        OK(MPI_File_iread_at_all(file, 0, ints, INTS, MPI_INT, &request));
    if (request != MPI_REQUEST_NULL)
        OK(MPI_Wait(&request, &status));
    MPI_Get_count(&status, MPI_INT, &count);
    CHECK(count == INTS);
}

/* Odd ranks write, even ones read; collectively all do both in turns. */
static void contend(MPI_File file, enum how how, int *ints)
{
    bool is_collective = how == TOGETHER || how == NONBLOCKING_TOGETHER;

    fill(ints, -1);
    if (test.rank == 0 || is_collective)
        write_once(file, how, ints);
    MPI_Barrier(MPI_COMM_WORLD);
    for (int round = 0; round < ROUNDS; round++) {
        bool is_writer = is_collective ? round % 2 == 0
                                       : (test.rank + round / 3) % 2 == 1;

        if (is_writer) {
            fill(ints, test.rank * 1000 + round);
            write_once(file, how, ints);
        } else {
            read_once(file, how, ints);
            check_whole(ints, how_names[how]);
        }
    }
    MPI_Barrier(MPI_COMM_WORLD);
}

static void test_one_open(int *ints)
{
    MPI_File file =
        open_file(MPI_COMM_WORLD, "atomic", MPI_MODE_DELETE_ON_CLOSE);
    int is_atomic = 0;

    set_holes(file);
    OK(MPI_File_set_atomicity(file, 1));
    OK(MPI_File_get_atomicity(file, &is_atomic));
    CHECK(is_atomic);
    for (int how = 0; how < NHOWS; how++)
        contend(file, (enum how)how, ints);
    OK(MPI_File_close(&file));
}

static void test_many_opens(int *ints)
{
    MPI_File file;

    if (test.rank == 0) {
        file = open_file(MPI_COMM_SELF, "opens", 0);
        OK(MPI_File_close(&file));
    }
    MPI_Barrier(MPI_COMM_WORLD);
    file = open_file(MPI_COMM_SELF, "opens", 0);
    set_holes(file);
    OK(MPI_File_set_atomicity(file, 1));
    contend(file, ALONE, ints);
    contend(file, NONBLOCKING, ints);
    OK(MPI_File_close(&file));
    MPI_Barrier(MPI_COMM_WORLD);
    if (test.rank == 0)
        OK(MPI_File_delete(test_path("opens"), MPI_INFO_NULL));
}

/* A write without sync is seen by a read that a message orders after it. */
static void test_a_message_orders(int *ints)
{
    MPI_File file =
        open_file(MPI_COMM_WORLD, "message", MPI_MODE_DELETE_ON_CLOSE);
    int token = 0;

    OK(MPI_File_set_atomicity(file, 1));
    if (test.rank > 0)
        MPI_Recv(&token, 1, MPI_INT, test.rank - 1, 0, MPI_COMM_WORLD,
                 MPI_STATUS_IGNORE);
    if (test.rank > 0) {
        OK(MPI_File_read_at(file, 0, ints, INTS, MPI_BYTE, MPI_STATUS_IGNORE));
        CHECK(ints[0] == test.rank - 1 && ints[100] == test.rank - 1);
    }
    fill(ints, test.rank);
    OK(MPI_File_write_at(file, 0, ints, INTS, MPI_BYTE, MPI_STATUS_IGNORE));
    if (test.rank + 1 < test.size)
        MPI_Send(&token, 1, MPI_INT, test.rank + 1, 0, MPI_COMM_WORLD);
    OK(MPI_File_close(&file));
}

/* Shared pointers, empty accesses, errors; and back. */
static void test_the_rest(int *ints)
{
    MPI_File file =
        open_file(MPI_COMM_WORLD, "rest", MPI_MODE_DELETE_ON_CLOSE);
    int is_atomic = 1, number = test.rank;

    OK(MPI_File_get_atomicity(file, &is_atomic));
    CHECK(!is_atomic);
    if (test.size > 1)
        FAILS(MPI_ERR_NOT_SAME, MPI_File_set_atomicity(file, test.rank == 0));
    OK(MPI_File_set_atomicity(file, 1));
    OK(MPI_File_write_ordered(file, &number, 1, MPI_INT, MPI_STATUS_IGNORE));
    OK(MPI_File_write_shared(file, &number, 1, MPI_INT, MPI_STATUS_IGNORE));
    OK(MPI_File_write_at_all(file, 0, ints, 0, MPI_INT, MPI_STATUS_IGNORE));
    FAILS(MPI_ERR_ARG, MPI_File_read_at_all(file, test.rank == 0 ? -1 : 0, ints,
                                            1, MPI_INT, MPI_STATUS_IGNORE));
    OK(MPI_File_seek_shared(file, 0, MPI_SEEK_SET));
    OK(MPI_File_read_ordered(file, &number, 1, MPI_INT, MPI_STATUS_IGNORE));
    CHECK(number == test.rank);
    OK(MPI_File_set_atomicity(file, 0));
    OK(MPI_File_get_atomicity(file, &is_atomic));
    CHECK(!is_atomic);
    OK(MPI_File_read_at(file, 0, &number, 1, MPI_INT, MPI_STATUS_IGNORE));
    CHECK(number == 0);
    OK(MPI_File_close(&file));
}

/* Columns of all ranks go through the engine, and another open of the file sees
 * each rank's column whole. */
static void test_columns_take_one_lock(void)
{
    static int mine[INTS], seen[INTS];
    MPI_File file = open_file(MPI_COMM_WORLD, "columns", 0);
    MPI_File own = open_file(MPI_COMM_SELF, "columns", 0);
    char value[MPI_MAX_INFO_VAL + 1];
    MPI_Datatype column;
    MPI_Info info;
    int is_there;

    OK(MPI_Type_vector(INTS / 4, 4, 4 * test.size, MPI_INT, &column));
    OK(MPI_Type_commit(&column));
    OK(MPI_File_set_view(file, 16 * test.rank, MPI_INT, column, "native",
                         MPI_INFO_NULL));
    OK(MPI_File_set_view(own, 0, MPI_INT, column, "native", MPI_INFO_NULL));
    OK(MPI_Type_free(&column));
    OK(MPI_File_set_atomicity(file, 1));
    OK(MPI_File_set_atomicity(own, 1));
    for (int round = 1; round <= 3; round++) {
        fill(mine, round * 100 + test.rank);
        OK(MPI_File_write_at_all(file, 0, mine, INTS, MPI_INT,
                                 MPI_STATUS_IGNORE));
        OK(MPI_File_read_at(own, 0, seen, INTS, MPI_INT, MPI_STATUS_IGNORE));
        for (int i = 0; i < INTS; i++)
            CHECK(seen[i] == round * 100);
        OK(MPI_File_read_at_all(file, 0, seen, INTS, MPI_INT,
                                MPI_STATUS_IGNORE));
        CHECK(memcmp(mine, seen, sizeof(seen)) == 0);
    }
    OK(MPI_File_get_info(file, &info));
    OK(MPI_Info_get(info, "capstan_total_bytes_storage", MPI_MAX_INFO_VAL, value,
                    &is_there));
    CHECK(is_there || test.size == 1 || strncmp(test.prefix, "capstan:", 8) != 0);
    OK(MPI_Info_free(&info));
    OK(MPI_File_close(&own));
    OK(MPI_File_close(&file));
}

/* Columns with holes take the engine, unless two ranks share a single byte. */
static void test_holes_take_one_lock(bool has_overlap)
{
    enum { ROWS = 3000, LENGTH = 37 };
    static char mine[ROWS * LENGTH], seen[ROWS * LENGTH];
    MPI_File file = open_file(MPI_COMM_WORLD, "holes", MPI_MODE_DELETE_ON_CLOSE);
    int places[ROWS], is_there;
    char value[MPI_MAX_INFO_VAL + 1];
    MPI_Datatype column;
    MPI_Info info;

    for (int i = 0; i < ROWS; i++)
        places[i] = 5 + (i * (test.size + 2) + test.rank) * LENGTH;
    places[ROWS - 2] += has_overlap && test.rank == 0;
    OK(MPI_Type_create_indexed_block(ROWS, LENGTH, places, MPI_BYTE, &column));
    OK(MPI_Type_commit(&column));
    OK(MPI_File_set_view(file, 0, MPI_BYTE, column, "native", MPI_INFO_NULL));
    OK(MPI_Type_free(&column));
    OK(MPI_File_set_atomicity(file, 1));
    memset(mine, 1 + test.rank, sizeof(mine));
    OK(MPI_File_write_at_all(file, 0, mine, sizeof(mine), MPI_BYTE, MPI_STATUS_IGNORE));
    OK(MPI_File_get_info(file, &info));
    OK(MPI_Info_get(info, "capstan_total_bytes_storage", MPI_MAX_INFO_VAL, value,
                    &is_there));
    if (test.size > 1 && strncmp(test.prefix, "capstan:", 8) == 0)
        CHECK(!is_there == has_overlap);
    OK(MPI_Info_free(&info));
    OK(MPI_File_read_at(file, 0, seen, sizeof(seen), MPI_BYTE, MPI_STATUS_IGNORE));
    CHECK(memcmp(mine, seen, sizeof(seen) - (has_overlap ? 2 * LENGTH : 0)) == 0);
    OK(MPI_File_close(&file));
}

int main(int argc, char **argv)
{
    int *ints = malloc(INTS * sizeof(int));

    test_start(&argc, &argv);
    test_columns_take_one_lock();
    test_holes_take_one_lock(false);
    test_holes_take_one_lock(true);
    test_one_open(ints);
    test_many_opens(ints);
    test_a_message_orders(ints);
    test_the_rest(ints);
    free(ints);
    MPI_Finalize();
    return 0;
}
