/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opens, reads and safely replaces files, locally or in a cluster (a "side" of
 * a copy). All commands that copy read and write through these calls.
 *
 * A file is written from its start, beside its name, and then renamed:
 *
 *     output_create() or output_overwrite()
 *     file_write() or file_start() ...
 *     output_finish()
 *     output_publish()         or, after any failure, output_discard()
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  as the side.
 * Failure  a negative code, for side_fail() before the next call on the side.
 */
#ifndef CAPSTAN_TRANSFER_FS_FILE_H
#define CAPSTAN_TRANSFER_FS_FILE_H

#include <limits.h>

#include <capstan/file.h>

#include "transfer/fs/side.h"

struct side_file {
    struct side side;
    struct capstan_file *remote;
    int fd;            /* on this machine; -1: none */
    uint64_t position; /* of the descriptor */
};

#define FILE_CLOSED ((struct side_file){.fd = -1})

/** Open to read. @param beneath  NULL, or the part of `path` from which on no
 *  symbolic link is followed (in a cluster: only the last name is not). */
int file_open(const struct side *side, const char *path, const char *beneath,
              struct side_file *file_out);

/** Wrap a duplicate of a descriptor, such as standard input. */
int file_adopt(int fd, struct side_file *file_out);

/** Close a file, which may be closed already.
 *  @return as close(2), or capstan_file_close(). */
int file_close(struct side_file *file);

int file_size(struct side_file *file, uint64_t *size_out);

/** Read `length` bytes, or up to EOF. A pipe must be read in order. */
int file_read(struct side_file *file, uint64_t offset, void *bytes,
              size_t length, size_t *done_out);

/** Write all bytes. On this machine, `offset` must be the end of the last
 *  write. */
int file_write(struct side_file *file, uint64_t offset, const void *bytes,
               size_t length);

/* An asynchronous read or write. On this machine it completes at once. */
struct fs_io {
    char *bytes;
    uint64_t offset;
    size_t length; /* afterwards: what was read */
    struct capstan_request *request;
};

int file_start(struct side_file *file, struct fs_io *io, bool is_write);

/** Wait for a read or write. Must follow each file_start() that succeeded; may
 *  be repeated. */
int file_wait(struct fs_io *io);

/** Called before an existing file is replaced or overwritten.
 *  @return 0, or an error code, which leaves the file as it is. */
typedef int output_guard_fn(void *ctx, const struct side *side,
                            const char *path, const struct capstan_stat *old,
                            bool is_in_place);

struct output {
    struct side_file file;
    output_guard_fn *guard; /* the caller's, for output_overwrite() */
    void *guard_ctx;
    bool is_stream;    /* the caller's: the source may be silent for long */
    bool splits_links; /* the caller's: other names keep the old file */
    bool is_made;      /* output_discard() removes it */
    bool is_new;       /* by output_create_new() */
    struct capstan_stat stat; /* in a cluster: as output_create() has made it */
    char path[PATH_MAX];      /* the name that it gets */
    char temporary[PATH_MAX]; /* "": it has that name, or none yet */
};

/** Create a temporary file that will replace whatever has this name.
 *  @param layout  its mode applies on this machine too. */
int output_create(struct output *out, const struct side *side, const char *path,
                  const struct capstan_layout *layout);

/** Create a file for a name that does not exist yet. No old file can be lost,
 *  so the new one is closed only when it has the name, and one sync serves
 *  both. On this machine it has no name until then (O_TMPFILE), where the file
 *  system supports that. */
int output_create_new(struct output *out, const struct side *side,
                      const char *path, const struct capstan_layout *layout);

/**
 * Create a file as cp(1) does: a symbolic link is followed, and the new file
 * inherits mode, ACL, owner, layout and extended attributes of an existing one.
 * If a rename cannot replace that, it is overwritten in place, with a warning on
 * stderr.
 *
 * @param size  of the new file; UINT64_MAX: not known.
 * @return -ENOLINK for a dangling link; also the code of its guard.
 */
int output_overwrite(struct output *out, const struct side *side,
                     const char *path, const struct capstan_layout *layout,
                     uint64_t size);

/** True for an open regular file, false for a standard stream or a device. */
bool output_is_regular(const struct output *out);

int output_set_time(struct output *out, int64_t mtime_ns);

/** Close a file; fsync first if is_durable, and always in a cluster. One from
 *  output_create_new() may stay open until output_publish(). */
int output_finish(struct output *out, bool is_durable);

enum output_flags {
    OUTPUT_DURABLE = 1,   /* sync the name too */
    OUTPUT_EXCLUSIVE = 2, /* -EEXIST rather than replace */
};

/** Give the file its name. */
int output_publish(struct output *out, unsigned flags);

/** Close the file, and remove it unless it is published. Accepts an output
 *  whose file is FILE_CLOSED and whose other fields are zeros. */
void output_discard(struct output *out);

/** Make a symbolic link, to be published like a file. */
int output_symlink(struct output *out, const struct side *side,
                   const char *path, const char *text);

/** Make a temporary name in the directory of `path`.
 *  @param dir  in a cluster: the directory.
 *  @param temporary  PATH_MAX bytes. */
int file_name_temporary(const struct side *side, const char *path, uint64_t dir,
                        char *temporary);

/** Rename a file. @param is_exclusive fail with -EEXIST rather than replace. */
int file_rename(const struct side *side, const char *from, const char *to,
                bool is_exclusive);

/** Remove the temporary files that killed commands have left in a directory.
 *  Only its first thousand names are examined. */
void file_sweep(const struct side *side, const char *directory);

/** Make a new name durable by syncing its directory, where that is possible. */
int file_sync_name(const struct side *side, const char *path);

#endif
