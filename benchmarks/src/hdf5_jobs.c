/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The jobs of `hdf5_jobs`, written as their users write them: default property lists, no hints.
 *
 *   hdf5_jobs FILE JOB       JOB: save, load, log, fill, rows or chunks. Rank 0 prints its seconds.
 *
 * save, load     a model of 600 small tensors with attributes; one rank writes each, all read all
 * log            300 time steps, each a row of every rank that is appended to a chunked dataset
 * fill           8,192 samples of 12 KiB, collectively, once contiguous and once in chunks of a sample
 * rows, chunks   each rank reads its samples of one of these in a shuffled order, a call for each
 */
#include <hdf5.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TENSORS = 600, STEPS = 300, SAMPLES = 8192, WIDTH = 3072 };

static int rank, ranks, values[WIDTH];

static hid_t need(hid_t result)
{
    if (result < 0)
        MPI_Abort(MPI_COMM_WORLD, 2);
    return result;
}

static void expect(int value, int wanted)
{
    if (value != wanted) {
        fprintf(stderr, "read %d, not %d\n", value, wanted);
        MPI_Abort(MPI_COMM_WORLD, 1);
    }
}

/* Reads or writes `count` rows from `first` on. */
static void move_rows(hid_t set, hsize_t first, hsize_t count, hid_t transfer,
                      int *from, int *into)
{
    hsize_t start[] = {first, 0}, shape[] = {count, WIDTH};
    hid_t file = H5Dget_space(set), memory = H5Screate_simple(2, shape, NULL);

    H5Sselect_hyperslab(file, H5S_SELECT_SET, start, NULL, shape, NULL);
    need(from ? H5Dwrite(set, H5T_NATIVE_INT, memory, file, transfer, from)
              : H5Dread(set, H5T_NATIVE_INT, memory, file, transfer, into));
    H5Sclose(file);
    H5Sclose(memory);
}

static hid_t create_rows(hid_t file, const char *name, hsize_t count,
                         hsize_t most, hsize_t chunk)
{
    hid_t space = H5Screate_simple(2, (hsize_t[]){count, WIDTH},
                                   (hsize_t[]){most, WIDTH});
    hid_t layout = H5Pcreate(H5P_DATASET_CREATE);

    if (chunk > 0)
        H5Pset_chunk(layout, 2, (hsize_t[]){chunk, WIDTH});
    hid_t set = need(H5Dcreate2(file, name, H5T_NATIVE_INT, space, H5P_DEFAULT,
                                layout, H5P_DEFAULT));
    H5Pclose(layout);
    H5Sclose(space);
    return set;
}

static void model(hid_t file, int saves)
{
    hid_t scalar = H5Screate(H5S_SCALAR);
    char name[32];

    for (int t = 0; t < TENSORS; t++) {
        int number = t;

        snprintf(name, sizeof(name), "layer-%d", t);
        hid_t set = saves ? create_rows(file, name, 1, 1, 0)
                          : need(H5Dopen2(file, name, H5P_DEFAULT));
        hid_t note = need(saves ? H5Acreate2(set, "number", H5T_NATIVE_INT,
                                             scalar, H5P_DEFAULT, H5P_DEFAULT)
                                : H5Aopen(set, "number", H5P_DEFAULT));
        need(saves ? H5Awrite(note, H5T_NATIVE_INT, &number)
                   : H5Aread(note, H5T_NATIVE_INT, &number));
        values[WIDTH - 1] = saves ? t : -1;
        if (!saves || t % ranks == rank)
            move_rows(set, 0, 1, H5P_DEFAULT, saves ? values : NULL, values);
        expect(values[WIDTH - 1], number);
        H5Aclose(note);
        H5Dclose(set);
    }
    H5Sclose(scalar);
}

static void log_steps(hid_t file)
{
    hid_t set = create_rows(file, "log", 0, H5S_UNLIMITED, ranks);

    for (int step = 0; step < STEPS; step++) {
        need(H5Dset_extent(set, (hsize_t[]){(step + 1) * ranks, WIDTH}));
        move_rows(set, step * ranks + rank, 1, H5P_DEFAULT, values, NULL);
    }
    H5Dclose(set);
}

static void fill(hid_t file)
{
    int mine = SAMPLES / ranks, (*samples)[WIDTH] = calloc(mine, sizeof values);
    hid_t together = H5Pcreate(H5P_DATASET_XFER);

    H5Pset_dxpl_mpio(together, H5FD_MPIO_COLLECTIVE);
    if (samples == NULL)
        abort();
    for (int s = 0; s < mine; s++)
        samples[s][WIDTH - 1] = rank * mine + s;
    for (int chunk = 0; chunk <= 1; chunk++) {
        hid_t set = create_rows(file, chunk ? "chunks" : "rows", SAMPLES,
                                SAMPLES, chunk);

        move_rows(set, rank * mine, mine, together, samples[0], NULL);
        H5Dclose(set);
    }
    H5Pclose(together);
    free(samples);
}

static void epoch(hid_t file, const char *name)
{
    hid_t set = need(H5Dopen2(file, name, H5P_DEFAULT));
    static int order[SAMPLES];

    for (int s = 0; s < SAMPLES; s++) {
        int other = random() % (s + 1);

        order[s] = order[other];
        order[other] = s;
    }
    for (int s = rank; s < SAMPLES / ranks * ranks; s += ranks) {
        move_rows(set, order[s], 1, H5P_DEFAULT, NULL, values);
        expect(values[WIDTH - 1], order[s]);
    }
    H5Dclose(set);
}

int main(int count, char **words)
{
    MPI_Init(&count, &words);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &ranks);
    if (count != 3) {
        fputs("usage: hdf5_jobs FILE JOB\n", stderr);
        MPI_Abort(MPI_COMM_WORLD, 2);
    }
    const char *job = words[2];
    hid_t access = H5Pcreate(H5P_FILE_ACCESS);
    H5Pset_fapl_mpio(access, MPI_COMM_WORLD, MPI_INFO_NULL);

    MPI_Barrier(MPI_COMM_WORLD);
    double start = MPI_Wtime();
    hid_t file =
        need(strstr("save log fill", job)
                 ? H5Fcreate(words[1], H5F_ACC_TRUNC, H5P_DEFAULT, access)
                 : H5Fopen(words[1], H5F_ACC_RDONLY, access));
    if (strstr("save load", job))
        model(file, job[0] == 's');
    else if (strcmp(job, "log") == 0)
        log_steps(file);
    else if (strcmp(job, "fill") == 0)
        fill(file);
    else
        epoch(file, job);
    need(H5Fclose(file));
    MPI_Barrier(MPI_COMM_WORLD);
    if (rank == 0)
        printf("%.3f\n", MPI_Wtime() - start);
    H5Pclose(access);
    return MPI_Finalize();
}
