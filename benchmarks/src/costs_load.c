/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The operations that benchmarks/costs counts.
 *
 * Each line of the input is "OPERATION COUNT PLACE". The program does the operation
 * so often, and answers "done". Between lines it rests, so that its counters can be
 * read. A failure or a wrong byte ends it with status 1.
 */
#include <dirent.h>
#include <err.h>
#include <fcntl.h>
#include <mpi.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#define SMALL 3901 /* bytes of a small file, as in IO500 */
#define BLOCK 4096
#define BLOCKS 4096u /* of the large file; each begins with its number */
#define DEPTH 16u    /* nonblocking calls, or threads */

static char operation[32], place[4096];
static unsigned count;
static unsigned blocks[DEPTH][BLOCK / sizeof(unsigned)];
static MPI_File file;
static int large_fd;

static void need(bool is_right)
{
    if (!is_right)
        err(1, "%s in %s", operation, place);
}

/* Without printf, whose instructions would count as the client's. */
static const char *path_of(unsigned i)
{
    static char path[sizeof(place) + 16];
    char *at = stpcpy(stpcpy(path, place), "/file.");

    do
        *at++ = (char)('0' + i % 10);
    while ((i /= 10) > 0);
    *at = '\0';
    return path;
}

/* Triangular numbers visit each block once, at no fixed stride. */
static unsigned block_of(unsigned i)
{
    return i * (i + 1) / 2 * 1237 % BLOCKS;
}

static off_t offset_of(unsigned i)
{
    return (off_t)block_of(i) * BLOCK;
}

static void make_directory(unsigned i)
{
    need(mkdir(place, 0755) == 0);
}

static void create_file(unsigned i)
{
    int fd = open(path_of(i), O_CREAT | O_RDWR, 0644);

    need(fd >= 0 && close(fd) == 0);
}

static void stat_file(unsigned i)
{
    struct stat st;

    need(stat(path_of(i), &st) == 0 && S_ISREG(st.st_mode));
}

static void unlink_file(unsigned i)
{
    need(unlink(path_of(i)) == 0);
}

static void write_file(unsigned i)
{
    int fd = open(path_of(i), O_CREAT | O_RDWR, 0644);

    blocks[0][0] = i;
    need(fd >= 0 && write(fd, blocks[0], SMALL) == SMALL && close(fd) == 0);
}

static void read_file(unsigned i)
{
    int fd = open(path_of(i), O_RDONLY);

    need(fd >= 0 && read(fd, blocks[0], SMALL) == SMALL && close(fd) == 0);
    need(blocks[0][0] == i);
}

/* As `find -size` does it. */
static void find_files(unsigned i)
{
    DIR *dir = opendir(place);
    const struct dirent *entry;
    unsigned found = 0;
    struct stat st;

    need(dir != NULL);
    while ((entry = readdir(dir)) != NULL)
        found +=
            entry->d_type == DT_REG &&
            fstatat(dirfd(dir), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0;
    need(closedir(dir) == 0 && found == count);
}

static void make_large(unsigned i)
{
    unsigned *all = calloc(BLOCKS, BLOCK);
    int fd = open(place, O_CREAT | O_WRONLY, 0644);

    need(all != NULL && fd >= 0);
    for (unsigned block = 0; block < BLOCKS; block++)
        all[block * (BLOCK / sizeof(*all))] = block;
    need(write(fd, all, BLOCKS * BLOCK) == BLOCKS * BLOCK && close(fd) == 0);
    free(all);
}

static void *read_share(void *ctx)
{
    unsigned *block = ctx;

    for (unsigned i = block[0]; i < count; i += DEPTH)
        need(pread(large_fd, block, BLOCK, offset_of(i)) == BLOCK &&
             *block == block_of(i));
    return NULL;
}

static void read_by_threads(unsigned i)
{
    pthread_t threads[DEPTH];

    large_fd = open(place, O_RDONLY | O_DIRECT);
    for (unsigned t = 0; t < DEPTH; t++) {
        blocks[t][0] = t;
        need(pthread_create(&threads[t], NULL, read_share, blocks[t]) == 0);
    }
    for (unsigned t = 0; t < DEPTH; t++)
        pthread_join(threads[t], NULL);
    need(close(large_fd) == 0);
}

static void mpi_open(unsigned i)
{
    MPI_Init(NULL, NULL);
    MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_ARE_FATAL);
    MPI_File_open(MPI_COMM_SELF, place, MPI_MODE_RDWR, MPI_INFO_NULL, &file);
}

static void mpi_close(unsigned i)
{
    MPI_File_close(&file);
    MPI_Finalize();
}

static void mpi_write(unsigned i)
{
    blocks[0][0] = block_of(i);
    MPI_File_write_at(file, offset_of(i), blocks[0], BLOCK, MPI_BYTE,
                      MPI_STATUS_IGNORE);
}

static void mpi_read(unsigned i)
{
    MPI_File_read_at(file, offset_of(i), blocks[0], BLOCK, MPI_BYTE,
                     MPI_STATUS_IGNORE);
    need(blocks[0][0] == block_of(i));
}

static void mpi_iwrite(unsigned i)
{
    MPI_Request requests[DEPTH];
    MPI_Status statuses[DEPTH];

    for (unsigned k = 0; k < DEPTH; k++) {
        blocks[k][0] = block_of(i + k);
        MPI_File_iwrite_at(file, offset_of(i + k), blocks[k], BLOCK, MPI_BYTE,
                           &requests[k]);
    }
    MPI_Waitall(DEPTH, requests, statuses);
}

static void mpi_iread(unsigned i)
{
    MPI_Request requests[DEPTH];
    MPI_Status statuses[DEPTH];

    for (unsigned k = 0; k < DEPTH; k++)
        MPI_File_iread_at(file, offset_of(i + k), blocks[k], BLOCK, MPI_BYTE,
                          &requests[k]);
    MPI_Waitall(DEPTH, requests, statuses);
    for (unsigned k = 0; k < DEPTH; k++)
        need(blocks[k][0] == block_of(i + k));
}

/* The floor's two sides. Their place is the descriptor of a TCP connection. */
static void ask(unsigned i)
{
    int fd = atoi(place);

    need(send(fd, blocks[0], 64, 0) == 64 &&
         recv(fd, blocks[0], BLOCK, MSG_WAITALL) == BLOCK);
}

static void answer(unsigned i)
{
    int fd = atoi(place);

    need(recv(fd, blocks[0], 64, MSG_WAITALL) == 64 &&
         send(fd, blocks[0], BLOCK, 0) == BLOCK);
}

static const struct {
    const char *name;
    void (*run)(unsigned i);
    unsigned step; /* operations in one run(); 0: all */
} table[] = {
    {"mkdir", make_directory, 0},    {"create", create_file, 1},
    {"stat", stat_file, 1},          {"unlink", unlink_file, 1},
    {"write", write_file, 1},        {"read", read_file, 1},
    {"find", find_files, 0},         {"large", make_large, 0},
    {"threads", read_by_threads, 0}, {"open", mpi_open, 0},
    {"close", mpi_close, 0},         {"write_at", mpi_write, 1},
    {"read_at", mpi_read, 1},        {"iwrite_at", mpi_iwrite, DEPTH},
    {"iread_at", mpi_iread, DEPTH},  {"ask", ask, 1},
    {"answer", answer, 1},
};

int main(void)
{
    while (scanf("%31s %u %4095[^\n]", operation, &count, place) == 3) {
        size_t row = 0;

        while (strcmp(table[row].name, operation) != 0)
            if (++row == sizeof(table) / sizeof(*table))
                errx(2, "%s is no operation", operation);
        for (unsigned i = 0; i < count;
             i += table[row].step != 0 ? table[row].step : count)
            table[row].run(i);
        puts("done");
        fflush(stdout);
    }
    return 0;
}
