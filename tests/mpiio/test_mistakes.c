/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A program's mistakes that libcapstan_mpi must answer with an error, on all ranks
 * that take part; and what error handlers may do.
 *
 *     test_mistakes PREFIX
 */
#include "../mpi/mpi_test.h"

struct mpi_test test;

#define CREATE (MPI_MODE_CREATE | MPI_MODE_RDWR)
#define NHANDLERS 100

static int ncalls;
static MPI_File called_for;

static void count_call(MPI_File *file, int *code, ...)
{
    called_for = *file;
    ncalls++;
}

static void forgive(MPI_File *file, int *code, ...)
{
    count_call(file, code);
    *code = MPI_SUCCESS;
}

static MPI_File open_file(int amode)
{
    MPI_File file;

    OK(MPI_File_open(MPI_COMM_WORLD, test_path("mistakes"), amode,
                     MPI_INFO_NULL, &file));
    test_is_ours(file);
    return file;
}

static void set_handler(MPI_File file, MPI_File_errhandler_function *function)
{
    MPI_Errhandler handler;

    OK(MPI_File_create_errhandler(function, &handler));
    OK(MPI_File_set_errhandler(file, handler));
    OK(MPI_Errhandler_free(&handler));
    ncalls = 0;
}

static void test_a_closed_handle_is_not_the_next_file(void)
{
    MPI_File file = open_file(CREATE), closed = file;
    MPI_Errhandler handler;
    MPI_Request request;
    MPI_Offset size;
    char byte = 0;

    OK(MPI_File_close(&file));
    file = open_file(CREATE);
    set_handler(MPI_FILE_NULL, count_call);
    FAILS(MPI_ERR_FILE, MPI_File_get_size(closed, &size));
    FAILS(MPI_ERR_FILE,
          MPI_File_write(closed, &byte, 1, MPI_BYTE, MPI_STATUS_IGNORE));
    FAILS(MPI_ERR_FILE,
          MPI_File_iread_all(closed, &byte, 1, MPI_BYTE, &request));
    FAILS(MPI_ERR_FILE, MPI_File_get_errhandler(closed, &handler));
    FAILS(MPI_ERR_FILE, MPI_File_set_errhandler(closed, MPI_ERRORS_RETURN));
    FAILS(MPI_ERR_FILE, MPI_File_close(&closed));
    CHECK(ncalls == 6 && called_for == MPI_FILE_NULL);
    OK(MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_RETURN));
    OK(MPI_File_close(&file));
}

static void test_results_need_a_place(void)
{
    MPI_File file = open_file(CREATE);
    MPI_Datatype type;
    MPI_Offset disp;

    FAILS(MPI_ERR_ARG, MPI_File_get_amode(file, NULL));
    FAILS(MPI_ERR_ARG, MPI_File_get_atomicity(file, NULL));
    FAILS(MPI_ERR_ARG, MPI_File_get_byte_offset(file, 0, NULL));
    FAILS(MPI_ERR_ARG, MPI_File_get_errhandler(file, NULL));
    FAILS(MPI_ERR_ARG, MPI_File_get_group(file, NULL));
    FAILS(MPI_ERR_ARG, MPI_File_get_info(file, NULL));
    FAILS(MPI_ERR_ARG, MPI_File_get_position(file, NULL));
    FAILS(MPI_ERR_ARG, MPI_File_get_position_shared(file, NULL));
    FAILS(MPI_ERR_ARG, MPI_File_get_size(file, NULL));
    FAILS(MPI_ERR_ARG, MPI_File_get_type_extent(file, MPI_INT, NULL));
    FAILS(MPI_ERR_ARG, MPI_File_get_view(file, &disp, &type, &type, NULL));
    FAILS(MPI_ERR_ARG, MPI_File_set_errhandler(file, MPI_ERRHANDLER_NULL));
    FAILS(MPI_ERR_ARG, MPI_File_iread(file, &disp, 1, MPI_BYTE, NULL));
    OK(MPI_File_close(&file));
}

static void test_null_on_one_rank_fails_all(void)
{
    bool is_last = test.rank == test.size - 1;
    MPI_Request request;
    MPI_File file;
    char byte = 0;
    int code;

    FAILS(MPI_ERR_ARG,
          MPI_File_open(MPI_COMM_WORLD, test_path("mistakes"), CREATE,
                        MPI_INFO_NULL, is_last ? NULL : &file));
    file = open_file(CREATE);
    FAILS(MPI_ERR_BUFFER, MPI_File_write_all(file, is_last ? NULL : &byte, 1,
                                             MPI_BYTE, MPI_STATUS_IGNORE));
    OK(MPI_File_write_all(file, NULL, 0, MPI_BYTE, MPI_STATUS_IGNORE));
    code = MPI_File_iwrite_all(file, &byte, 1, MPI_BYTE,
                               is_last ? NULL : &request);
    FAILS(MPI_ERR_ARG, is_last ? code : MPI_Wait(&request, MPI_STATUS_IGNORE));
    OK(MPI_File_write_all(file, &byte, 1, MPI_BYTE,
                          NULL)); /* as for Open MPI */
    OK(MPI_File_close(&file));
}

static int set_view(MPI_File file, MPI_Datatype etype, MPI_Datatype filetype)
{
    return MPI_File_set_view(file, 0, etype, filetype, "native", MPI_INFO_NULL);
}

static void test_only_readers_may_see_a_byte_twice(void)
{
    MPI_File writer = open_file(CREATE), reader = open_file(MPI_MODE_RDONLY);
    int lengths[] = {4, 2}, places[] = {0, 2};
    MPI_Datatype types[2];

    MPI_Type_indexed(2, lengths, places, MPI_INT, &types[0]);
    MPI_Type_vector(9, 2, 1, MPI_INT, &types[1]);
    for (int i = 0; i < 2; i++) {
        MPI_Type_commit(&types[i]);
        FAILS(ERR_DISPLACEMENTS,
              set_view(writer, MPI_INT, test.rank == 0 ? types[i] : MPI_INT));
        OK(set_view(reader, MPI_INT, types[i]));
        MPI_Type_free(&types[i]);
    }
    OK(MPI_File_close(&reader));
    OK(MPI_File_close(&writer));
}

/* A displacement is negative, goes back, or lies within the block before it. */
static void test_bad_displacements_have_the_mpis_class(void)
{
    MPI_File writer = open_file(CREATE), reader = open_file(MPI_MODE_RDONLY);
    int places[][2] = {{-2, 2}, {3, 0}, {0, 1}};

    for (int i = 0; i < 6; i++) {
        bool overlaps = i / 2 == 2;
        MPI_Datatype type, etype;

        MPI_Type_indexed(2, (int[]){overlaps ? 3 : 1, 1}, places[i / 2],
                         MPI_INT, &type);
        MPI_Type_commit(&type);
        etype = i % 2 ? type : MPI_INT;
        FAILS(ERR_DISPLACEMENTS, set_view(writer, etype, type));
        FAILS(overlaps ? MPI_SUCCESS : ERR_DISPLACEMENTS,
              set_view(reader, etype, type));
        MPI_Type_free(&type);
    }
    OK(MPI_File_close(&reader));
    OK(MPI_File_close(&writer));
}

static void test_types_must_be_committed(void)
{
    MPI_File file = open_file(CREATE);
    MPI_Datatype loose, pair;
    int ints[2] = {0};

    MPI_Type_contiguous(2, MPI_INT, &loose);
    MPI_Type_contiguous(2, loose, &pair);
    MPI_Type_commit(&pair);
    FAILS(MPI_ERR_TYPE,
          set_view(file, MPI_INT, test.rank == 0 ? loose : MPI_INT));
    FAILS(MPI_ERR_TYPE, set_view(file, loose, pair));
    FAILS(MPI_ERR_TYPE,
          MPI_File_write(file, ints, 1, loose, MPI_STATUS_IGNORE));
    OK(set_view(file, MPI_INT, pair));
    MPI_Type_commit(&loose);
    OK(MPI_File_write(file, ints, 1, loose, MPI_STATUS_IGNORE));
    MPI_Type_free(&pair);
    MPI_Type_free(&loose);
    OK(MPI_File_close(&file));
}

static void test_a_handler_may_change_the_code(void)
{
    MPI_File file = open_file(MPI_MODE_WRONLY);
    MPI_Errhandler later[NHANDLERS];
    MPI_Request request;
    char byte;

    set_handler(file, forgive);
    for (int i = 0; i < NHANDLERS; i++)
        OK(MPI_File_create_errhandler(count_call, &later[i]));
    OK(MPI_File_read(file, &byte, 1, MPI_BYTE, MPI_STATUS_IGNORE));
    OK(MPI_File_iread(file, &byte, 1, MPI_BYTE, &request));
    OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
    OK(MPI_File_call_errhandler(file, MPI_SUCCESS));
    CHECK(ncalls == 3 && called_for == file);
    for (int i = 0; i < NHANDLERS; i++)
        OK(MPI_Errhandler_free(&later[i]));
    OK(MPI_File_close(&file));
}

int main(int argc, char **argv)
{
    test_start(&argc, &argv);
    test_a_closed_handle_is_not_the_next_file();
    test_results_need_a_place();
    test_null_on_one_rank_fails_all();
    test_only_readers_may_see_a_byte_twice();
    test_bad_displacements_have_the_mpis_class();
    test_types_must_be_committed();
    test_a_handler_may_change_the_code();
    return MPI_Finalize();
}
