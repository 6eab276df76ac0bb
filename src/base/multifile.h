/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads of many files in one call: what src/mpiio offers the loader beside
 * MPI_File.
 *
 * MPI has no access to several files at once, and each MPI_File costs a
 * communicator. Files here belong to one process, are only read, and cost a few
 * hundred bytes. The loader asks libcapstan_mpi for the table, else the component
 * that Open MPI has loaded, and uses MPI_File where there is none. The table is
 * not installed; any change to it takes new names.
 *
 * Units    bytes.
 * Threads  any; a file or read belongs to one thread at a time.
 * Failure  0 or a negative code; `text` names file and cause.
 */
#ifndef CAPSTAN_BASE_MULTIFILE_H
#define CAPSTAN_BASE_MULTIFILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define MULTIFILE_LIBRARY "mca_io_capstan.so"
#define MULTIFILE_SYMBOL "mca_io_capstan_component_multifile_4" /* a pointer */
#define MULTIFILE_FINDER "capstan_mpi_multifile_3" /* multifile_finder_fn */
#define MULTIFILE_TEXT_MAX 512
#define MULTIFILE_OPEN_MAX 128u /* paths in one call */

struct multifile_file;
struct multifile_read;

struct multifile_piece {
    struct multifile_file *file;
    uint64_t offset;
    uint64_t length;
    void *memory;
    uint64_t done; /* set on success: bytes below the end of the file */
    uint32_t summed;  /* so many bytes should have this sum; the rest is padding */
    uint32_t crc32c;  /* unless `summed` is 0 */
    bool has_matched; /* set if they were found to; else nobody may have looked */
    uint16_t source;  /* set by locate() */
};

struct multifile_ops {
    /** Open "capstan:" paths, and paths of this machine. On failure none is
     *  open, and *failed_out is the number of the path that failed. */
    int (*open)(const char *const *paths, size_t count,
                struct multifile_file **files_out, size_t *failed_out,
                char *text);
    /** No read of it is under way. */
    void (*close)(struct multifile_file *file);
    /** Does it hold one of the process's file descriptors? */
    bool (*has_descriptor)(const struct multifile_file *file);
    /** @return its size now, or -1. */
    int64_t (*size)(const struct multifile_file *file);
    /** Set where pieces come from: not 0, unless local. Those of one source
     *  need no copy if they follow each other in memory. */
    void (*locate)(struct multifile_piece *pieces, size_t count);
    /** Start to read. Pieces and memory are borrowed until test() says done. */
    int (*start)(struct multifile_piece *pieces, size_t count,
                 struct multifile_read **read_out, char *text);
    /** Move on. When *done_out is true the read is freed, and *read_p NULL. */
    int (*test)(struct multifile_read **read_p, bool *done_out, char *text);
    /** Have a file fetched if it is absent; does not wait for that. */
    void (*prefetch)(const char *path);
};

/** @return NULL: libcapstan_mpi does not serve this process's MPI. */
typedef const struct multifile_ops *multifile_finder_fn(void);

#endif
