/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides whether the kernel may keep a file's cached pages from one opening to
 * the next.
 *
 * The mount remembers the version of a file (refresh.h) from before its pages were
 * read. An opening asks for the version again, and the pages stay if it is the same.
 *
 * Units    seconds, nanoseconds.
 * Threads  any worker; pages_spoil() and pages_drop_then() any; create and
 *          destroy the main thread.
 * Failure  without a version, as from servers of release 0.3, the pages go.
 */
#ifndef CAPSTAN_MOUNT_PAGES_H
#define CAPSTAN_MOUNT_PAGES_H

#include "mount/fs.h"
#include "posix/attr.h"

struct open_file;

/* What the servers have said of a file. */
struct file_state {
    uint64_t ino;
    uint64_t version; /* may be unknown */
    uint64_t size;    /* 0 if it is unknown */
    uint64_t changes; /* the mount's, before they were asked */
};

/* Part of an open file. */
struct pages_open {
    struct pages_node *node;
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
 * @return 0, -ENOMEM, or as capstan_file_version().
 */
int pages_open(fuse_req_t req, struct open_file *file,
               const struct capstan_stat *stat, bool is_fresh,
               struct fuse_file_info *info);

/** Record the file's version, before a read for pages is served. */
void pages_read(fuse_req_t req, struct open_file *file, size_t size);

/** End what pages_open() began. */
void pages_close(struct fuse_fs *fs, struct open_file *file);

/** True if an opening may have set the kernel's size of the file. */
bool pages_has_size(struct fuse_fs *fs, uint64_t ino);

/** Return the st_blksize that suits a file's present openings. */
enum attr_io_size pages_io_size(struct fuse_fs *fs, uint64_t ino);

/** Mark the pages as possibly wrong, so that the next opening drops them. */
void pages_spoil(struct fuse_fs *fs, uint64_t ino);

/**
 * Drop the attributes of an open file, and its pages from an offset on, unless it
 * is sealed; then call `then`. The kernel first writes changed pages and waits for
 * reads, which the thread pool must be free to serve. So this takes a thread of its own,
 * if there is anything to drop.
 */
void pages_drop_then(struct fuse_fs *fs, uint64_t ino, uint64_t offset,
                     void (*then)(void *ctx), void *ctx);

/** The same for a lock: drop the attributes, and do as refresh_file(). */
void pages_refresh_then(struct fuse_fs *fs, const struct file_state *state,
                        void (*then)(void *ctx), void *ctx);

/**
 * Return the version that a file's pages have, for a lock to compare. It is unknown
 * if there are none, or if the file is open in a way that lets mappings write.
 */
uint64_t pages_version(struct fuse_fs *fs, uint64_t ino);

/** Wait for the end of the threads that drop pages. */
void pages_await_drops(struct pages *pages);

/** True if the file has pages, and is open in a way that lets mappings write. */
bool pages_may_be_dirty(struct fuse_fs *fs, uint64_t ino);

/** True if another opening reads this file through the page cache, and this one
 *  writes past it. */
bool pages_are_bypassed(struct fuse_fs *fs, const struct open_file *file);

/** True if a file with buffered writes had no capabilities within the last second.
 *  The kernel asks for them before each write through the page cache. */
bool pages_lacks_caps(struct fuse_fs *fs, uint64_t ino);
void pages_note_caps(struct fuse_fs *fs, uint64_t ino, bool may_have);

void fs_pages_ops(struct fuse_lowlevel_ops *ops);

#endif
