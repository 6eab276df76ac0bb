/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The samples of a dataset for processes that read them by themselves: workers
 * that were forked, ranks that something else than MPI started. Nothing here
 * calls MPI, or reads: it says which samples are whose in a step, the same ones
 * as capstan_loader_next() gives, and where their bytes are. libcapstan_samples
 * has these calls and capstan_sample_*(), and links no MPI; libcapstan_loader
 * has them too.
 *
 *     capstan_samples_open(index, size, &options, rank, ranks, &samples);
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
 * Take an index.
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
 * Take an index that processes share, in three steps. One process puts its bytes
 * into capstan_samples_room(size) bytes of memory, aligned to 8, and calls
 * capstan_samples_prepare(). Then each process that maps this memory calls
 * capstan_samples_attach(), which borrows it until the close, and only reads it.
 *
 * @return as capstan_samples_open().
 */
size_t capstan_samples_room(size_t size);
int capstan_samples_prepare(void *memory, size_t size);
int capstan_samples_attach(const void *memory,
                           const struct capstan_loader_options *options,
                           uint32_t rank, uint32_t ranks,
                           struct capstan_samples **samples_out);

/** *samples_p becomes NULL. */
void capstan_samples_close(struct capstan_samples **samples_p);

/** How many there are, and steps of an epoch. */
uint64_t capstan_samples_count(const struct capstan_samples *samples);
uint64_t capstan_samples_steps(const struct capstan_samples *samples);

/** The most that this rank gets in a step. */
size_t capstan_samples_share(const struct capstan_samples *samples);

/** How many steps may be read at once without reaching far into other files. */
uint64_t capstan_samples_steps_at_once(const struct capstan_samples *samples);

/** This rank's samples of a step, without their data.
 *  @param list  room for capstan_samples_share().
 *  @return 0, -EINVAL (there is no such step). */
int capstan_samples_step(struct capstan_samples *samples, uint64_t epoch,
                         uint64_t step, struct capstan_sample *list,
                         size_t *count_out);

/** After capstan_samples_step(), until it returns -1: the next file that this
 *  rank should have fetched (capstan_want() of capstan/tier.h), for later steps.
 *  Follows the options epoch, epochs and depth too. */
int64_t capstan_samples_prefetch(struct capstan_samples *samples, uint64_t step);

/** Set the lengths of samples whose numbers are set.
 *  @return 0, -EINVAL (there is no such sample). */
int capstan_samples_lengths(const struct capstan_samples *samples,
                            struct capstan_sample *list, size_t count);

/* A run of a file, and where it belongs. */
struct capstan_extent {
    uint64_t offset;
    uint64_t length;
    void *memory;
    uint64_t file; /* capstan_samples_file() */
};

/**
 * What has to be read for samples whose data point to memory. What is in no
 * file, such as holes, is written there.
 *
 * @param extents_out  by file and offset; borrowed until the next call.
 * @return 0, -ENOMEM.
 */
int capstan_samples_extents(struct capstan_samples *samples,
                            const struct capstan_sample *list, size_t count,
                            const struct capstan_extent **extents_out,
                            size_t *nextents_out);

/** The CRC32C of each sample, for capstan_gather_start_summed(). */
void capstan_samples_sums(const struct capstan_samples *samples,
                          const struct capstan_sample *list, size_t count,
                          uint32_t *sums_out);

/** Compare samples with their CRC32C. @param wrong_out  the first that differs.
 *  @return 0, -EBADMSG. */
int capstan_samples_check(const struct capstan_samples *samples,
                          const struct capstan_sample *list, size_t count,
                          size_t *wrong_out);

/** The name of a file, relative to the dataset. NULL: there is no such file. */
const char *capstan_samples_file(const struct capstan_samples *samples,
                                 uint64_t file);

/** The name of the file that a sample is. NULL: the samples of this dataset are
 *  parts of files, also one that is alone in its shard. */
const char *capstan_samples_name(const struct capstan_samples *samples,
                                 uint64_t number);

/** As capstan_loader_type(). */
const char *capstan_samples_type(const struct capstan_samples *samples);

/** The name of the file that a sample is, for one that a loader gave. */
const char *capstan_loader_name(const struct capstan_loader *loader,
                                uint64_t number);

/** The CRC32C of a loader's index: it changes with the samples and their order. */
uint32_t capstan_loader_index_sum(const struct capstan_loader *loader);

#ifdef __cplusplus
}
#endif

#endif
