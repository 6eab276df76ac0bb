/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Files by name through MPI-IO: mpi_file [write PATH TEXT | read PATH TEXT |
 * delete PATH | drop PATH | watch PATH TEXT ...]. What is read has to be TEXT; to
 * drop is to delete on close; to watch is to write beside a POSIX reader.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <mpi.h>

static void check(int rc, const char *what, const char *path)
{
    char text[MPI_MAX_ERROR_STRING];
    int len;

    if (rc == MPI_SUCCESS)
        return;
    MPI_Error_string(rc, text, &len);
    fprintf(stderr, "%s %s: %s\n", what, path, text);
    MPI_Abort(MPI_COMM_WORLD, 1);
}

static void write_file(const char *path, const char *text)
{
    MPI_File file;

    check(MPI_File_open(MPI_COMM_WORLD, path, MPI_MODE_WRONLY | MPI_MODE_CREATE,
                        MPI_INFO_NULL, &file),
          "create", path);
    check(MPI_File_write_at(file, 0, text, (int)strlen(text), MPI_BYTE,
                            MPI_STATUS_IGNORE),
          "write", path);
    check(MPI_File_close(&file), "close", path);
}

static void read_file(const char *path, const char *wanted)
{
    char text[256] = "";
    MPI_File file;

    check(MPI_File_open(MPI_COMM_WORLD, path, MPI_MODE_RDONLY, MPI_INFO_NULL,
                        &file),
          "open", path);
    check(MPI_File_read_at(file, 0, text, sizeof(text) - 1, MPI_BYTE,
                           MPI_STATUS_IGNORE),
          "read", path);
    check(MPI_File_close(&file), "close", path);
    if (strcmp(text, wanted) != 0) {
        fprintf(stderr, "%s holds \"%s\", not \"%s\"\n", path, text, wanted);
        MPI_Abort(MPI_COMM_WORLD, 1);
    }
}

static void watch_file(const char *path, const char *wanted)
{
    int fd = open(path, O_RDONLY);
    char text[256] = "";

    if (read(fd, text, sizeof(text) - 1) <= 0)
        MPI_Abort(MPI_COMM_WORLD, 1);
    MPI_Barrier(MPI_COMM_WORLD);
    write_file(path, wanted);
    if (pread(fd, text, sizeof(text) - 1, 0) <= 0 ||
        strcmp(text, wanted) != 0) {
        fprintf(stderr, "read(2) of %s gives \"%s\"\n", path, text);
        MPI_Abort(MPI_COMM_WORLD, 1);
    }
    close(fd);
}

static void drop_file(const char *path)
{
    MPI_File file;

    check(MPI_File_open(MPI_COMM_WORLD, path,
                        MPI_MODE_RDONLY | MPI_MODE_DELETE_ON_CLOSE,
                        MPI_INFO_NULL, &file),
          "open", path);
    check(MPI_File_close(&file), "close", path);
}

int main(int argc, char **argv)
{
    MPI_Init(&argc, &argv);
    for (int i = 1; i + 1 < argc; i += 2) {
        if (strcmp(argv[i], "delete") == 0) {
            check(MPI_File_delete(argv[i + 1], MPI_INFO_NULL), "delete",
                  argv[i + 1]);
        } else if (strcmp(argv[i], "drop") == 0) {
            drop_file(argv[i + 1]);
        } else if (i + 2 < argc) {
            if (strcmp(argv[i], "write") == 0)
                write_file(argv[i + 1], argv[i + 2]);
            else if (strcmp(argv[i], "watch") == 0)
                watch_file(argv[i + 1], argv[i + 2]);
            else
                read_file(argv[i + 1], argv[i + 2]);
            i++;
        }
    }
    MPI_Finalize();
    return 0;
}
