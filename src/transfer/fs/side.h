/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names and attributes on one side of a copy: on this machine or in a cluster,
 * in the same words.
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  a side with a session belongs to one thread; one without to any.
 * Failure  a negative code, said by side_fail(); outputs on success only.
 */
#ifndef CAPSTAN_TRANSFER_FS_SIDE_H
#define CAPSTAN_TRANSFER_FS_SIDE_H

#include <stddef.h>

#include <capstan/namespace.h>

#include "transfer/fs/listing.h"

struct side {
    struct capstan_session *session; /* NULL: on this machine */
};

/* A path and what a stat has found there. */
struct side_entry {
    struct side side;
    const char *path; /* borrowed */
    struct capstan_stat stat;
};

/* A copy that gets attributes. An open one is changed by descriptor or number: it
 * may have no name yet, and somebody else may replace a name. */
struct side_target {
    struct capstan_session *session;
    const char *path;
    int fd;           /* -1 if it is not open on this machine */
    uint64_t ino;     /* 0 if it is not open in the cluster */
    const char *name; /* for messages, if `path` is temporary; else NULL */
};

/** On this machine, `rdev` is the device that a file lies on, unless the file is
 *  a device itself.
 *  @param is_followed  what a last symbolic link leads to is meant. */
int side_stat(const struct side *side, const char *path, bool is_followed,
              struct capstan_stat *stat_out);

int side_fstat(int fd, struct capstan_stat *stat_out);

/** May use the side. @return 0 to go on. */
typedef int side_each_fn(void *ctx, const struct capstan_dirent *found);

/** Pass on a directory's entries as they are read.
 *  @param has_sizes  false: those of files may be left out, which is quicker.
 *  @return 0, a negative code (not in errno), or the value that ended it. */
int side_each(const struct side *side, const char *path, bool has_sizes,
              side_each_fn *each, void *ctx);

/** Read a directory, sorted by name. @param listing_out  ended with
 *  listing_fini(); empty after a failure. */
int side_list(const struct side *side, const char *path, bool has_sizes,
              struct listing *listing_out);

/** @param names  that it is going to get, as far as is known. */
int side_mkdir(const struct side *side, const char *path, uint32_t mode,
               uint64_t names);
int side_readlink(const struct side *side, const char *path, char *text,
                  size_t room);
int side_symlink(const struct side *side, const char *text, const char *path);
int side_link(const struct side *side, const char *from, const char *to);

/** A FIFO, socket or device like the one that stat_buf tells of. */
int side_mknod(const struct side *side, const char *path,
               const struct capstan_stat *stat_buf);

int side_chmod(const struct side *side, const char *path, uint32_t mode);
int side_set_mtime(const struct side *side, const char *path, int64_t mtime_ns);

int side_xattr_get(const struct side_entry *from, const char *name, void *value,
                   size_t room, size_t *length_out);
int side_xattr_set(const struct side_target *to, const char *name,
                   const void *value, size_t length);
int side_unlink(const struct side *side, const char *path);
int side_rmdir(const struct side *side, const char *path);

/** Why the last call has given this code; valid until the next. */
const char *side_cause(const struct side *side, int code);

/** The same for a cause that other files share: it names no file. */
const char *side_shared_cause(const struct side *side, int code);

/** True if the library's text of this failure names `path` itself. */
bool side_names(const struct side *side, const char *path, int code);

/** Say side_cause() of `path`. @return -1. */
int side_fail(const struct side *side, const char *path, int code);

#endif
