/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Files on one side of a copy: on this machine or in a cluster. All commands
 * that copy read and write through these calls.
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
#ifndef CAPSTAN_FS_FILE_H
#define CAPSTAN_FS_FILE_H

#include <limits.h>

#include <capstan/file.h>

#include "fs/side.h"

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

/** Take a copy of a descriptor, such as standard input. */
int file_adopt(int fd, struct side_file *file_out);

/** A closed file is allowed. @return as close(2), or capstan_file_close(). */
int file_close(struct side_file *file);

int file_size(struct side_file *file, uint64_t *size_out);

/** Read as far as the file goes. A pipe must be read in order. */
int file_read(struct side_file *file, uint64_t offset, void *bytes,
              size_t length, size_t *done_out);

/** Write all. On this machine, `offset` must be the end of the last write. */
int file_write(struct side_file *file, uint64_t offset, const void *bytes,
               size_t length);

/* A read or write that may be under way. On this machine it never is. */
struct fs_io {
    char *bytes;
    uint64_t offset;
    size_t length; /* afterwards: what was read */
    struct capstan_request *request;
};

int file_start(struct side_file *file, struct fs_io *io, bool is_write);

/** Must follow each start that succeeded; may be repeated. */
int file_wait(struct fs_io *io);

/** Called before an old file is at stake. @return 0, or a code that keeps it. */
typedef int output_guard_fn(void *ctx, const struct side *side, const char *path,
                            const struct capstan_stat *old, bool is_in_place);

struct output {
    struct side_file file;
    output_guard_fn *guard;   /* the caller's, for output_overwrite() */
    void *guard_ctx;
    bool is_made;             /* output_discard() removes it */
    bool is_new;              /* by output_create_new() */
    struct capstan_stat stat; /* in a cluster: as output_create() has made it */
    char path[PATH_MAX];      /* the name that it gets */
    char temporary[PATH_MAX]; /* "": it has that name, or none yet */
};

/** Begin a file that will take the place of whatever has this name.
 *  @param layout  its mode counts on both sides. */
int output_create(struct output *out, const struct side *side, const char *path,
                  const struct capstan_layout *layout);

/** The same for a free name. No old file is at stake, so the new one is closed
 *  only when it has the name, and one sync serves both. On this machine it has
 *  no name until then (O_TMPFILE), where the file system can do that. */
int output_create_new(struct output *out, const struct side *side,
                      const char *path, const struct capstan_layout *layout);

/**
 * Begin a file as cp(1) does: a symbolic link is followed, and a file that is
 * there hands on its mode, owner, layout and extended attributes. Where a
 * rename cannot replace it, this is said on stderr, and it is overwritten in
 * place.
 *
 * @param size  of the new file; UINT64_MAX: not known.
 * @return -ENOLINK for a dangling link; also the code of its guard.
 */
int output_overwrite(struct output *out, const struct side *side,
                     const char *path, const struct capstan_layout *layout,
                     uint64_t size);

int output_set_time(struct output *out, int64_t mtime_ns);

/** End the writing. In a cluster the file becomes durable in any case. */
int output_finish(struct output *out, bool is_durable);

enum output_flags {
    OUTPUT_DURABLE = 1,   /* the name too */
    OUTPUT_EXCLUSIVE = 2, /* -EEXIST rather than replace */
};

/** Give the file its name. */
int output_publish(struct output *out, unsigned flags);

/** Drop what is not published. An output whose file is FILE_CLOSED and whose
 *  other fields are zeros is allowed. */
void output_discard(struct output *out);

/** Make a symbolic link, to be published like a file. */
int output_symlink(struct output *out, const struct side *side,
                   const char *path, const char *text);

/** A new name beside `path`.
 *  @param dir  in a cluster: the directory. @param temporary  PATH_MAX bytes. */
int file_name_temporary(const struct side *side, const char *path, uint64_t dir,
                        char *temporary);

/** @param is_exclusive  -EEXIST rather than replace. */
int file_rename(const struct side *side, const char *from, const char *to,
                bool is_exclusive);

/** Remove what killed commands have left in a directory, as far as its first
 *  thousand names tell. */
void file_sweep(const struct side *side, const char *directory);

/** Bring a new name to the device, where its directory can be synced. */
int file_sync_name(const struct side *side, const char *path);

#endif
