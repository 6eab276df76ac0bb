/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A program that names hints which Capstan does not have, one of its own and three
 * of ROMIO's. It reads through MPI_File and through libcapstan.
 *
 *     options PATH    "capstan:/name" of a new file; one rank
 */
#include <capstan/error.h>
#include <capstan/file.h>
#include <capstan/session.h>

#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BLOCK = 4096, BLOCKS = 512 };

static unsigned char written[BLOCK * BLOCKS], back[BLOCK * BLOCKS];

static void must(int is_so, const char *what)
{
    if (is_so)
        return;
    fprintf(stderr, "options: %s\n", what);
    MPI_Abort(MPI_COMM_WORLD, 1);
}

static void use_mpi(const char *path)
{
    MPI_Datatype every_second;
    MPI_Info info;
    MPI_File file;
    char value[16];
    int is_set;

    MPI_Info_create(&info);
    MPI_Info_set(info, "capstan_access_plan", "true");
    MPI_Info_set(info, "romio_ds_write", "disable");
    MPI_Info_set(info, "ind_rd_buffer_size", "65536");
    MPI_Info_set(info, "ind_wr_buffer_size", "65536");
    must(MPI_File_open(MPI_COMM_WORLD, path, MPI_MODE_CREATE | MPI_MODE_RDWR,
                       info, &file) == MPI_SUCCESS,
         "cannot open the file");
    must(MPI_File_write_at_all(file, 0, written, sizeof(written), MPI_BYTE,
                               MPI_STATUS_IGNORE) == MPI_SUCCESS,
         "cannot write");
    MPI_Type_vector(BLOCKS / 2, BLOCK, 2 * BLOCK, MPI_BYTE, &every_second);
    MPI_Type_commit(&every_second);
    must(MPI_File_set_view(file, 0, MPI_BYTE, every_second, "native", info) ==
             MPI_SUCCESS,
         "cannot set the view");
    must(MPI_File_read_all(file, back, BLOCK * BLOCKS / 2, MPI_BYTE,
                           MPI_STATUS_IGNORE) == MPI_SUCCESS,
         "cannot read");
    for (int i = 0; i < BLOCKS / 2; i++)
        must(memcmp(back + i * BLOCK, written + 2 * i * BLOCK, BLOCK) == 0,
             "MPI_File_read_all brought other bytes");
    MPI_Type_free(&every_second);
    MPI_Info_free(&info);
    MPI_File_get_info(file, &info);
    MPI_Info_get(info, "capstan_driver", sizeof(value) - 1, value, &is_set);
    must(is_set, "the key by which the loader knows this MPI-IO is missing");
    MPI_Info_free(&info);
    MPI_File_close(&file);
}

static void use_library(const char *path)
{
    struct capstan_run run = {
        .memory = back, .length = sizeof(back), .count = 1};
    struct capstan_session *session;
    struct capstan_file *file;
    uint64_t bytes = UINT64_MAX;
    size_t done = 0;

    must(capstan_session_open(NULL, &session) == 0, capstan_open_error());
    must(capstan_file_open(session, path + strlen("capstan:"),
                           CAPSTAN_OPEN_READ, NULL, &file) == 0,
         capstan_session_error(session));
    must(capstan_file_plan(file, &run, 1, &bytes) == 0,
         capstan_session_error(session));
    must(bytes <= sizeof(back), "more was planned than the file has");
    memset(back, 0, sizeof(back));
    must(capstan_file_read(file, 0, back, sizeof(back), &done) == 0 &&
             done == sizeof(back),
         capstan_session_error(session));
    must(memcmp(back, written, sizeof(back)) == 0,
         "capstan_file_read() brought other bytes");
    must(capstan_file_close(&file) == 0, capstan_session_error(session));
    capstan_session_close(&session);
}

int main(int argc, char **argv)
{
    MPI_Init(&argc, &argv);
    must(argc == 2, "usage: options capstan:/NAME");
    for (size_t i = 0; i < sizeof(written); i++)
        written[i] = (unsigned char)(i * 31 + i / BLOCK);
    use_mpi(argv[1]);
    use_library(argv[1]);
    MPI_Finalize();
    return EXIT_SUCCESS;
}
