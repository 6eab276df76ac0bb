/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Caches the open files that this rank reads independently. They stay open from
 * batch to batch, up to a limit; then the least recently used are closed.
 *
 * They are files of base/multifile.h where Capstan's component is loaded and can
 * open all of the dataset, and MPI_Files on MPI_COMM_SELF otherwise.
 *
 * Units    files are numbered as in the index.
 * Threads  the pump.
 * Failure  in a note.
 */
#ifndef CAPSTAN_LOADER_FILE_CACHE_H
#define CAPSTAN_LOADER_FILE_CACHE_H

#include "base/multifile.h"

struct capstan_loader;
struct cached_file;
struct note;
struct open_file;

struct file_cache {
    const struct multifile_ops *ops;    /* NULL: MPI_File */
    void (*prefetch)(const char *path); /* NULL: nobody does */
    multifile_scan_fn *scan;            /* likewise */
    struct cached_file *table;
    struct cached_file *idle; /* those that no batch holds, oldest first */
    uint64_t count, count_max;
    uint32_t descriptors, descriptors_max; /* of files that hold one */
    uint32_t batch_descriptors_max;        /* that one batch holds at a time */
};

/** Choose multifile or MPI_File reads, and the cache limits. Local; opens the
 *  index again, as Open MPI loads components at a rank's first open. */
void file_cache_init(struct capstan_loader *loader, const char *path);

/** Open all shards, if the cache has room for them, so that this rank keeps their
 *  present version. Local; a read reports what fails here. */
void file_cache_hold_shards(struct capstan_loader *loader);

void file_cache_fini(struct capstan_loader *loader);

/**
 * Open and hold up to MULTIFILE_OPEN_MAX distinct files, until
 * file_cache_put().
 *
 * @param descriptors_inout  grows by the number of them that hold a descriptor.
 * @return 0, or the noted failure: none of them is held then.
 */
int file_cache_get(struct capstan_loader *loader, const uint32_t *files,
                   uint32_t count, uint32_t *descriptors_inout,
                   struct note *note);

/** Prefetch this rank's part of the upcoming files (plan/prefetch.h). */
void file_cache_prefetch(struct capstan_loader *loader, uint64_t step);

void file_cache_put(struct file_cache *cache, uint32_t file);

/** Look a file up. @return NULL if it is not open. */
const struct open_file *file_cache_find(const struct file_cache *cache,
                                        uint32_t file);

#endif
