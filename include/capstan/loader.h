/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The training loader: ranks read shuffled batches of a dataset together.
 *
 * A dataset is a directory of files that MPI_File_open takes, with
 * an index beside the data that `capstan index` or `capstan pack` made.
 *
 *     struct capstan_loader_options options = CAPSTAN_LOADER_OPTIONS_INIT;
 *     struct capstan_loader *loader;
 *     struct capstan_batch batch;
 *     int rc;
 *
 *     options.batch = 256;
 *     rc = capstan_loader_open(MPI_COMM_WORLD, "capstan:/digits", &options,
 *                              &loader);
 *     while (rc == 0 && (rc = capstan_loader_next(loader, &batch)) == 0)
 *         for (size_t i = 0; i < batch.count; i++)
 *             train(batch.samples[i].data, batch.samples[i].length);
 *     if (rc != -ENODATA)
 *         fputs(capstan_loader_error(loader), stderr);
 *     capstan_loader_close(&loader);
 *
 * Every rank sees the same number of steps; the samples of a step do not depend
 * on the number of ranks. The reads of the next batches are under way while one
 * is used.
 *
 * Units    bytes, seconds; samples are numbered as the index lists them.
 * Threads  one thread at a time a loader. With MPI_THREAD_MULTIPLE the loader
 *          has a thread of its own, so that reads go on while ranks compute.
 * Failure  0 or a negative code, the same on all ranks; the text is in
 *          capstan_loader_error(). A loader that has failed stays so.
 */
#ifndef CAPSTAN_LOADER_H
#define CAPSTAN_LOADER_H

#include <mpi.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

struct capstan_loader;

/* The order of an epoch; a function of seed and epoch alone. */
enum capstan_shuffle {
    CAPSTAN_SHUFFLE_FULL,   /* over all samples: a step may touch any file */
    CAPSTAN_SHUFFLE_WINDOW, /* files shuffled; samples over `window` files: a
                               step touches those, or two windows' at a seam */
    CAPSTAN_SHUFFLE_NONE    /* as the index lists them */
};

/* What becomes of the last batch of an epoch when samples run out. */
enum capstan_tail {
    CAPSTAN_TAIL_DROP,  /* it is left out */
    CAPSTAN_TAIL_PAD,   /* filled up from the epoch's beginning; the repeats are
                           marked */
    CAPSTAN_TAIL_SHORT, /* it is smaller; ranks may get fewer samples, or none
                         */
    CAPSTAN_TAIL_EACH   /* it is smaller, but filled up, as PAD does, until each
                           rank has a sample */
};

enum capstan_progress {
    CAPSTAN_PROGRESS_AUTO,   /* a thread if MPI_THREAD_MULTIPLE allows it, and
                                the reading library is known to be safe */
    CAPSTAN_PROGRESS_CALLER, /* in capstan_loader_next() and _progress() */
    CAPSTAN_PROGRESS_THREAD
};

struct capstan_loader_options {
    uint64_t batch;  /* samples a step over all ranks; 0: 32 a rank */
    uint64_t epochs; /* how many from `epoch` on; 0: without end */
    uint64_t epoch;  /* the first epoch */
    uint64_t step;   /* the first step of that epoch, to resume */
    uint64_t seed;
    enum capstan_shuffle shuffle;
    enum capstan_tail tail; /* CAPSTAN_LOADER_OPTIONS_INIT chooses EACH */
    uint32_t window; /* files; 0: 8 */
    uint32_t weight; /* of this rank's share of a batch; 0: 1 */
    uint32_t group;  /* so many ranks in a row want the same samples; 0: 1 */
    uint32_t depth;  /* reads ahead, each of a batch or of small ones up to 8 MiB;
                        0: 2, at most 64 */
    uint64_t memory_max; /* of this rank's buffers; 0: 1 GiB. Where `depth` reads
                            and the caller's do not fit, fewer are read ahead */
    uint32_t files_max;  /* files that stay open, for each batch read; 0: up to
                            65536 in all, or 64 each for collective reads */
    uint32_t reserved;   /* not read */
    enum capstan_progress progress;
    int is_unchecked;   /* a wrong CRC32C gives one warning, and no error */
    int is_independent; /* 1: each rank reads its own samples; -1: all ranks read
                           together, file by file; 0: the ranks of a group read in
                           turn for each other, and HDF5 reads together */
    const char *index;  /* its name; NULL: DATASET/index */
    MPI_Info info;      /* for MPI_File_open */
};

#define CAPSTAN_LOADER_OPTIONS_INIT                                            \
    {.tail = CAPSTAN_TAIL_EACH, .info = MPI_INFO_NULL}

struct capstan_sample {
    const void *data; /* aligned to 64 bytes */
    size_t length;
    uint64_t number;
    int is_padding; /* it has been in this epoch before */
};

/* This rank's part of a step. Borrowed until the next call on the loader. */
struct capstan_batch {
    uint64_t epoch;
    uint64_t step;
    uint64_t steps; /* of this epoch */
    size_t count;   /* may be 0 */
    const struct capstan_sample *samples;
};

/**
 * Open a dataset. Collective; the options agree on all ranks but for weight,
 * is_unchecked, memory_max and info.
 *
 * @param comm        the ranks that share each batch; it is duplicated.
 * @param dataset     the directory, as MPI_File_open takes paths.
 * @param options     NULL: all defaults.
 * @param loader_out  set also on failure, for the text, unless -ENOMEM; ended
 *                    with capstan_loader_close().
 * @return 0, -EINVAL (options are wrong or differ; an epoch would have no step;
 *         capstan_launch_check()), -ENOTSUP (the MPI lacks Capstan, or the
 *         build HDF5), -ENOENT (no index), -EPROTO (a damaged index), -EIO (any
 *         other error of MPI-IO), -ENOMEM.
 */
int capstan_loader_open(MPI_Comm comm, const char *dataset,
                        const struct capstan_loader_options *options,
                        struct capstan_loader **loader_out);

/**
 * The next batch. Collective; gives the last one back.
 *
 * @param batch_out  gets this rank's samples, until the next call.
 * @return 0, -ENODATA (all epochs are over), -EIO (a read failed or was short),
 *         -EBADMSG (a sample does not sum to its CRC), -ENOMEM (also: a batch
 *         beyond memory_max).
 */
int capstan_loader_next(struct capstan_loader *loader,
                        struct capstan_batch *batch_out);

#define CAPSTAN_KEPT_MAX 3 /* blocks that memory_max leaves room for */

/**
 * Take over the block of memory in which the last batch's samples lie, instead of
 * copying them. Those of the next steps may lie there too. Local.
 *
 * @param block_inout  in: a block that was kept and is not needed any more, or
 *                     NULL; the loader takes it on success. Out: the block, ended
 *                     by free(3).
 * @param size_inout   of each.
 * @return 0, -ENOMEM (also: CAPSTAN_KEPT_MAX more blocks would exceed memory_max),
 *         -EBUSY (a sample in it comes twice), -EINVAL (there is no such block).
 */
int capstan_loader_keep(struct capstan_loader *loader, void **block_inout,
                        size_t *size_inout);

/** Move reads on, for programs that compute long without MPI and have no
 *  MPI_THREAD_MULTIPLE. Local; does not block. */
void capstan_loader_progress(struct capstan_loader *loader);

/** What failed: object and cause. Never NULL; "" if nothing did. A NULL loader
 *  is allowed. */
const char *capstan_loader_error(const struct capstan_loader *loader);

/**
 * End all reads, and free the loader with its batch. Collective.
 *
 * @param loader_p  becomes NULL, and may be so.
 */
void capstan_loader_close(struct capstan_loader **loader_p);

/** Return the number of the dataset's samples. */
uint64_t capstan_loader_samples(const struct capstan_loader *loader);

/** Return the number of steps in an epoch. */
uint64_t capstan_loader_steps(const struct capstan_loader *loader);

/**
 * What samples are, as JSON, borrowed; "": bytes, or members of tar files.
 *
 *     {"type": "<f4", "shape": [3, 224, 224]}
 *     {"mds": {"column_names": [...], "column_encodings": [...],
 *              "column_sizes": [...]}}
 *     {"json": {}}        a JSON value in UTF-8: a line of JSON Lines
 *     {"type": "<f4", "shape": [784], "label": {"type": "<i8", "shape": []}}
 *                         a row of x.npy, followed by that of y.npy
 *     {"table": {"columns": [...]}}
 *                         a converted row, laid out as capstan/_rows.py says
 *
 * A type is named as NumPy names it; one of several fields is a list of [NAME,
 * TYPE] or [NAME, TYPE, SHAPE]. -1 in a shape: as many as the sample has.
 */
const char *capstan_loader_type(const struct capstan_loader *loader);

/* Of this rank, since it was opened. */
struct capstan_loader_stats {
    uint64_t steps;
    uint64_t samples;
    uint64_t bytes;      /* of samples, as read */
    uint64_t reads;      /* calls that read, of one file or of many */
    uint64_t opens;      /* of files */
    double wait_seconds; /* in capstan_loader_next(), first batch included */
    double first_wait_seconds;
};

/**
 * Report what this rank has done. Local.
 *
 * @param stats_out  gets the counts since the open.
 */
void capstan_loader_stats(struct capstan_loader *loader,
                          struct capstan_loader_stats *stats_out);

/* A member of a WebDataset sample, which is a range of a tar file. */
struct capstan_field {
    const char *name; /* "train/0001.jpg"; not ended by NUL */
    size_t name_length;
    const char *extension; /* "jpg", behind the first dot of the last name; as
                              it is spelled there: capstan_sample_find() */
    size_t extension_length;
    const void *data;
    size_t length;
};

/**
 * Walk a tar sample's members.
 *
 * @param at_inout   0 at first; moved on.
 * @param field_out  gets the next member, which points into the sample.
 * @return 0, -ENODATA (no more), -EPROTO (not a tar sample).
 */
int capstan_sample_field(const struct capstan_sample *sample, size_t *at_inout,
                         struct capstan_field *field_out);

/**
 * List a tar sample's members in one call.
 *
 * @param list       gets the first `room` of them.
 * @param room       the length of `list`.
 * @param count_out  how many there are; on failure, how many came before it.
 * @return 0, -EPROTO (not a tar sample).
 */
int capstan_sample_fields(const struct capstan_sample *sample,
                          struct capstan_field *list, size_t room,
                          size_t *count_out);

/**
 * Find the member with an extension; of another case only if none has exactly
 * that one, so "jpg" finds a.JPG as WebDataset does.
 *
 * @param extension  without its dot.
 * @param field_out  gets the member, which points into the sample.
 * @return 0, -ENOENT (there is none), -EPROTO (not a tar sample).
 */
int capstan_sample_find(const struct capstan_sample *sample,
                        const char *extension, struct capstan_field *field_out);

/**
 * The key of a tar sample: the name that its members share, up to the first dot
 * of the last component, "train/cat/0001", with directories also where a header
 * keeps the name in two parts. Ended by NUL, cut where it does not fit.
 *
 * @param buffer      gets the key.
 * @param size        of `buffer`.
 * @param length_out  of the whole key.
 * @return 0, -EPROTO (not a tar sample).
 */
int capstan_sample_key(const struct capstan_sample *sample, char *buffer,
                       size_t size, size_t *length_out);

#define CAPSTAN_LAUNCH_TEXT_MAX 768

/**
 * Find out whether this process was started so that Capstan can work. The calls
 * above do it themselves.
 *
 * @param comm  refused if MPI's world has one process although another launcher
 *              has started several. MPI_COMM_SELF and MPI_COMM_NULL always
 *              pass.
 * @param path  one that could not be opened, or NULL. It is refused if it
 *              begins with "capstan:" and the MPI lacks Capstan.
 * @param text  CAPSTAN_LAUNCH_TEXT_MAX bytes; set on failure: cause and remedy.
 * @return 0, -EINVAL (comm), -ENOTSUP (path).
 */
int capstan_launch_check(MPI_Comm comm, const char *path, char *text);

#ifdef __cplusplus
}
#endif

#endif
