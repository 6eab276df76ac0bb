/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads many files in one call: the interface that src/mpiio offers the loader
 * beside MPI_File.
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

#include <stddef.h>
#include <stdint.h>

#define MULTIFILE_LIBRARY "mca_io_capstan.so"
#define MULTIFILE_SYMBOL "mca_io_capstan_component_multifile_5" /* a pointer */
#define MULTIFILE_FINDER "capstan_mpi_multifile_4" /* multifile_finder_fn */
#define MULTIFILE_TEXT_MAX 512
#define MULTIFILE_OPEN_MAX 128u /* paths in one call */

struct multifile_file;
struct multifile_read;

struct multifile_piece {
    struct multifile_file *file;
    uint64_t offset;
    uint64_t length;
    void *memory;
    uint64_t done;    /* set on success: bytes below the end of the file */
    uint32_t summed;  /* bytes that crc32c covers; the rest is padding */
    uint32_t crc32c;  /* unless `summed` is 0 */
    bool has_matched; /* the sum matched; false: perhaps not compared */
    uint16_t source;  /* set by locate() */
};

/* As capstan_dir_scan() and its function, but with an errno for a code. */
typedef int64_t multifile_entry_fn(void *ctx, const char *name,
                                   uint64_t directory, int64_t size,
                                   int64_t mtime_ns);
typedef int multifile_scan_fn(const char *path, multifile_entry_fn *each,
                              void *ctx);

struct multifile_ops {
    /** Open "capstan:" paths, and paths of this machine. On failure none is
     *  open, and *failed_out is the number of the path that failed. */
    int (*open)(const char *const *paths, size_t count,
                struct multifile_file **files_out, size_t *failed_out,
                char *text);
    /** Close a file, which must have no read in flight. */
    void (*close)(struct multifile_file *file);
    /** True if the file holds one of the process's descriptors. */
    bool (*has_descriptor)(const struct multifile_file *file);
    /** Return the file's current size, or -1. */
    int64_t (*size)(const struct multifile_file *file);
    /**
     * Set each piece's `source`, which is 0 only for local files. Pieces of one
     * source need no memcpy if they are adjacent in memory.
     */
    void (*locate)(struct multifile_piece *pieces, size_t count);
    /** Start to read. Pieces and memory are borrowed until test() says done. */
    int (*start)(struct multifile_piece *pieces, size_t count,
                 struct multifile_read **read_out, char *text);
    /** Advance a read. When *done_out is true it is freed, and *read_p NULL. */
    int (*test)(struct multifile_read **read_p, bool *done_out, char *text);
    /** Have a file fetched if it is absent; does not wait for that. */
    void (*prefetch)(const char *path);
    /** List a "capstan:" directory. */
    multifile_scan_fn *scan;
};

/** Return the table, or NULL if libcapstan_mpi does not serve this MPI. */
typedef const struct multifile_ops *multifile_finder_fn(void);

#endif
