/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Plans the samples of a dataset for processes that do their own reading, such
 * as forked workers or ranks that MPI did not start. Nothing here calls MPI or
 * reads data. It tells which samples a rank gets in a step, the same ones as
 * capstan_loader_next() gives, and where their bytes are. libcapstan_samples
 * has these calls and capstan_sample_*(), and links no MPI; libcapstan_loader
 * has them too.
 *
 *     capstan_samples_open(index, size, &options, rank, ranks, &samples);
 *     capstan_samples_check_sources(samples, &where, text);   on one rank
 *     capstan_samples_step(samples, epoch, step, list, room, &count);
 *     ... set list[i].data to memory for list[i].length bytes ...
 *     capstan_samples_extents(samples, list, count, &extents, &nextents);
 *     ... read those ...
 *     capstan_samples_check(samples, list, count, &wrong);
 *
 * Units    bytes; samples are numbered as the index lists them.
 * Threads  one at a time.
 * Failure  0 or a negative code; outputs are left as they were.
 */
#ifndef CAPSTAN_SAMPLES_H
#define CAPSTAN_SAMPLES_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

struct capstan_samples;

/* Of capstan/loader.h. */
struct capstan_loader;
struct capstan_loader_options;
struct capstan_sample;

/**
 * Open a dataset's samples from the bytes of its index.
 *
 * @param index    the bytes of DATASET/index; not needed any more afterwards.
 * @param options  batch (0: 32 a rank), seed, shuffle, tail, window and group
 *                 count, as for a loader; NULL: all defaults.
 * @return 0, -EPROTO (not an index, or damaged), -ENOTSUP (its samples are rows
 *         that only HDF5 can read), -EINVAL (options; no samples; a batch of
 * more than there are, where the tail is dropped), -ENOMEM.
 */
int capstan_samples_open(const void *index, size_t size,
                         const struct capstan_loader_options *options,
                         uint32_t rank, uint32_t ranks,
                         struct capstan_samples **samples_out);

/**
 * Open an index in memory that processes share, in three steps. One process
 * puts its bytes into capstan_samples_room(size) bytes of memory, aligned to 8,
 * and calls capstan_samples_prepare(). Then each process that maps this memory
 * calls capstan_samples_attach(), which borrows it until the close, and only
 * reads it.
 *
 * @return as capstan_samples_open().
 */
size_t capstan_samples_room(size_t size);
int capstan_samples_prepare(void *memory, size_t size);
int capstan_samples_attach(const void *memory,
                           const struct capstan_loader_options *options,
                           uint32_t rank, uint32_t ranks,
                           struct capstan_samples **samples_out);

#define CAPSTAN_SOURCES_TEXT_MAX 1024

/* The same type as capstan_dir_scan_fn of capstan/scan.h, which describes it. */
typedef int64_t capstan_listed_fn(void *ctx, const char *name,
                                  uint64_t directory, int64_t size,
                                  int64_t mtime_ns);

/*
 * Where a dataset lies. The check reads local files itself, and leaves paths
 * with a prefix such as "capstan:" to the two functions. They return 0 or a
 * negative errno, and may be NULL for a local dataset.
 */
struct capstan_sources {
    const char *dataset;
    const char *index; /* its name; NULL: "index" */
    /* List a directory of the cluster, as capstan_dir_scan() does. */
    int (*list)(void *ctx, const char *path, capstan_listed_fn *each,
                void *each_ctx);
    /* Get a file's size, and read those of `length` bytes that it has. */
    int (*read)(void *ctx, const char *path, uint64_t offset, void *buffer,
                size_t length, uint64_t *size_out);
    void *ctx;
};

/**
 * Compare the index with the files that it was made of, as capstan_loader_open()
 * does. This lists the dataset's directories, so one rank should do it for all.
 *
 * @param text  gets the cause of a failure, and the command that indexes anew.
 * @return 0, -ESTALE (a file was added, removed or changed), -ENOMEM, or the
 *         error of a listing or a read.
 */
int capstan_samples_check_sources(const struct capstan_samples *samples,
                                  const struct capstan_sources *where,
                                  char text[CAPSTAN_SOURCES_TEXT_MAX]);

/** Free the samples, and set *samples_p to NULL. */
void capstan_samples_close(struct capstan_samples **samples_p);

/** Return the number of samples, and of steps in an epoch. */
uint64_t capstan_samples_count(const struct capstan_samples *samples);
uint64_t capstan_samples_steps(const struct capstan_samples *samples);

/** Return the largest number of samples that this rank gets in a step. */
size_t capstan_samples_share(const struct capstan_samples *samples);

/** Return how many steps to read at once without touching far later files. */
uint64_t capstan_samples_steps_at_once(const struct capstan_samples *samples);

/**
 * List this rank's samples of a step, without their data.
 * @param list  room for capstan_samples_share().
 * @return 0, -EINVAL (there is no such step).
 */
int capstan_samples_step(struct capstan_samples *samples, uint64_t epoch,
                         uint64_t step, struct capstan_sample *list,
                         size_t *count_out);

/**
 * Return the next file that this rank should prefetch for later steps
 * (capstan_want() of capstan/tier.h), or -1. After capstan_samples_step(), call
 * it until it returns -1. It also follows the options epoch, epochs and depth.
 */
int64_t capstan_samples_prefetch(struct capstan_samples *samples,
                                 uint64_t step);

/** Set the lengths of samples whose numbers are set.
 *  @return 0, -EINVAL (there is no such sample). */
int capstan_samples_lengths(const struct capstan_samples *samples,
                            struct capstan_sample *list, size_t count);

/* A byte range of a file, and its destination in memory. */
struct capstan_extent {
    uint64_t offset;
    uint64_t length;
    void *memory;
    uint64_t file; /* capstan_samples_file() */
};

/**
 * List the extents to read for samples whose `data` points to memory. Bytes
 * that are in no file, such as holes, are written to that memory here.
 *
 * @param extents_out  by file and offset; borrowed until the next call.
 * @return 0, -ENOMEM.
 */
int capstan_samples_extents(struct capstan_samples *samples,
                            const struct capstan_sample *list, size_t count,
                            const struct capstan_extent **extents_out,
                            size_t *nextents_out);

/** Get the CRC32C of each sample, for capstan_gather_start_summed(). */
void capstan_samples_sums(const struct capstan_samples *samples,
                          const struct capstan_sample *list, size_t count,
                          uint32_t *sums_out);

/** Compare samples with their CRC32C. @param wrong_out  the first that differs.
 *  @return 0, -EBADMSG. */
int capstan_samples_check(const struct capstan_samples *samples,
                          const struct capstan_sample *list, size_t count,
                          size_t *wrong_out);

/** Return a file's name, relative to the dataset; NULL: no such file. */
const char *capstan_samples_file(const struct capstan_samples *samples,
                                 uint64_t file);

/**
 * Return the file name of a sample that is a whole file. NULL if this dataset's
 * samples are parts of files, even a sample that is alone in its shard.
 */
const char *capstan_samples_name(const struct capstan_samples *samples,
                                 uint64_t number);

/** As capstan_loader_type(). */
const char *capstan_samples_type(const struct capstan_samples *samples);

/** As capstan_samples_name(), for a sample that a loader returned. */
const char *capstan_loader_name(const struct capstan_loader *loader,
                                uint64_t number);

/** The CRC32C of a loader's index: it changes with the samples and their order. */
uint32_t capstan_loader_index_sum(const struct capstan_loader *loader);

#ifdef __cplusplus
}
#endif

#endif
