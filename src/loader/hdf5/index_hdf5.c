/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan-index-hdf5: the index of a dataset that lies in HDF5 files.
 *
 *     mpirun -n 4 capstan-index-hdf5 capstan:/climate /images a.h5 b.h5
 *
 * A sample is one row of an HDF5 dataset, along its first dimension. Where HDF5
 * stores a dataset in one piece, without filters (its contiguous layout, the
 * default), rows are records at known places in the file; so parallel HDF5 is
 * asked once where they are, and the loader reads them as it reads any record,
 * ahead and together, without HDF5. If any of the datasets is chunked,
 * compressed or not yet written, the index says so, and the loader reads all
 * through HDF5.
 *
 *   1. All ranks open each file by HDF5's MPI-IO driver and ask for layout,
 * place and size of a row.
 *   2. Each rank reads its part of the rows through HDF5, in their type of the
 *      file, and sums them. So the sums are of what HDF5 says a row is: if a
 *      place were wrong, the loader would find the sum wrong.
 *   3. Rank 0 gathers the sums and writes the index.
 *
 * Possible failures: a dataset that lies in other files, holds references, or
 * needs a filter that this HDF5 lacks is refused.
 */
#include "loader/format/index.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "base/shell.h"
#include "loader/format/provenance.h"
#include "loader/hdf5/reason_hdf5.h"
#include "loader/hdf5/type_hdf5.h"

#include <errno.h>
#include <hdf5.h>
#include <mpi.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PIECE_SIZE (16u << 20) /* bytes of rows that are read at a time */
#define WRITE_SIZE (1 << 30)   /* bytes a call; MPI counts in int */
#define RANK_DIMS_MAX 32

static int rank, ranks;

[[noreturn, gnu::format(printf, 1, 2)]] static void die(const char *format, ...)
{
    va_list args;

    fputs("capstan-index-hdf5: ", stderr);
    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    fputc('\n', stderr);
    MPI_Abort(MPI_COMM_WORLD, 1);
    abort();
}

/* Die of the last call to HDF5. @param set  the dataset that was read, or -1.
 */
[[noreturn]] static void die_of_hdf5(const char *path, const char *verb,
                                     const char *name, hid_t set)
{
    char text[REASON_ROOM];

    reason_hdf5(set, text, sizeof(text));
    die("%s: cannot %s %s: %s", path, verb, name, text);
}

/* A dataset that is open. */
struct rows {
    const char *path;
    hid_t file, set, type, space;
    int ndims;
    hsize_t dims[RANK_DIMS_MAX];
    bool is_plain;   /* in one piece, without filters */
    uint64_t offset; /* of the first row in the file, if so */
    uint64_t length; /* of a row */
    hsize_t size;    /* of the file */
};

static void open_rows(struct rows *rows, const char *path, const char *name)
{
    hid_t access = H5Pcreate(H5P_FILE_ACCESS);

    H5Pset_fapl_mpio(access, MPI_COMM_WORLD, MPI_INFO_NULL);
    rows->path = path;
    rows->file = H5Fopen(path, H5F_ACC_RDONLY, access);
    H5Pclose(access);
    if (rows->file < 0 || H5Fget_filesize(rows->file, &rows->size) < 0)
        die_of_hdf5(path, "open", "it", -1);
    rows->set = H5Dopen2(rows->file, name, H5P_DEFAULT);
    if (rows->set < 0)
        die_of_hdf5(path, "open", name, -1);
    rows->type = H5Dget_type(rows->set);
    rows->space = H5Dget_space(rows->set);
    rows->ndims = H5Sget_simple_extent_ndims(rows->space);
    if (rows->ndims < 1 || rows->ndims > RANK_DIMS_MAX)
        die("%s: %s has %d dimensions", path, name, rows->ndims);
    H5Sget_simple_extent_dims(rows->space, rows->dims, NULL);
}

/* Are its rows records in the file, and where? */
static void place_rows(struct rows *rows, const char *name)
{
    hid_t plan = H5Dget_create_plist(rows->set);
    haddr_t offset;

    rows->is_plain = H5Pget_layout(plan) == H5D_CONTIGUOUS;
    if (H5Pget_layout(plan) == H5D_VIRTUAL || H5Pget_external_count(plan) != 0)
        die("%s: %s lies in other files: index those, or copy it into one",
            rows->path, name);
    H5Pclose(plan);
    if (H5Tis_variable_str(rows->type) > 0 ||
        H5Tdetect_class(rows->type, H5T_VLEN) > 0 ||
        H5Tdetect_class(rows->type, H5T_REFERENCE) > 0)
        die("%s: %s holds references, not data", rows->path, name);
    rows->length = H5Tget_size(rows->type);
    for (int i = 1; i < rows->ndims; i++)
        rows->length *= rows->dims[i];
    if (rows->length == 0 || rows->length > INDEX_SAMPLE_MAX)
        die("%s: a row of %s has %llu bytes", rows->path, name,
            (unsigned long long)rows->length);
    if (!rows->is_plain || rows->dims[0] == 0)
        return;
    offset = H5Dget_offset(rows->set);
    rows->is_plain = offset != HADDR_UNDEF; /* else not yet written */
    rows->offset = rows->is_plain ? offset : 0;
}

/* Rows first .. first + count - 1, as they are in the file. */
static void read_rows(const struct rows *rows, const char *name, uint64_t first,
                      uint64_t count, void *buffer)
{
    hsize_t start[RANK_DIMS_MAX] = {first}, size[RANK_DIMS_MAX] = {count};
    hid_t memory;

    for (int i = 1; i < rows->ndims; i++)
        size[i] = rows->dims[i];
    memory = H5Screate_simple(rows->ndims, size, NULL);
    H5Sselect_hyperslab(rows->space, H5S_SELECT_SET, start, NULL, size, NULL);
    /* HDF5 leaves alone what was never written and has no fill value. */
    memset(buffer, 0, count * rows->length);
    if (H5Dread(rows->set, rows->type, memory, rows->space, H5P_DEFAULT,
                buffer) < 0)
        die_of_hdf5(rows->path, "read", name, rows->set);
    H5Sclose(memory);
}

static uint64_t part_begin(const struct rows *rows, int of)
{
    return rows->dims[0] * (uint64_t)of / (uint64_t)ranks;
}

/* The sums of this rank's rows. */
static void sum_rows(const struct rows *rows, const char *name, uint32_t *sums)
{
    uint64_t begin = part_begin(rows, rank), end = part_begin(rows, rank + 1);
    uint64_t step = PIECE_SIZE / rows->length + 1;
    unsigned char *buffer = mem_pages(step * rows->length);

    if (buffer == NULL)
        die("no memory for %llu rows", (unsigned long long)step);
    for (uint64_t at = begin; at < end; at += step) {
        uint64_t count = end - at < step ? end - at : step;

        read_rows(rows, name, at, count, buffer);
        for (uint64_t i = 0; i < count; i++)
            sums[at - begin + i] =
                crc32c(0, buffer + i * rows->length, rows->length);
    }
    free(buffer);
}

/* All ranks' sums, on rank 0. */
static void gather(const struct rows *rows, const uint32_t *own, uint32_t *all)
{
    int *counts = mem_calloc((size_t)ranks, sizeof(*counts));
    int *places = mem_calloc((size_t)ranks, sizeof(*places));

    if (counts == NULL || places == NULL)
        die("no memory");
    for (int i = 0; i < ranks; i++) {
        places[i] = (int)part_begin(rows, i);
        counts[i] = (int)(part_begin(rows, i + 1) - part_begin(rows, i));
    }
    MPI_Gatherv(own, counts[rank], MPI_UINT32_T, all, counts, places,
                MPI_UINT32_T, 0, MPI_COMM_WORLD);
    free(counts);
    free(places);
}

static void add_rows(struct index *index, const char *name,
                     const struct rows *rows, const uint32_t *sums)
{
    bool is_plain = index->format != INDEX_HDF5;
    uint64_t begin = is_plain ? rows->offset : 0;
    int rc = index_add_file(
        index, name, is_plain ? rows->size : rows->dims[0] * rows->length);

    for (uint64_t i = 0; rc == 0 && i < rows->dims[0]; i++) {
        struct index_row row = {.offset = begin + i * rows->length,
                                .length = (uint32_t)rows->length,
                                .crc32c = sums[i]};

        rc = index_add_row(index, &row);
    }
    if (rc != 0)
        die("%s: %s", name, strerror(-rc));
}

static void add_source(struct index *index, const char *name,
                       const struct rows *rows)
{
    const struct provenance file = {
        .kind = PROVENANCE_SIZE, .text = name, .size = rows->size};

    if (provenance_add_text(index, PROVENANCE_OPERAND, name) != 0 ||
        (index->format == INDEX_HDF5 && provenance_add(index, &file) != 0))
        die("no memory");
}

static void add_command(struct index *index, const char *set)
{
    char *command;

    if (asprintf(&command, PROVENANCE_HDF5 " %s", SHELL_WORD(set)) < 0 ||
        provenance_add_text(index, PROVENANCE_COMMAND, command) != 0)
        die("no memory");
    free(command);
}

static void open_one(struct rows *rows, char path[4096], const char *directory,
                     const char *set, const char *name)
{
    snprintf(path, 4096, "%s/%s", directory, name);
    open_rows(rows, path, set);
    place_rows(rows, set);
}

static void close_rows(struct rows *rows)
{
    H5Sclose(rows->space);
    H5Tclose(rows->type);
    H5Dclose(rows->set);
    H5Fclose(rows->file);
}

static char *type_of(const struct rows *rows, const char *set)
{
    uint64_t dims[RANK_DIMS_MAX];
    char *type;

    for (int i = 1; i < rows->ndims; i++)
        dims[i - 1] = rows->dims[i];
    type = type_hdf5(rows->type, dims, (unsigned)rows->ndims - 1);
    if (type == NULL)
        die("%s: no memory for the type of %s", rows->path, set);
    return type;
}

/* Look at all files: can their rows be read without HDF5, and what are they? If
 * it is not the same in all, samples are bytes. @param type_out  owned, or
 * NULL. */
static enum index_format look_at(const char *directory, const char *set,
                                 char **names, int count, char **type_out)
{
    enum index_format format = INDEX_RECORDS;
    char *type = NULL;
    bool has_type = true;

    for (int i = 0; i < count; i++) {
        struct rows rows;
        char path[4096], *own;

        open_one(&rows, path, directory, set, names[i]);
        if (!rows.is_plain)
            format = INDEX_HDF5;
        own = type_of(&rows, set);
        close_rows(&rows);
        if (has_type && type != NULL && strcmp(type, own) != 0) {
            has_type = false;
            if (rank == 0)
                fprintf(stderr,
                        "capstan-index-hdf5: samples have no type: %s is %s in "
                        "%s, and %s in %s\n",
                        set, type, names[0], own, names[i]);
        }
        free(type);
        type = own;
    }
    if (!has_type) {
        free(type);
        type = NULL;
    }
    *type_out = type;
    return format;
}

static void index_one(struct index *index, const char *directory,
                      const char *set, const char *name)
{
    struct rows rows;
    uint32_t *own, *all;
    char path[4096], full[4096];

    open_one(&rows, path, directory, set, name);
    if (index->format == INDEX_HDF5)
        snprintf(full, sizeof(full), "%s#%s", name, set);
    else
        snprintf(full, sizeof(full), "%s", name);
    if (rows.dims[0] > INT32_MAX)
        die("%s: %llu rows are too many", path,
            (unsigned long long)rows.dims[0]);
    own = mem_calloc(rows.dims[0] + 1, sizeof(*own));
    all = mem_calloc(rows.dims[0] + 1, sizeof(*all));
    if (own == NULL || all == NULL)
        die("no memory for %llu rows", (unsigned long long)rows.dims[0]);
    sum_rows(&rows, set, own);
    gather(&rows, own, all);
    if (rank == 0) {
        add_rows(index, full, &rows, all);
        add_source(index, name, &rows);
    }
    free(own);
    free(all);
    close_rows(&rows);
}

static void check(int rc, const char *what, const char *path)
{
    char text[MPI_MAX_ERROR_STRING] = "";
    int length;

    if (rc == MPI_SUCCESS)
        return;
    MPI_Error_string(rc, text, &length);
    die("cannot %s %s: %s", what, path, text);
}

static void write_index(const struct index *index, const char *directory)
{
    char path[4096];
    MPI_File file;
    void *data;
    size_t size;

    snprintf(path, sizeof(path), "%s/index", directory);
    if (index_encode(index, &data, &size) != 0)
        die("%s: no memory", path);
    check(MPI_File_open(MPI_COMM_SELF, path, MPI_MODE_WRONLY | MPI_MODE_CREATE,
                        MPI_INFO_NULL, &file),
          "create", path);
    check(MPI_File_set_size(file, 0), "empty", path);
    for (size_t at = 0; at < size; at += WRITE_SIZE)
        check(MPI_File_write_at(file, (MPI_Offset)at, (char *)data + at,
                                size - at < WRITE_SIZE ? (int)(size - at)
                                                       : WRITE_SIZE,
                                MPI_BYTE, MPI_STATUS_IGNORE),
              "write", path);
    check(MPI_File_sync(file), "write", path);
    check(MPI_File_close(&file), "close", path);
    free(data);
}

int main(int argc, char **argv)
{
    enum index_format format;
    struct index index;
    char *type;

    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &ranks);
    H5Eset_auto2(H5E_DEFAULT, NULL, NULL);
    if (argc < 4)
        die("usage: mpirun ... capstan-index-hdf5 DIRECTORY DATASET FILE...\n"
            "Index the rows of an HDF5 dataset in files of a directory.");
    format = look_at(argv[1], argv[2], argv + 3, argc - 3, &type);
    index_init(&index, format);
    if (type != NULL && index_set_type(&index, type) != 0)
        die("no memory");
    free(type);
    add_command(&index, argv[2]);
    for (int i = 3; i < argc; i++)
        index_one(&index, argv[1], argv[2], argv[i]);
    if (rank == 0) {
        write_index(&index, argv[1]);
        printf("indexed %llu rows in %u files%s\n",
               (unsigned long long)index.nrows, index.nfiles,
               format == INDEX_HDF5 ? ", to be read by HDF5" : "");
    }
    index_fini(&index);
    MPI_Finalize();
    return 0;
}
