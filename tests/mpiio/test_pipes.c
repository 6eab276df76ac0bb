/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * MPI_MODE_SEQUENTIAL with files that cannot seek. test_pipes.sh stands at the
 * other end:
 *
 *   shared PATH       records of 16 bytes to 300 KB from all ranks, each whole
 *   nonblocking PATH  the same, several at a time
 *   ordered PATH      the same, in the order of ranks
 *   read PATH         lines of 8 bytes, numbered from 0
 *   left PATH         the reader leaves: an error, and no signal
 *   refused PATH      opened without MPI_MODE_SEQUENTIAL
 *   holes PATH        a view with holes
 */
#include "../mpi/mpi_test.h"

#include <string.h>

struct mpi_test test;

#define RECORDS 12
#define LONG 300000

static MPI_File open_file(const char *path, int amode)
{
    MPI_File file;

    OK(MPI_File_open(MPI_COMM_WORLD, path, amode | MPI_MODE_SEQUENTIAL,
                     MPI_INFO_NULL, &file));
    test_is_ours(file);
    return file;
}

/* "<rank> <number> <letters...>\n", in all `length` bytes. */
static void make_record(char *record, int length, int number)
{
    int used = sprintf(record, "%d %d ", test.rank, number);

    memset(record + used, 'a' + test.rank, (size_t)(length - used));
    record[length - 1] = '\n';
}

static int length_of(int number)
{
    return number % 4 == 0 ? LONG : 16 + 100 * number;
}

static void write_shared(MPI_File file)
{
    char *record = malloc(LONG);
    MPI_Status status;
    int count;

    for (int i = 0; i < RECORDS; i++) {
        make_record(record, length_of(i), i);
        OK(MPI_File_write_shared(file, record, length_of(i), MPI_CHAR,
                                 &status));
        MPI_Get_count(&status, MPI_CHAR, &count);
        CHECK(count == length_of(i));
    }
    free(record);
}

static void write_nonblocking(MPI_File file)
{
    char *records = malloc((size_t)RECORDS * LONG);
    MPI_Request requests[RECORDS];

    for (int i = 0; i < RECORDS; i++) {
        char *record = records + (size_t)i * LONG;

        make_record(record, length_of(i), i);
        if (i % 5 == 4) {
            requests[i] = MPI_REQUEST_NULL;
            OK(MPI_File_write_shared(file, record, length_of(i), MPI_CHAR,
                                     MPI_STATUS_IGNORE));
        } else {
            OK(MPI_File_iwrite_shared(file, record, length_of(i), MPI_CHAR,
                                      &requests[i]));
        }
    }
    OK(MPI_Waitall(RECORDS, requests, MPI_STATUSES_IGNORE));
    free(records);
}

/* Every second letter of memory, so that it has holes. */
static void write_ordered(MPI_File file)
{
    char *record = malloc(LONG), *memory = malloc((size_t)2 * LONG);
    MPI_Datatype every_second;

    OK(MPI_Type_create_resized(MPI_CHAR, 0, 2, &every_second));
    OK(MPI_Type_commit(&every_second));
    for (int i = 0; i < RECORDS; i++) {
        int length = test.rank == 1 && i % 3 == 0 ? 0 : length_of(i);

        make_record(record, length_of(i), i);
        for (int k = 0; k < length; k++)
            memory[2 * k] = record[k];
        if (i % 2 == 0)
            OK(MPI_File_write_ordered(file, memory, length, every_second,
                                      MPI_STATUS_IGNORE));
        else
            OK(MPI_File_write_ordered(file, record, length, MPI_CHAR,
                                      MPI_STATUS_IGNORE));
    }
    OK(MPI_Type_free(&every_second));
    free(memory);
    free(record);
}

static void read_lines(MPI_File file)
{
    char line[9] = "", *rest = malloc(LONG);
    int count, sum = 0, n = 0, all[2], mine[2];
    MPI_Status status;

    OK(MPI_File_read_ordered(file, line, 8, MPI_CHAR, &status));
    CHECK(atoi(line) == test.rank);
    for (;;) {
        OK(MPI_File_read_shared(file, line, 8, MPI_CHAR, &status));
        MPI_Get_count(&status, MPI_CHAR, &count);
        if (count == 0)
            break;
        CHECK(count == 8 && line[7] == '\n');
        sum += atoi(line);
        n++;
    }
    mine[0] = sum;
    mine[1] = n;
    MPI_Allreduce(mine, all, 2, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
    n = all[1] + test.size;
    CHECK(n == 5000 &&
          all[0] + test.size * (test.size - 1) / 2 == n * (n - 1) / 2);
    OK(MPI_File_read_ordered(file, rest, LONG, MPI_CHAR, &status));
    MPI_Get_count(&status, MPI_CHAR, &count);
    CHECK(count == 0);
    free(rest);
}

/* The reader takes a few bytes only. */
static void write_to_nobody(MPI_File file)
{
    char *record = malloc(LONG);
    int rc = MPI_SUCCESS, class;

    memset(record, 'x', LONG);
    for (int i = 0; i < 100 && rc == MPI_SUCCESS; i++)
        rc = MPI_File_write_shared(file, record, LONG, MPI_CHAR,
                                   MPI_STATUS_IGNORE);
    MPI_Error_class(rc, &class);
    CHECK(class == MPI_ERR_IO);
    FAILS(MPI_ERR_IO, MPI_File_write_ordered(file, record, LONG, MPI_CHAR,
                                             MPI_STATUS_IGNORE));
    free(record);
}

static void write_with_holes(MPI_File file)
{
    MPI_Datatype type;
    char bytes[8] = "holes";

    OK(MPI_Type_vector(4, 1, 2, MPI_CHAR, &type));
    OK(MPI_Type_commit(&type));
    OK(MPI_File_set_view(file, MPI_DISPLACEMENT_CURRENT, MPI_CHAR, type,
                         "native", MPI_INFO_NULL));
    FAILS(MPI_ERR_UNSUPPORTED_OPERATION,
          MPI_File_write_shared(file, bytes, 4, MPI_CHAR, MPI_STATUS_IGNORE));
    FAILS(MPI_ERR_UNSUPPORTED_OPERATION,
          MPI_File_write_ordered(file, bytes, 4, MPI_CHAR, MPI_STATUS_IGNORE));
    OK(MPI_Type_free(&type));
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        int amode;
        void (*run)(MPI_File file);
    } parts[] = {
        {"shared", MPI_MODE_WRONLY, write_shared},
        {"nonblocking", MPI_MODE_WRONLY | MPI_MODE_CREATE, write_nonblocking},
        {"ordered", MPI_MODE_WRONLY, write_ordered},
        {"read", MPI_MODE_RDONLY, read_lines},
        {"left", MPI_MODE_WRONLY, write_to_nobody},
        {"holes", MPI_MODE_WRONLY, write_with_holes},
    };
    MPI_File file;

    test_start(&argc, &argv);
    CHECK(argc == 3);
    if (strcmp(argv[1], "refused") == 0)
        FAILS(MPI_ERR_UNSUPPORTED_OPERATION,
              MPI_File_open(MPI_COMM_WORLD, argv[2], MPI_MODE_WRONLY,
                            MPI_INFO_NULL, &file));
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
        if (strcmp(argv[1], parts[i].name) == 0) {
            file = open_file(argv[2], parts[i].amode);
            parts[i].run(file);
            OK(MPI_File_close(&file));
        }
    MPI_Finalize();
    return 0;
}
