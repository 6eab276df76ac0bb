/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sessions of MPI-4, one after the other and without MPI_Init: each writes and
 * reads a file collectively through a view, and gets the text of an error. With
 * "outlive", one session outlives MPI_Init and MPI_Finalize instead.
 *
 *     test_sessions PATH [outlive]
 */
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void require(int is_so, const char *what, int round)
{
    if (is_so)
        return;
    fprintf(stderr, "session %d: %s\n", round, what);
    exit(1);
}

static void use_file(MPI_Comm comm, const char *path, int round)
{
    int rank, size, value = round, all[64], length, code;
    char text[MPI_MAX_ERROR_STRING];
    MPI_Datatype pair;
    MPI_Request request;
    MPI_File file;

    MPI_Comm_rank(comm, &rank);
    MPI_Comm_size(comm, &size);
    code = MPI_File_open(
        comm, path, MPI_MODE_CREATE | MPI_MODE_RDWR | MPI_MODE_DELETE_ON_CLOSE,
        MPI_INFO_NULL, &file);
    require(code == MPI_SUCCESS, "open", round);
    MPI_Type_vector(2, 1, 1, MPI_INT, &pair);
    MPI_Type_commit(&pair);
    code = MPI_File_set_view(file, 0, MPI_INT, pair, "native", MPI_INFO_NULL);
    code |= MPI_File_write_at_all(file, rank, &value, 1, MPI_INT,
                                  MPI_STATUS_IGNORE);
    MPI_Barrier(comm);
    code |= MPI_File_iread_at_all(file, 0, all, size, MPI_INT, &request);
    code |= MPI_Wait(&request, MPI_STATUS_IGNORE);
    code |= MPI_File_close(&file);
    require(code == MPI_SUCCESS && all[size - 1] == round, "bytes", round);
    MPI_Type_free(&pair);
    code = MPI_File_open(comm, path, MPI_MODE_RDONLY, MPI_INFO_NULL, &file);
    require(code != MPI_SUCCESS, "the close has not deleted the file", round);
    MPI_Error_string(code, text, &length);
    require(strstr(text, strchr(path, '/')) != NULL, "the text of an error",
            round);
}

int main(int argc, char **argv)
{
    if (argc > 2)
        MPI_Init(&argc, &argv);
    for (int round = 1; round <= (argc > 2 ? 1 : 3); round++) {
        MPI_Session session;
        MPI_Group group;
        MPI_Comm comm;

        MPI_Session_init(MPI_INFO_NULL, MPI_ERRORS_ARE_FATAL, &session);
        MPI_Group_from_session_pset(session, "mpi://WORLD", &group);
        MPI_Comm_create_from_group(group, "test", MPI_INFO_NULL,
                                   MPI_ERRORS_ARE_FATAL, &comm);
        if (argc > 2)
            MPI_Finalize();
        use_file(comm, argv[1], round);
        MPI_Comm_free(&comm);
        MPI_Group_free(&group);
        MPI_Session_finalize(&session);
    }
    return 0;
}
