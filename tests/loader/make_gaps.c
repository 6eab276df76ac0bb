/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Write HDF5 files that lack some of their data, as serial programs leave them,
 * and what their rows read as: make_gaps DIRECTORY FLAT [ROWS].
 *
 * Each file holds /rows, 11 (or ROWS) rows of 3 x 4 int32 in chunks of 2 x 2 x
 * 3 or in one piece; those in `cases` go into FLAT, one behind the other.
 * DIRECTORY/squeezed.h5 needs a filter that this program alone has, or HDF5
 * with this file as a plugin.
 */
#include <H5PLextern.h>
#include <hdf5.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ROWS_MAX 1000
#define SQUEEZE 300 /* of the numbers that HDF5 leaves to testing */
#define CHECK(what)                                                            \
    do {                                                                       \
        if ((what) < 0)                                                        \
            fail(#what);                                                       \
    } while (0)

typedef int32_t row[3][4];

enum { PLAIN = 0, CHUNKED = 1, PACKED = 2, UNPACKED = 4, NEVER_FILLED = 8 };

static const struct written {
    const char *name;
    int flags;
    H5D_alloc_time_t allocated;
    int32_t fill;
    hsize_t start[3], count[3]; /* all that is written */
} cases[] = {
    {"late", PLAIN, H5D_ALLOC_TIME_LATE, 7, {0}, {0}},
    {"early", PLAIN, H5D_ALLOC_TIME_EARLY, 8, {0}, {0}},
    {"none", CHUNKED, H5D_ALLOC_TIME_INCR, 0, {0}, {0}},
    {"whole", CHUNKED, H5D_ALLOC_TIME_EARLY, -9, {4, 0, 0}, {3, 3, 4}},
    {"some", CHUNKED, H5D_ALLOC_TIME_INCR, -3, {3, 1, 0}, {5, 2, 2}},
    {"last", CHUNKED, H5D_ALLOC_TIME_INCR, 5, {10, 2, 3}, {1, 1, 1}},
    {"packed", CHUNKED | PACKED, H5D_ALLOC_TIME_INCR, 1, {0, 0, 1}, {7, 3, 2}},
    {"unpacked", CHUNKED | PACKED | UNPACKED, H5D_ALLOC_TIME_INCR, 2, {0}, {0}},
    {"junk", CHUNKED | NEVER_FILLED, H5D_ALLOC_TIME_INCR, 0, {0}, {1, 3, 4}},
};

[[noreturn]] static void fail(const char *what)
{
    fprintf(stderr, "make_gaps: %s\n", what);
    exit(1);
}

static hid_t create(const char *directory, const char *name, hid_t plan,
                    hsize_t rows, hid_t *file_out)
{
    hsize_t dims[3] = {rows, 3, 4};
    hid_t space = H5Screate_simple(3, dims, NULL), set;
    char path[4096];

    snprintf(path, sizeof(path), "%s/%s.h5", directory, name);
    CHECK(*file_out = H5Fcreate(path, H5F_ACC_TRUNC, H5P_DEFAULT, H5P_DEFAULT));
    CHECK(set = H5Dcreate2(*file_out, "rows", H5T_STD_I32LE, space, H5P_DEFAULT,
                           plan, H5P_DEFAULT));
    H5Sclose(space);
    return set;
}

static hid_t plan_of(const struct written *one)
{
    hid_t plan = H5Pcreate(H5P_DATASET_CREATE);
    hsize_t chunk[3] = {2, 2, 3};

    CHECK(H5Pset_alloc_time(plan, one->allocated));
    CHECK(H5Pset_fill_value(plan, H5T_NATIVE_INT32, &one->fill));
    if (one->flags & CHUNKED)
        CHECK(H5Pset_chunk(plan, 3, chunk));
    if (one->flags & NEVER_FILLED)
        CHECK(H5Pset_fill_time(plan, H5D_FILL_TIME_NEVER));
    if (one->flags & PACKED) {
        CHECK(H5Pset_shuffle(plan));
        CHECK(H5Pset_deflate(plan, 4));
        CHECK(H5Pset_fletcher32(plan));
    }
    return plan;
}

/* Write what is to be written, into the file and into the rows. */
static void write_part(const struct written *one, hid_t set, row *rows)
{
    hid_t file_space = H5Dget_space(set);
    hid_t memory_space = H5Screate_simple(3, one->count, NULL);
    int32_t data[ROWS_MAX], *next = data;

    for (hsize_t i = 0; i < one->count[0]; i++)
        for (hsize_t j = 0; j < one->count[1]; j++)
            for (hsize_t k = 0; k < one->count[2]; k++)
                rows[one->start[0] + i][one->start[1] + j][one->start[2] + k] =
                    *next++ = rand();
    CHECK(H5Sselect_hyperslab(file_space, H5S_SELECT_SET, one->start, NULL,
                              one->count, NULL));
    CHECK(H5Dwrite(set, H5T_NATIVE_INT32, memory_space, file_space, H5P_DEFAULT,
                   data));
    H5Sclose(memory_space);
    H5Sclose(file_space);
}

/* One chunk, of which the file says that no filter was used. */
static void write_unpacked(hid_t set, row *rows)
{
    const hsize_t at[3] = {2, 0, 0};
    int32_t data[2][2][3];

    for (int i = 0; i < 2; i++)
        for (int j = 0; j < 2; j++)
            for (int k = 0; k < 3; k++)
                rows[2 + i][j][k] = data[i][j][k] = rand();
    CHECK(H5Dwrite_chunk(set, H5P_DEFAULT, 7, at, sizeof(data), data));
}

static void make(const char *directory, const struct written *one,
                 hsize_t count, FILE *flat)
{
    hid_t plan = plan_of(one), file, set;
    row rows[ROWS_MAX];

    for (hsize_t i = 0; i < count * sizeof(row) / sizeof(int32_t); i++)
        (&rows[0][0][0])[i] = one->fill;
    set = create(directory, one->name, plan, count, &file);
    if (one->count[0] > 0)
        write_part(one, set, rows);
    if (one->flags & UNPACKED)
        write_unpacked(set, rows);
    H5Dclose(set);
    CHECK(H5Fclose(file));
    H5Pclose(plan);
    if (fwrite(rows, sizeof(row), count, flat) != count)
        fail("the flat file");
}

static size_t squeeze(unsigned flags, size_t nvalues, const unsigned *values,
                      size_t length, size_t *room, void **buffer)
{
    (void)flags, (void)nvalues, (void)values, (void)room, (void)buffer;
    return length;
}

static const H5Z_class2_t filter = {.version = H5Z_CLASS_T_VERS,
                                    .id = SQUEEZE,
                                    .encoder_present = 1,
                                    .decoder_present = 1,
                                    .name = "squeeze",
                                    .filter = squeeze};

H5PL_type_t H5PLget_plugin_type(void)
{
    return H5PL_TYPE_FILTER;
}

const void *H5PLget_plugin_info(void)
{
    return &filter;
}

static void make_squeezed(const char *directory, hsize_t count)
{
    const struct written one = {.name = "squeezed",
                                .flags = CHUNKED,
                                .allocated = H5D_ALLOC_TIME_INCR,
                                .count = {1, 1, 1}};
    hid_t plan = plan_of(&one), file, set;
    row rows[1];

    CHECK(H5Zregister(&filter));
    CHECK(H5Pset_filter(plan, SQUEEZE, H5Z_FLAG_MANDATORY, 0, NULL));
    set = create(directory, one.name, plan, count, &file);
    write_part(&one, set, rows);
    H5Dclose(set);
    CHECK(H5Fclose(file));
    H5Pclose(plan);
}

int main(int argc, char **argv)
{
    hsize_t rows = argc > 3 ? strtoull(argv[3], NULL, 10) : 11;
    FILE *flat;

    if (argc < 3 || rows < 11 || rows > ROWS_MAX)
        fail("usage");
    flat = fopen(argv[2], "w");
    if (flat == NULL)
        fail(argv[2]);
    srand(5);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        make(argv[1], &cases[i], rows, flat);
    make_squeezed(argv[1], rows);
    return fclose(flat) != 0;
}
