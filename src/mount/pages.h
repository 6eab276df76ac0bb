/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps the coherence (coherence.h) of each file that the kernel has, and tells it of
 * openings, reads and this mount's own changes.
 *
 * Units    seconds, nanoseconds.
 * Threads  pages_open() and pages_fill() any worker; create the main thread; the rest
 *          any.
 * Failure  without a version, the pages go.
 */
#ifndef CAPSTAN_MOUNT_PAGES_H
#define CAPSTAN_MOUNT_PAGES_H

#include "mount/coherence.h"
#include "mount/fs.h"
#include "mount/twins.h"
#include "posix/attr.h"

struct open_file;

/* What the servers have said of a file. */
struct file_state {
    uint64_t ino;
    uint64_t version, size; /* either may be unknown */
};

/* Part of an open file. */
struct pages_open {
    struct pages_node *node;
    uint64_t round; /* that the answer to its opening waits for; or 0 */
    bool is_sealed;
    bool is_program; /* opened by execve(2) */
    bool has_twins;
    bool is_cached; /* read(2) and write(2) go through the page cache */
    bool is_use;    /* movers are to be told of this opening */
};

/** Create the table of cached files. @return NULL without memory. */
struct pages *pages_create(void);

/**
 * Set direct_io and keep_cache for the answer to an opening. The file's writes
 * have been drained.
 *
 * @param is_fresh  it has made or emptied the file, so pages_impose() follows.
 * @return 0, -ENOMEM, or as capstan_file_version().
 */
int pages_open(fuse_req_t req, struct open_file *file,
               const struct capstan_stat *stat, bool is_fresh,
               struct fuse_file_info *info);

/** Count an opening that the last daemon has left. @return 0, -ENOMEM or -EINVAL. */
int pages_restore(struct fuse_fs *fs, struct open_file *file);

/** Record the file's version, before a read or write(2) fills pages.
 *  @param size  of a read; else 0. @return the epoch. */
uint64_t pages_fill(fuse_req_t req, struct open_file *file, size_t size);

/** End what pages_open() began. */
void pages_close(struct fuse_fs *fs, struct open_file *file);

/* A snapshot of what the kernel has of a file. */
struct pages_view {
    unsigned opens;
    enum attr_io_size io_size; /* the st_blksize that suits those openings */
    uint64_t version;          /* of its pages; unknown if there are none */
    bool is_cached;            /* an opening goes through the page cache */
    bool is_mutable;           /* and can read pages that can become stale */
    bool
        lacks_caps; /* it is being written, and had none within the last second */
};

struct pages_view pages_view(struct fuse_fs *fs, uint64_t ino);

/** Mark the pages as possibly wrong, so that their next use drops them. */
void pages_spoil(struct fuse_fs *fs, uint64_t ino);

/** Take the step of a call that sets the kernel's size, before its answer.
 *  @param kind  ON_WRITTEN, ON_TRUNCATED or ON_IMPOSING. */
struct coherence_work pages_impose(fuse_req_t req, uint64_t ino,
                                   enum coherence_event_kind kind,
                                   uint64_t size);

/** Follow pages_impose() after the answer. @param rc  not 0: the kernel lacks it. */
void pages_answered(struct fuse_fs *fs, uint64_t ino, int rc);

/** Note that the caller's earlier calls have returned.
 *  @param is_exclusive  it has the inode's lock, so those of other writers have too. */
void pages_note_returned(fuse_req_t req, uint64_t ino, bool is_exclusive);

/** Keep the error of a write-back that Linux has reported to the mount itself. */
void pages_note_error(struct fuse_fs *fs, uint64_t ino, int rc);

/** Return that error once, if the opening is an updater; else 0. */
int pages_take_error(struct fuse_fs *fs, const struct open_file *file);

/** Note a file's capabilities, which the kernel asks for before each cached write. */
void pages_note_caps(struct fuse_fs *fs, uint64_t ino, bool may_have);

void fs_pages_ops(struct fuse_lowlevel_ops *ops);

#endif
