/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides whether the kernel may keep a file's cached pages from one opening to
 * the next.
 *
 * The mount remembers the version of a file (refresh.h) from before its pages were
 * read. An opening asks for the version again, and the pages stay if it is the same.
 *
 * Units    seconds, nanoseconds.
 * Threads  pages_open() and pages_fill() any worker; create and destroy the main
 *          thread; the rest any.
 * Failure  without a version, the pages go.
 */
#ifndef CAPSTAN_MOUNT_PAGES_H
#define CAPSTAN_MOUNT_PAGES_H

#include "mount/fs.h"
#include "mount/twins.h"
#include "posix/attr.h"

struct open_file;

/* Part of an open file. */
struct pages_open {
    struct pages_node *node;
    struct file_state state; /* at its opening */
    bool is_sealed;
    bool has_twins;
    bool is_cached; /* read(2) and write(2) go through the page cache */
    bool is_use;    /* movers are to be told of this opening */
};

/** Create the table of cached files. @return NULL without memory. */
struct pages *pages_create(void);
void pages_destroy(struct pages **pages_p);

/**
 * Set direct_io and keep_cache for the answer to an opening. The file's writes
 * have been drained.
 *
 * @param is_fresh  it has made or emptied the file, or answers with its attributes.
 * @return 0; 1 if the answer must wait for parked_refresh() of file->pages.state;
 *         -ENOMEM, or as capstan_file_version().
 */
int pages_open(fuse_req_t req, struct open_file *file,
               const struct capstan_stat *stat, bool is_fresh,
               struct fuse_file_info *info);

/** Count an opening that the last daemon has left. @return 0, -ENOMEM or -EINVAL. */
int pages_restore(struct fuse_fs *fs, struct open_file *file);

/** Record the file's version, before a read or write(2) fills pages.
 *  @param size  of a read; else 0. */
void pages_fill(fuse_req_t req, struct open_file *file, size_t size);

/** End what pages_open() began. */
void pages_close(struct fuse_fs *fs, struct open_file *file);

/** True if an opening may have set the kernel's size of the file. */
bool pages_has_size(struct fuse_fs *fs, uint64_t ino);

/** Return the st_blksize that suits a file's present openings. */
enum attr_io_size pages_io_size(struct fuse_fs *fs, uint64_t ino);

/** Mark the pages as possibly wrong, so that the next opening drops them. */
void pages_spoil(struct fuse_fs *fs, uint64_t ino);

/** The same after a write to a file without twins, which ends at `end`. */
void pages_note_write(struct fuse_fs *fs, uint64_t ino, uint64_t end);

/** Enclose a call that may extend the file. The end comes just before its answer. */
void pages_begin_write(fuse_req_t req, const struct open_file *file);
void pages_end_write(const struct open_file *file);

/** Keep the error of a write-back that Linux has reported to the mount itself. */
void pages_note_error(struct fuse_fs *fs, uint64_t ino, int rc);

/** Return that error once, if the opening is an updater; else 0. */
int pages_take_error(struct fuse_fs *fs, const struct open_file *file);

/** True if the kernel may have pages of the file that can become stale. */
bool pages_are_mutable(struct fuse_fs *fs, uint64_t ino);

/** Return the version that a file's pages have, for a lock to compare. It is unknown
 *  if there are none. */
uint64_t pages_version(struct fuse_fs *fs, uint64_t ino);

/** True if another opening reads this file through the page cache, and this one
 *  writes past it. */
bool pages_are_bypassed(struct fuse_fs *fs, const struct open_file *file);

/** True if a file that is being written had no capabilities within the last second.
 *  The kernel asks for them before each write through the page cache. */
bool pages_lacks_caps(struct fuse_fs *fs, uint64_t ino);
void pages_note_caps(struct fuse_fs *fs, uint64_t ino, bool may_have);

void fs_pages_ops(struct fuse_lowlevel_ops *ops);

#endif
