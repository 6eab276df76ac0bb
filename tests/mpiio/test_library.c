/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What libcapstan_mpi does that Open MPI does for the component: handles, error
 * handlers, errors of requests, checks of arguments; and large counts.
 *
 *     test_library PREFIX LOCAL_FILE [barrier]
 *
 * With `barrier`, a nonblocking collective must end while ranks wait in MPI_Barrier.
 */
#include "../mpi/mpi_test.h"

#include <string.h>
#include <sys/mman.h>

struct mpi_test test;

#define CREATE (MPI_MODE_CREATE | MPI_MODE_RDWR | MPI_MODE_DELETE_ON_CLOSE)

static int nheard, heard;
static MPI_File heard_of;

static void hear(MPI_File *file, int *code, ...)
{
    MPI_Error_class(*code, &heard);
    heard_of = *file;
    nheard++;
}

static MPI_File open_file(MPI_Comm comm, int amode)
{
    char name[32];
    MPI_File file;

    snprintf(name, sizeof(name), "library%d",
             comm == MPI_COMM_SELF ? test.rank : -1);
    OK(MPI_File_open(comm, test_path(name), amode, MPI_INFO_NULL, &file));
    test_is_ours(file);
    return file;
}

static void test_other_files_stay_with_the_mpi(const char *path)
{
    MPI_File ours = open_file(MPI_COMM_WORLD, CREATE), theirs;
    char value[8];
    int got = -1, is_there;
    MPI_Request request;
    MPI_Info info;

    OK(MPI_File_open(MPI_COMM_WORLD, path, CREATE, MPI_INFO_NULL, &theirs));
    OK(MPI_File_get_info(theirs, &info));
    OK(MPI_Info_get(info, "capstan_driver", 7, value, &is_there));
    CHECK(!is_there);
    OK(MPI_Info_free(&info));
    OK(MPI_File_write_at_all(theirs, test.rank * 4, &test.rank, 1, MPI_INT,
                             MPI_STATUS_IGNORE));
    OK(MPI_File_iread_at(theirs, test.rank * 4, &got, 1, MPI_INT, &request));
    OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
    CHECK(got == test.rank);
    for (int i = 0; i < 10; i++) {
        MPI_Request requests[3] = {[2] = MPI_REQUEST_NULL};
        MPI_Status statuses[3];

        OK(MPI_File_iwrite_at_all(ours, test.rank * 4, &test.rank, 1, MPI_INT,
                                  &requests[0]));
        OK(MPI_File_iread_at(theirs, test.rank * 4, &got, 1, MPI_INT,
                             &requests[1]));
        OK(MPI_Waitall(3, requests, statuses));
        for (int k = 0, count; k < 3; k++) {
            OK(MPI_Get_count(&statuses[k], MPI_INT, &count));
            CHECK(count == (k < 2));
        }
    }
#ifndef MPI_ABI
    CHECK(MPI_File_f2c(MPI_File_c2f(theirs)) == theirs);
    CHECK(MPI_File_f2c(MPI_File_c2f(ours)) == ours);
#endif
#if MPI_VERSION >= 5
    CHECK(MPI_File_fromint(MPI_File_toint(theirs)) == theirs);
    CHECK(MPI_File_fromint(MPI_File_toint(ours)) == ours);
#endif
    OK(MPI_File_close(&theirs));
    OK(MPI_File_close(&ours));
    CHECK(ours == MPI_FILE_NULL);
}

/* The program's own reference to the handler is gone before it is called. */
static void test_handlers_are_inherited_and_kept(void)
{
    MPI_Errhandler handler, again;
    char text[MPI_MAX_ERROR_STRING];
    MPI_File file;
    int length;

    OK(MPI_File_create_errhandler(hear, &handler));
    OK(MPI_File_set_errhandler(MPI_FILE_NULL, handler));
    MPI_Error_string(MPI_File_open(MPI_COMM_WORLD, test_path("none"),
                                   MPI_MODE_RDONLY, MPI_INFO_NULL, &file),
                     text, &length);
    CHECK(strstr(text, "none") != NULL && strstr(text, "No such file") != NULL);
    CHECK(nheard == 1 && heard == MPI_ERR_NO_SUCH_FILE &&
          file == MPI_FILE_NULL);
    file = open_file(MPI_COMM_WORLD, CREATE);
    OK(MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_RETURN));
    OK(MPI_File_get_errhandler(file, &again));
    CHECK(again == handler);
    OK(MPI_Errhandler_free(&again));
    OK(MPI_Errhandler_free(&handler));
    FAILS(MPI_ERR_ARG, MPI_File_seek(file, 0, -7));
    CHECK(nheard == 2 && heard == MPI_ERR_ARG && heard_of == file);
    OK(MPI_File_call_errhandler(file, MPI_ERR_OTHER));
    CHECK(nheard == 3 && heard == MPI_ERR_OTHER);
    OK(MPI_File_close(&file));
}

static void test_one_wrong_argument_fails_all_ranks(void)
{
    MPI_File file = open_file(MPI_COMM_WORLD, CREATE);
    bool is_last = test.rank == test.size - 1;
    char byte = 0;

    FAILS(MPI_ERR_COUNT, MPI_File_write_all(file, &byte, is_last ? -1 : 1,
                                            MPI_BYTE, MPI_STATUS_IGNORE));
    FAILS(MPI_ERR_TYPE,
          MPI_File_read_all(file, &byte, 1,
                            is_last ? MPI_DATATYPE_NULL : MPI_BYTE,
                            MPI_STATUS_IGNORE));
    FAILS(MPI_ERR_TYPE,
          MPI_File_set_view(file, 0, MPI_BYTE,
                            is_last ? MPI_DATATYPE_NULL : MPI_BYTE, "native",
                            MPI_INFO_NULL));
    OK(MPI_File_close(&file));
}

/* Request 0 succeeds, and request 1 reads a file that is only for writing. */
static void start_two(MPI_File file, MPI_Request *requests)
{
    static char byte;

    OK(MPI_File_iwrite_at(file, 0, &byte, 1, MPI_BYTE, &requests[0]));
    OK(MPI_File_iread_at(file, 0, &byte, 1, MPI_BYTE, &requests[1]));
    nheard = 0;
}

static void check_two(MPI_File file, int code, const MPI_Status *statuses)
{
    FAILS(MPI_ERR_IN_STATUS, code);
    OK(statuses[0].MPI_ERROR);
    FAILS(MPI_ERR_ACCESS, statuses[1].MPI_ERROR);
    CHECK(nheard == 1 && heard == MPI_ERR_ACCESS && heard_of == file);
}

/* The communicators' handlers are fatal meanwhile. */
static void test_errors_of_requests_go_to_the_file(void)
{
    MPI_File file = open_file(MPI_COMM_SELF, MPI_MODE_CREATE | MPI_MODE_WRONLY |
                                                 MPI_MODE_DELETE_ON_CLOSE);
    MPI_Status statuses[2];
    MPI_Request requests[2];
    MPI_Errhandler handler;
    int code, index, n, is_over = 0;

    OK(MPI_File_create_errhandler(hear, &handler));
    OK(MPI_File_set_errhandler(file, handler));
    OK(MPI_Errhandler_free(&handler));
    start_two(file, requests);
    check_two(file, MPI_Waitall(2, requests, statuses), statuses);
    start_two(file, requests);
    do
        code = MPI_Testall(2, requests, &is_over, statuses);
    while (!is_over);
    check_two(file, code, statuses);
    start_two(file, requests);
    OK(MPI_Wait(&requests[0], MPI_STATUS_IGNORE));
    FAILS(MPI_ERR_ACCESS, MPI_Waitany(2, requests, &index, MPI_STATUS_IGNORE));
    CHECK(index == 1 && nheard == 1 && requests[1] == MPI_REQUEST_NULL);
    start_two(file, requests);
    OK(MPI_Request_free(&requests[0]));
    FAILS(MPI_ERR_IN_STATUS,
          MPI_Waitsome(1, requests + 1, &n, &index, statuses));
    FAILS(MPI_ERR_ACCESS, statuses[0].MPI_ERROR);
    start_two(file, requests);
    OK(MPI_File_close(&file));
    OK(MPI_Wait(&requests[0], MPI_STATUS_IGNORE));
    FAILS(MPI_ERR_ACCESS, MPI_Wait(&requests[1], MPI_STATUS_IGNORE));
}

/* Two instances lie in the file as MPI_Pack has them. */
static void check_as_packed(MPI_File file, MPI_Datatype type)
{
    static unsigned char memory[8192], packed[8192], got[8192];
    int size = 0;

    for (size_t i = 0; i < sizeof(memory); i++)
        memory[i] = (unsigned char)(i * 7 + i / 256);
    OK(MPI_Pack(memory, 2, type, packed, sizeof(packed), &size, MPI_COMM_SELF));
    OK(MPI_File_write_at(file, 0, memory, 2, type, MPI_STATUS_IGNORE));
    OK(MPI_File_read_at(file, 0, got, size, MPI_BYTE, MPI_STATUS_IGNORE));
    CHECK(size > 0 && memcmp(got, packed, (size_t)size) == 0);
}

static void test_pairs_have_their_holes(void)
{
    MPI_File file = open_file(MPI_COMM_SELF, CREATE);

    check_as_packed(file, MPI_SHORT_INT);
    check_as_packed(file, MPI_DOUBLE_INT);
    check_as_packed(file, MPI_LONG_DOUBLE_INT);
    OK(MPI_File_close(&file));
}

#if MPI_VERSION >= 4
static void test_large_counts(void)
{
    MPI_File file = open_file(MPI_COMM_SELF, CREATE);
    MPI_Count sizes[2] = {7, 9}, parts[2] = {2, 3}, starts[2] = {1, 40};
    MPI_Count count = 3ll << 30, got, extent;
    int ways[2] = {MPI_DISTRIBUTE_CYCLIC, MPI_DISTRIBUTE_BLOCK},
        grid[2] = {2, 2};
    int blocks[2] = {2, MPI_DISTRIBUTE_DFLT_DARG};
    char *memory = mmap(NULL, (size_t)count, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    MPI_Datatype types[4];
    MPI_Status status;

    CHECK(memory != MAP_FAILED);
    OK(MPI_File_write_at_c(file, 0, "large", 5, MPI_CHAR, MPI_STATUS_IGNORE));
    OK(MPI_File_read_at_all_c(file, 0, memory, count, MPI_CHAR, &status));
    OK(MPI_Get_count_c(&status, MPI_CHAR, &got));
    CHECK(got == 5 && memcmp(memory, "large", 5) == 0);
    munmap(memory, (size_t)count);
    OK(MPI_Type_vector_c(3, 2, 5, MPI_INT, &types[0]));
    OK(MPI_Type_create_hindexed_c(2, parts, starts, MPI_SHORT, &types[1]));
    starts[1] = 4;
    OK(MPI_Type_create_subarray_c(2, sizes, parts, starts, MPI_ORDER_FORTRAN,
                                  MPI_INT, &types[2]));
    OK(MPI_Type_create_darray_c(4, 3, 2, sizes, ways, blocks, grid, MPI_ORDER_C,
                                MPI_INT, &types[3]));
    for (int i = 0; i < 4; i++) {
        OK(MPI_Type_commit(&types[i]));
        check_as_packed(file, types[i]);
    }
    OK(MPI_File_set_view(file, 0, MPI_BYTE, MPI_BYTE, "external32",
                         MPI_INFO_NULL));
    OK(MPI_File_get_type_extent_c(file, types[2], &extent));
    CHECK(extent == 7 * 9 * 4);
    for (int i = 0; i < 4; i++)
        OK(MPI_Type_free(&types[i]));
    OK(MPI_File_close(&file));
}
#endif

#if MPI_VERSION > 4 || (MPI_VERSION == 4 && MPI_SUBVERSION >= 1)
static void test_looking_at_many_requests(void)
{
    MPI_File file = open_file(MPI_COMM_SELF, CREATE);
    static char bytes[1 << 20];

    for (int way = 0; way < 3; way++) {
        int is_over = 0, index;
        MPI_Request request;
        MPI_Status status;

        OK(MPI_File_iwrite_at(file, 0, bytes, sizeof(bytes), MPI_BYTE,
                              &request));
        while (is_over == 0)
            OK(way == 0
                   ? MPI_Request_get_status_all(1, &request, &is_over, &status)
               : way == 1 ? MPI_Request_get_status_any(1, &request, &index,
                                                       &is_over, &status)
                          : MPI_Request_get_status_some(1, &request, &is_over,
                                                        &index, &status));
        OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
    }
    OK(MPI_File_close(&file));
}
#else
[[gnu::weak]] int MPI_Request_get_status_all(int, MPI_Request *, int *,
                                             MPI_Status *);

/* A program that looks for the name, as mpi4py does, finds the library's. */
static void test_looking_at_many_requests(void)
{
    MPI_Request request = MPI_REQUEST_NULL;
    MPI_Status status;
    int is_over;

    FAILS(MPI_ERR_UNSUPPORTED_OPERATION,
          MPI_Request_get_status_all(1, &request, &is_over, &status));
}
#endif

static void test_a_collective_ends_beside_a_barrier(void)
{
    MPI_File file = open_file(MPI_COMM_WORLD, CREATE);
    MPI_Request request;
    MPI_Info info;
    int got = -1, next = (test.rank + 1) % test.size;

    OK(MPI_Info_create(&info));
    OK(MPI_Info_set(info, "capstan_strategy", "two_phase"));
    OK(MPI_File_set_info(file, info));
    OK(MPI_Info_free(&info));
    OK(MPI_File_iwrite_at_all(file, test.rank * 4, &test.rank, 1, MPI_INT,
                              &request));
    if (test.rank == 0)
        OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
    MPI_Barrier(MPI_COMM_WORLD);
    OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
    OK(MPI_File_read_at_all(file, next * 4, &got, 1, MPI_INT,
                            MPI_STATUS_IGNORE));
    CHECK(got == next);
    OK(MPI_File_close(&file));
}

int main(int argc, char **argv)
{
    test_start(&argc, &argv);
    CHECK(argc > 2);
    test_other_files_stay_with_the_mpi(argv[2]);
    test_handlers_are_inherited_and_kept();
    test_one_wrong_argument_fails_all_ranks();
    test_errors_of_requests_go_to_the_file();
    test_pairs_have_their_holes();
    test_looking_at_many_requests();
#if MPI_VERSION >= 4
    test_large_counts();
#endif
    if (argc > 3)
        test_a_collective_ends_beside_a_barrier();
    MPI_Finalize();
    return 0;
}
