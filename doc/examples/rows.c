/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Parallel HDF5: each rank writes one row of a dataset. Only the path tells that
 * the file is Capstan's.
 *
 *     mpicc rows.c -o rows $(pkg-config --cflags --libs hdf5-openmpi)
 *     mpirun -n 2 ./rows capstan:/rows.h5
 */
#include <hdf5.h>
#include <stdio.h>

#define COLUMNS 3

/* End the job after a failed call, whose cause HDF5 has printed. */
static hid_t check(hid_t result)
{
    if (result < 0)
        MPI_Abort(MPI_COMM_WORLD, 1);
    return result;
}

static hid_t create_file(const char *path)
{
    hid_t file, access = H5Pcreate(H5P_FILE_ACCESS);

    H5Pset_fapl_mpio(access, MPI_COMM_WORLD, MPI_INFO_NULL);
    H5Pset_all_coll_metadata_ops(access, 1);
    H5Pset_coll_metadata_write(access, 1);
    file = check(H5Fcreate(path, H5F_ACC_TRUNC, H5P_DEFAULT, access));
    H5Pclose(access);
    return file;
}

static void write_row(hid_t file, int rank, int ranks)
{
    int values[COLUMNS] = {rank, rank, rank};
    hsize_t shape[] = {(hsize_t)ranks, COLUMNS};
    hsize_t start[] = {(hsize_t)rank, 0}, count[] = {1, COLUMNS};
    hid_t space = H5Screate_simple(2, shape, NULL);
    hid_t row = H5Screate_simple(2, count, NULL);
    hid_t transfer = H5Pcreate(H5P_DATASET_XFER);
    hid_t set = check(H5Dcreate2(file, "rows", H5T_NATIVE_INT, space,
                                 H5P_DEFAULT, H5P_DEFAULT, H5P_DEFAULT));

    H5Sselect_hyperslab(space, H5S_SELECT_SET, start, NULL, count, NULL);
    H5Pset_dxpl_mpio(transfer, H5FD_MPIO_COLLECTIVE);
    check(H5Dwrite(set, H5T_NATIVE_INT, row, space, transfer, values));
    check(H5Dclose(set));
    H5Pclose(transfer);
    H5Sclose(row);
    H5Sclose(space);
}

int main(int argc, char **argv)
{
    int rank, ranks;
    hid_t file;

    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &ranks);
    if (argc != 2) {
        fputs("usage: rows PATH\n", stderr);
        MPI_Abort(MPI_COMM_WORLD, 2);
    }

    file = create_file(argv[1]);
    write_row(file, rank, ranks);
    check(H5Fclose(file));
    return MPI_Finalize();
}
