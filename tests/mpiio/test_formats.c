/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Draws programs of PnetCDF and parallel HDF5, with hints, and runs each on Capstan and
 * on the MPI's own engine. All that they read, and the closed files, must be equal.
 *
 *     test_formats PREFIX LOCAL_PREFIX FIRST_SEED SEEDS
 *
 * A program has tables of integers that all have the same number of rows. It adds tables,
 * attributes and rows, writes and reads parts, flushes and reopens. Only a barrier lies
 * between two steps. Either all ranks share a file, or each has its own.
 */
#include "../mpi/mpi_test.h"

#include "base/rng.h"

#include <hdf5.h>
#include <pnetcdf.h>
#include <string.h>

#define COLUMNS 300
#define STEPS 30
#define ROWS_FIRST 4
#define ROWS_MAX (ROWS_FIRST + STEPS)
#define NC(call) CHECK((call) == NC_NOERR)
#define H5(call) CHECK((call) >= 0)

struct mpi_test test;

static const char *const hints[][6] = {
    {"cb_nodes", "1", "2", "5"},
    {"cb_buffer_size", "4096", "10000", "1048576"},
    {"cb_config_list", "*:1", "*:*"},
    {"romio_cb_read", "enable", "disable", "automatic"},
    {"romio_cb_write", "enable", "disable", "automatic"},
    {"romio_ds_read", "enable", "disable"},
    {"romio_ds_write", "enable", "disable"},
    {"romio_no_indep_rw", "true", "false"},
    {"ind_rd_buffer_size", "1", "65536"},
    {"ind_wr_buffer_size", "1", "65536"},
    {"striping_unit", "4096", "65536"},
    {"striping_factor", "1", "2"},
    {"capstan_strategy", "share", "direct", "two_phase", "independent"},
    {"capstan_report", "true"},
    {"capstan_unseal", "true"},
    {"capstan_commit", "true"},
    {"capstan_write_behind", "true", "true", "true", "true"},
};

struct part {
    int table, row, nrows, column, ncolumns;
    bool is_write, is_collective;
};

struct format {
    const char *name;
    void (*open)(bool is_new);
    void (*add_table)(const char *name, int fill);
    void (*add_attribute)(const char *name, int length);
    void (*add_row)(void);
    void (*access)(const struct part *part);
    void (*flush)(void);
    void (*close)(void);
};

/* The program that runs. */
static struct rng rng;
static MPI_Comm comm;
static MPI_Info info;
static char path[4096];
static int rank, size, ntables, nrows, values[ROWS_MAX * COLUMNS];
static FILE *transcript; /* all values that it has read */

static int draw(int below)
{
    return (int)rng_below(&rng, (uint64_t)below);
}

static const char *name_of(char kind, int number)
{
    static char name[16];

    snprintf(name, sizeof(name), "%c%d", kind, number);
    return name;
}

/* --- PnetCDF --- */

enum { DIM_RECORDS, DIM_FIXED, DIM_COLUMNS };

static int nc;
static bool has_records[STEPS + 1];

static void nc_open_file(bool is_new)
{
    int dim;

    if (!is_new) {
        NC(ncmpi_open(comm, path, NC_WRITE, info, &nc));
        return;
    }
    NC(ncmpi_create(comm, path, draw(2) ? NC_64BIT_DATA : 0, info, &nc));
    NC(ncmpi_def_dim(nc, "records", NC_UNLIMITED, &dim));
    NC(ncmpi_def_dim(nc, "fixed", ROWS_MAX, &dim));
    NC(ncmpi_def_dim(nc, "columns", COLUMNS, &dim));
    NC(ncmpi_enddef(nc));
}

static void nc_add_table(const char *name, int fill)
{
    int dims[] = {draw(3) ? DIM_RECORDS : DIM_FIXED, DIM_COLUMNS}, id;

    NC(ncmpi_redef(nc));
    NC(ncmpi_def_var(nc, name, NC_INT, 2, dims, &id));
    NC(ncmpi_def_var_fill(nc, id, 0, &fill));
    NC(ncmpi_enddef(nc));
    has_records[id] = dims[0] == DIM_RECORDS;
    for (int row = 0; has_records[id] && row < nrows; row++)
        NC(ncmpi_fill_var_rec(nc, id, row));
}

static void nc_add_attribute(const char *name, int length)
{
    NC(ncmpi_redef(nc));
    NC(ncmpi_put_att_int(nc, NC_GLOBAL, name, NC_INT, length, values));
    NC(ncmpi_enddef(nc));
}

static void nc_add_row(void)
{
    for (int id = 0; id < ntables; id++)
        if (has_records[id])
            NC(ncmpi_fill_var_rec(nc, id, nrows));
}

static void nc_access(const struct part *part)
{
    MPI_Offset start[] = {part->row, part->column};
    MPI_Offset count[] = {part->nrows, part->ncolumns};
    bool is_all = part->is_collective;

    if (!is_all)
        NC(ncmpi_begin_indep_data(nc));
    if (part->is_write)
        NC((is_all ? ncmpi_put_vara_int_all : ncmpi_put_vara_int)(
            nc, part->table, start, count, values));
    else
        NC((is_all ? ncmpi_get_vara_int_all : ncmpi_get_vara_int)(
            nc, part->table, start, count, values));
    if (!is_all)
        NC(ncmpi_end_indep_data(nc));
}

static void nc_flush(void)
{
    NC(ncmpi_sync(nc));
}

static void nc_close_file(void)
{
    NC(ncmpi_close(nc));
}

/* --- HDF5 --- */

static hid_t h5;
static bool is_chunked[STEPS + 1];

static void h5_open(bool is_new)
{
    hid_t access = H5Pcreate(H5P_FILE_ACCESS);

    H5(H5Pset_fapl_mpio(access, comm, info));
    H5(H5Pset_coll_metadata_write(access, draw(2)));
    h5 = is_new ? H5Fcreate(path, H5F_ACC_TRUNC, H5P_DEFAULT, access)
                : H5Fopen(path, H5F_ACC_RDWR, access);
    H5(h5);
    H5(H5Pclose(access));
}

static void h5_add_table(const char *name, int fill)
{
    hsize_t most[] = {ROWS_MAX, COLUMNS}, now[] = {(hsize_t)nrows, COLUMNS};
    hsize_t chunk[] = {1 + (hsize_t)draw(ROWS_FIRST), COLUMNS / 2};
    hid_t create = H5Pcreate(H5P_DATASET_CREATE), space;

    is_chunked[ntables] = draw(2);
    space = H5Screate_simple(2, is_chunked[ntables] ? now : most, most);
    if (is_chunked[ntables])
        H5(H5Pset_chunk(create, 2, chunk));
    H5(H5Pset_fill_value(create, H5T_NATIVE_INT, &fill));
    H5(H5Dclose(H5Dcreate2(h5, name, H5T_NATIVE_INT, space, H5P_DEFAULT, create,
                           H5P_DEFAULT)));
    H5(H5Sclose(space));
    H5(H5Pclose(create));
}

static void h5_add_attribute(const char *name, int length)
{
    hid_t space = H5Screate_simple(1, &(hsize_t){(hsize_t)length}, NULL);
    hid_t attribute =
        H5Acreate2(h5, name, H5T_NATIVE_INT, space, H5P_DEFAULT, H5P_DEFAULT);

    H5(H5Awrite(attribute, H5T_NATIVE_INT, values));
    H5(H5Aclose(attribute));
    H5(H5Sclose(space));
}

static void h5_add_row(void)
{
    hsize_t extent[] = {(hsize_t)nrows + 1, COLUMNS};

    for (int i = 0; i < ntables; i++) {
        hid_t set = H5Dopen2(h5, name_of('t', i), H5P_DEFAULT);

        if (is_chunked[i])
            H5(H5Dset_extent(set, extent));
        H5(H5Dclose(set));
    }
}

static void h5_access(const struct part *part)
{
    hsize_t start[] = {(hsize_t)part->row, (hsize_t)part->column};
    hsize_t count[] = {(hsize_t)part->nrows, (hsize_t)part->ncolumns};
    hid_t set = H5Dopen2(h5, name_of('t', part->table), H5P_DEFAULT);
    hid_t space = H5Dget_space(set), memory = H5Screate_simple(2, count, NULL);
    hid_t how = H5Pcreate(H5P_DATASET_XFER);

    if (part->is_collective)
        H5(H5Pset_dxpl_mpio(how, H5FD_MPIO_COLLECTIVE));
    H5(H5Sselect_hyperslab(space, H5S_SELECT_SET, start, NULL, count, NULL));
    H5(part->is_write
           ? H5Dwrite(set, H5T_NATIVE_INT, memory, space, how, values)
           : H5Dread(set, H5T_NATIVE_INT, memory, space, how, values));
    H5(H5Pclose(how));
    H5(H5Sclose(memory));
    H5(H5Sclose(space));
    H5(H5Dclose(set));
}

static void h5_flush(void)
{
    H5(H5Fflush(h5, H5F_SCOPE_GLOBAL));
}

static void h5_close(void)
{
    H5(H5Fclose(h5));
}

static const struct format formats[] = {
    {"PnetCDF", nc_open_file, nc_add_table, nc_add_attribute, nc_add_row,
     nc_access, nc_flush, nc_close_file},
    {"HDF5", h5_open, h5_add_table, h5_add_attribute, h5_add_row, h5_access,
     h5_flush, h5_close},
};

/* --- Programs --- */

static void move(const struct format *format, const struct part *part)
{
    size_t count = (size_t)(part->nrows * part->ncolumns);
    int first = draw(1 << 20) + rank;

    for (size_t i = 0; i < count; i++)
        values[i] = first + (int)i;
    format->access(part);
    if (!part->is_write)
        CHECK(fwrite(values, sizeof(*values), count, transcript) == count);
}

/* The ranks take rows or, in collectives, also columns, in an order that changes. */
static void move_some(const struct format *format, bool is_write)
{
    struct part part = {.is_write = is_write, .is_collective = draw(3) == 0};
    int turn = (rank + draw(size)) % size;
    int by_columns = part.is_collective && draw(2) ? size : 1;
    int by_rows = size / by_columns;

    part.table = draw(4) ? ntables - 1 : draw(ntables);
    part.nrows = 1 + draw(nrows / by_rows);
    part.row =
        draw(nrows - part.nrows * by_rows + 1) + turn % by_rows * part.nrows;
    part.ncolumns = 1 + draw(COLUMNS / by_columns);
    part.column = draw(COLUMNS - part.ncolumns * by_columns + 1) +
                  turn % by_columns * part.ncolumns;
    if (!part.is_collective && draw(2) && turn != 0)
        part.ncolumns = 0; /* one rank alone has work */
    move(format, &part);
}

static void take_step(const struct format *format, int step)
{
    int kind = step == 0 ? 0 : draw(24);

    if (kind < 4) {
        format->add_table(name_of('t', ntables), -1 - step);
        ntables++;
        move_some(format, true);
    } else if (kind < 6) {
        memset(values, step, sizeof(values));
        format->add_attribute(name_of('a', step), 1 + draw(2000));
    } else if (kind < 8) {
        format->add_row();
        nrows++;
    } else if (kind == 8) {
        format->flush();
    } else if (kind == 9) {
        format->close();
        format->open(false);
    } else {
        move_some(format, kind < 21);
    }
    OK(MPI_Barrier(comm));
}

/* Run a seed's program. @return what it has read, which the caller frees. */
static char *run(unsigned seed, const char *prefix, size_t *bytes_out)
{
    const struct format *format = &formats[seed % 2];
    char *bytes = NULL;

    rng_init(&rng, seed);
    comm = seed % 3 == 0 ? MPI_COMM_SELF : MPI_COMM_WORLD;
    MPI_Comm_rank(comm, &rank);
    MPI_Comm_size(comm, &size);
    snprintf(path, sizeof(path), "%s%u-%d", prefix, seed, test.rank - rank);
    transcript = open_memstream(&bytes, bytes_out);
    ntables = 0;
    nrows = ROWS_FIRST;
    format->open(true);
    for (int step = 0; step < STEPS; step++)
        take_step(format, step);
    format->close();
    format->open(false);
    for (int i = 0; i < ntables; i++)
        move(format,
             &(struct part){.table = i, .nrows = nrows, .ncolumns = COLUMNS});
    format->close();
    fclose(transcript);
    return bytes;
}

/* Each hint goes into the info, into the hints file, or nowhere. */
static void draw_hints(const char *hints_path)
{
    FILE *file = fopen(hints_path, "we");

    CHECK(file != NULL);
    OK(MPI_Info_create(&info));
    for (size_t i = 0; i < sizeof(hints) / sizeof(*hints); i++) {
        const char *value = hints[i][1 + draw(5)];

        if (value != NULL && draw(2))
            OK(MPI_Info_set(info, hints[i][0], value));
        else if (value != NULL)
            fprintf(file, "%s %s\n", hints[i][0], value);
    }
    CHECK(fclose(file) == 0);
}

int main(int argc, char **argv)
{
    char hints_path[4096];
    int nwrong = 0;

    test_start(&argc, &argv);
    CHECK(argc == 5 && test.size <= ROWS_FIRST);
    snprintf(hints_path, sizeof(hints_path), "%shints%d", argv[2], test.rank);
    setenv("ROMIO_HINTS", hints_path, 1);
    for (int i = 0; i < atoi(argv[4]); i++) {
        unsigned seed = (unsigned)(atoi(argv[3]) + i);
        size_t nwanted, nfound;
        char *wanted, *found;

        if (test.rank == 0)
            fprintf(stderr, "seed %u: %s\n", seed, formats[seed % 2].name);
        info = MPI_INFO_NULL;
        wanted = run(seed, argv[2], &nwanted);
        draw_hints(hints_path);
        found = run(seed, test.prefix, &nfound);
        if (nwanted != nfound || memcmp(wanted, found, nfound) != 0) {
            fprintf(stderr, "seed %u: rank %d reads other values\n", seed,
                    test.rank);
            nwrong++;
        }
        OK(MPI_Info_free(&info));
        free(wanted);
        free(found);
    }
    MPI_Finalize();
    return nwrong > 0;
}
