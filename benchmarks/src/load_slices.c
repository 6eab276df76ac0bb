/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads shards that are dealt out to the ranks in short slices, as sequences are
 * under context parallelism. Each rank's view shows every n-th slice.
 *
 * No rank has a whole sample, so rank 0 gathers each shard to check it. That is
 * not timed.
 */
#include "benchmarks/src/load.h"

#include "base/mem.h"

#include <limits.h>
#include <stdlib.h>

/* A shard, in rows of one slice for each rank. */
struct rows {
    int rank, ranks, count;
    MPI_Datatype slice;
    MPI_Datatype column; /* a rank's slices, with the extent of one */
    unsigned char *mine;
    unsigned char *all; /* on rank 0 */
};

static void rows_init(struct rows *rows, MPI_File file, int slice_bytes)
{
    MPI_Datatype vector;
    MPI_Offset size;
    size_t bytes;

    MPI_Comm_rank(MPI_COMM_WORLD, &rows->rank);
    MPI_Comm_size(MPI_COMM_WORLD, &rows->ranks);
    load_check(MPI_File_get_size(file, &size), "size", "a shard");
    if (size / rows->ranks >= INT_MAX - slice_bytes)
        load_die("a shard is too large for one read; use more shards");
    rows->count = (int)(size / slice_bytes / rows->ranks + 1);
    bytes = (size_t)rows->count * (size_t)slice_bytes;
    rows->mine = mem_calloc(1, bytes);
    rows->all = mem_calloc(rows->rank == 0 ? (size_t)rows->ranks : 1, bytes);
    if (rows->mine == NULL || rows->all == NULL)
        load_die("out of memory for a shard");
    MPI_Type_contiguous(slice_bytes, MPI_BYTE, &rows->slice);
    MPI_Type_vector(rows->count, 1, rows->ranks, rows->slice, &vector);
    MPI_Type_create_resized(vector, 0, slice_bytes, &rows->column);
    MPI_Type_commit(&rows->slice);
    MPI_Type_commit(&rows->column);
    MPI_Type_commit(&vector);
    load_check(MPI_File_set_view(file, (MPI_Offset)rows->rank * slice_bytes,
                                 MPI_BYTE, vector, "native", MPI_INFO_NULL),
               "set a view of", "a shard");
    MPI_Type_free(&vector);
}

static void rows_fini(struct rows *rows)
{
    MPI_Type_free(&rows->slice);
    MPI_Type_free(&rows->column);
    free(rows->mine);
    free(rows->all);
}

/* @return the samples that this rank has checked. */
static uint64_t check(const struct load_data *data, uint32_t shard,
                      const struct rows *rows)
{
    uint64_t checked = 0;

    MPI_Gather(rows->mine, rows->count, rows->slice, rows->all, 1, rows->column,
               0, MPI_COMM_WORLD);
    for (uint64_t i = 0; rows->rank == 0 && i < data->index.nrows; i++) {
        const struct sample *sample = &data->samples[i];

        if (sample->shard != shard)
            continue;
        load_verify(&(struct load_batch){.samples = &sample,
                                         .count = 1,
                                         .memory = rows->all + sample->offset});
        checked++;
    }
    return checked;
}

void load_slices(const struct load_options *options, struct load_data *data,
                 uint32_t shard, struct load_result *result)
{
    bool is_collective = options->mode == LOAD_COLLECTIVE;
    MPI_File file = data->shards[shard];
    MPI_Status status = {0};
    struct rows rows;
    int bytes;

    rows_init(&rows, file, (int)options->slice_bytes);
    bytes = rows.count * (int)options->slice_bytes;
    MPI_Barrier(MPI_COMM_WORLD);
    result->seconds -= MPI_Wtime();
    load_check((is_collective ? MPI_File_read_all : MPI_File_read)(
                   file, rows.mine, bytes, MPI_BYTE, &status),
               "read slices of", "a shard");
    MPI_Barrier(MPI_COMM_WORLD);
    result->seconds += MPI_Wtime();
    MPI_Get_count(&status, MPI_BYTE, &bytes);
    data->reads++;
    data->bytes += (uint64_t)bytes;
    result->samples += check(data, shard, &rows);
    rows_fini(&rows);
}
