/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Rows of HDF5 datasets through parallel HDF5, for those that are chunked,
 * compressed or not yet written: each rank selects its rows and reads them in
 * the type that they have in the file.
 *
 * Chunks without filters are read collectively, if the file has all of them.
 * Otherwise each rank reads alone, because HDF5's collective read (1.10) takes
 * the address of a chunk that was never written for a place in the file, and
 * undoes filters that were skipped when a chunk was written. So of a compressed
 * chunk that several ranks want rows of, each reads and unpacks it.
 *
 * Possible failure modes are those of HDF5: a file or dataset that it cannot
 * open, a filter that it lacks, a damaged chunk; or the dataset has changed
 * since it was indexed.
 */
#include "loader/reader/source.h"

#include "base/mem.h"
#include "loader/hdf5/reason_hdf5.h"

#include <errno.h>
#include <hdf5.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DIMS_MAX H5S_MAX_RANK

struct source_file {
    hid_t file, set, type, space, transfer;
    int ndims;
    hsize_t dims[DIMS_MAX];
    bool is_together; /* all ranks take part in each read */
};

static void hdf5_close(struct source_file **file_p)
{
    struct source_file *file = *file_p;

    *file_p = NULL;
    if (file->transfer >= 0)
        H5Pclose(file->transfer);
    if (file->space >= 0)
        H5Sclose(file->space);
    if (file->type >= 0)
        H5Tclose(file->type);
    if (file->set >= 0)
        H5Dclose(file->set);
    if (file->file >= 0)
        H5Fclose(file->file);
    free(file);
}

static hid_t open_file(MPI_Comm comm, MPI_Info info, const char *path)
{
    hid_t access = H5Pcreate(H5P_FILE_ACCESS), file;

    H5Pset_fapl_mpio(access, comm, info);
    file = H5Fopen(path, H5F_ACC_RDONLY, access);
    H5Pclose(access);
    return file;
}

/* Does the file have all chunks, each with the bytes that memory will have? */
static bool has_all_chunks(const struct source_file *file, hid_t plan)
{
    hsize_t chunk[DIMS_MAX], bytes = H5Tget_size(file->type);

    if (H5Pget_nfilters(plan) != 0 ||
        H5Pget_chunk(plan, DIMS_MAX, chunk) != file->ndims)
        return false;
    for (int i = 0; i < file->ndims; i++)
        bytes *= (file->dims[i] + chunk[i] - 1) / chunk[i] * chunk[i];
    return H5Dget_storage_size(file->set) == bytes;
}

static bool has_all_bytes(const struct source_file *file)
{
    hid_t plan = H5Dget_create_plist(file->set);
    bool has_all = false;

    if (plan < 0)
        return false;
    if (H5Pget_layout(plan) == H5D_CHUNKED)
        has_all = has_all_chunks(file, plan);
    else if (H5Pget_layout(plan) == H5D_CONTIGUOUS)
        has_all = H5Dget_offset(file->set) != HADDR_UNDEF;
    H5Pclose(plan);
    return has_all;
}

/* To ask may take a walk over all chunks, so one rank does it. */
static void choose_transfer(struct source_file *file, MPI_Comm comm)
{
    int rank, is_together = 0;

    MPI_Comm_rank(comm, &rank);
    if (rank == 0)
        is_together = has_all_bytes(file);
    MPI_Bcast(&is_together, 1, MPI_INT, 0, comm);
    file->is_together = is_together != 0;
    H5Pset_dxpl_mpio(file->transfer, file->is_together ? H5FD_MPIO_COLLECTIVE
                                                       : H5FD_MPIO_INDEPENDENT);
}

/* @return 0, or -EIO where HDF5 refuses. */
static int open_set(struct source_file *file, const char *name)
{
    file->set = H5Dopen2(file->file, name, H5P_DEFAULT);
    if (file->set < 0)
        return -EIO;
    file->type = H5Dget_type(file->set);
    file->space = H5Dget_space(file->set);
    file->transfer = H5Pcreate(H5P_DATASET_XFER);
    file->ndims = H5Sget_simple_extent_ndims(file->space);
    if (file->ndims < 1 || file->ndims > DIMS_MAX)
        return -EIO;
    return H5Sget_simple_extent_dims(file->space, file->dims, NULL) < 0 ? -EIO
                                                                        : 0;
}

static size_t row_length(const struct source_file *file)
{
    size_t length = H5Tget_size(file->type);

    for (int i = 1; i < file->ndims; i++)
        length *= file->dims[i];
    return length;
}

static uint64_t hdf5_size(const struct source_file *file)
{
    return file->dims[0] * row_length(file);
}

/* Open what a path names. @param name  of the dataset; NULL: it names none. */
static int open_rows(MPI_Comm comm, MPI_Info info, const char *path,
                     const char *name, struct source_file *file, char *text)
{
    H5Eset_auto2(H5E_DEFAULT, NULL, NULL);
    file->file = open_file(comm, info, path);
    if (file->file < 0 || name == NULL || open_set(file, name) != 0) {
        reason_hdf5(-1, text, SOURCE_TEXT_MAX);
        return -EIO;
    }
    snprintf(text, SOURCE_TEXT_MAX, "another rank cannot");
    return 0;
}

/* To close is collective: all ranks have the file, or none has. */
static int agree(MPI_Comm comm, int rc)
{
    int worst;

    MPI_Allreduce(&rc, &worst, 1, MPI_INT, MPI_MIN, comm);
    return worst;
}

static int hdf5_open(MPI_Comm comm, MPI_Info info, const char *path,
                     struct source_file **file_out, char *text)
{
    struct source_file *file = mem_calloc(1, sizeof(*file));
    char *copy = mem_strdup(path), *mark;
    int rc = -ENOMEM;

    snprintf(text, SOURCE_TEXT_MAX, "no memory");
    if (agree(comm, file == NULL || copy == NULL ? rc : 0) != 0)
        goto err_memory;
    file->set = file->type = file->space = file->transfer = -1;
    mark = strrchr(copy, '#');
    if (mark != NULL)
        *mark++ = '\0';
    rc = agree(comm, open_rows(comm, info, copy, mark, file, text));
    if (rc != 0) {
        hdf5_close(&file);
        goto err_memory;
    }
    choose_transfer(file, comm);
    free(copy);
    *file_out = file;
    return 0;

err_memory:
    free(copy);
    free(file);
    return rc;
}

/* Rows that follow each other are one block. */
static herr_t select_rows(const struct source_file *file, const uint64_t *rows,
                          size_t count)
{
    hsize_t start[DIMS_MAX] = {0}, size[DIMS_MAX];
    herr_t rc = H5Sselect_none(file->space);
    size_t past;

    memcpy(size, file->dims, sizeof(size));
    for (size_t i = 0; rc >= 0 && i < count; i = past) {
        past = i + 1;
        while (past < count && rows[past] == rows[past - 1] + 1)
            past++;
        start[0] = rows[i];
        size[0] = past - i;
        rc = H5Sselect_hyperslab(file->space, H5S_SELECT_OR, start, NULL, size,
                                 NULL);
    }
    return rc;
}

static hid_t memory_space(const struct source_file *file, size_t count)
{
    hsize_t size[DIMS_MAX];
    hid_t space;

    memcpy(size, file->dims, sizeof(size));
    size[0] = count > 0 ? count : 1;
    space = H5Screate_simple(file->ndims, size, NULL);
    if (space >= 0 && count == 0)
        H5Sselect_none(space);
    return space;
}

/* Are the rows still there as they were indexed? @return 0 or -EIO. */
static int check_rows(const struct source_file *file, uint64_t last,
                      size_t length, char *text)
{
    if (length == row_length(file) && last < file->dims[0])
        return 0;
    snprintf(text, SOURCE_TEXT_MAX,
             "it has changed since it was indexed, to %llu rows of %zu bytes: "
             "`capstan-index-hdf5' makes a new index",
             (unsigned long long)file->dims[0], row_length(file));
    return -EIO;
}

static int hdf5_read(struct source_file *file, const uint64_t *rows,
                     size_t count, size_t length, void *buffer, char *text)
{
    int worst = 0;
    hid_t memory;
    herr_t rc;
    char none;

    if (count > 0)
        worst = check_rows(file, rows[count - 1], length, text);
    if (worst != 0)
        count = 0; /* the others may wait for us */
    if (count == 0 && !file->is_together)
        return worst;
    rc = select_rows(file, rows, count);
    memory = memory_space(file, rc < 0 ? 0 : count);
    if (rc < 0)
        H5Sselect_none(file->space);
    /* HDF5 leaves alone what was never written and has no fill value. */
    if (!file->is_together)
        memset(buffer, 0, count * length);
    if (H5Dread(file->set, file->type, memory, file->space, file->transfer,
                count > 0 ? buffer : &none) < 0)
        rc = -1;
    if (rc < 0)
        reason_hdf5(file->set, text, SOURCE_TEXT_MAX);
    H5Sclose(memory);
    return rc < 0 ? -EIO : worst;
}

const struct source SOURCE_SYMBOL = {
    .open = hdf5_open,
    .size = hdf5_size,
    .read = hdf5_read,
    .close = hdf5_close,
};
