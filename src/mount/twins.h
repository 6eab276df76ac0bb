/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Knows the cached pages of files that programs may map for writing.
 *
 * Linux hands over whole pages, whose other bytes may be stale. So while a file is
 * open for both reading and writing, by an *updater*, the mount keeps a *twin* of each
 * of its cached pages: the bytes as they were read or last written. A write-back sends
 * only the bytes that differ. The method is that of Munin and TreadMarks.
 *
 * Such pages must also stay. A read that bypasses the cache pins its buffer, which can
 * be a mapping, and Linux lets it fill pages that were dropped meanwhile. So after
 * another client's change, only the pages go whose twins differ from the servers.
 *
 * The invariants are:
 *
 * 1. A cached page differs from its twin only by the stores of programs.
 * 2. Neither has bytes behind the kernel's size, which Linux zeroes at times of its
 *    own. So the kernel gets such a file's size only by the calls here.
 * 3. Where a race may have broken one of these, the page is dropped.
 * 4. No program learns or raises the size while pages behind it are being dropped.
 *
 * Twins take a sixteenth of the memory, or of `ulimit -m`, and 1 GiB at most. Near
 * that bound a thread has the kernel write and drop the oldest pages.
 *
 * Units    bytes.
 * Threads  any, but no worker where a call *waits* for the kernel (notify.h). Create
 *          and destroy the main thread.
 * Failure  a page without a twin is written whole, which is logged.
 */
#ifndef CAPSTAN_MOUNT_TWINS_H
#define CAPSTAN_MOUNT_TWINS_H

#include "mount/notify.h"

#include <stdatomic.h>
#include <stddef.h>

#include <capstan/file.h>

#define SIZE_UNKNOWN UINT64_MAX

struct state;
struct twins;

/* What the servers have said of a file. */
struct file_state {
    uint64_t ino;
    uint64_t version; /* may be unknown */
    uint64_t size;    /* may be SIZE_UNKNOWN */
    uint64_t changes; /* the mount's, before they were asked */
    int64_t mtime_ns; /* 0 unless it goes into a reply */
};

/* Bytes on their way into or out of the page cache. */
struct page_bytes {
    uint64_t ino;
    uint64_t offset;
    size_t size;
    const char *data;
};

/* A read or write under way; its fields belong to the twins. */
struct twin_io {
    struct twin_io *prev, *next;
    struct twin_file *file; /* NULL: the file has no twins */
    uint64_t ticket;
    uint64_t changes; /* the mount's, before a read */
    bool is_cached;   /* a write has put its bytes into the pages */
    bool is_filled;   /* and they are in the twins */
};

struct twins_config {
    struct fuse_session *fuse;
    atomic_uint_fast64_t *changes; /* the mount's count; borrowed */
    const struct state *state;     /* has the twins, and their bound */
};

/** Return the bound for this machine and process. */
size_t twins_bound(void);

/** Make the table, which works after twins_restore(). @return NULL without memory. */
struct twins *twins_create(const struct twins_config *config);
void twins_destroy(struct twins **twins_p);

/** Count an updater that the last daemon has left. @return 0 or -ENOMEM. */
int twins_reopen(struct twins *twins, uint64_t ino);

/** Take over the twins of those files, and free the others.
 *  @return 0, -ENOMEM or -EAGAIN. */
int twins_restore(struct twins *twins);

/** Note that the kernel drops no page before its write-back has been answered. */
void twins_trust_drops(struct twins *twins);

/*
 * Openings.
 */

struct twin_opening {
    uint64_t ino, size;
    bool
        is_fresh; /* the kernel takes this size, and drops its pages by itself */
    bool
        has_pages; /* the kernel may have kept pages, and the mount knows which */
};

/** Keep a file's twins, and for a while after the last twins_close().
 *  @return 0, 1 if it had none, or -ENOMEM. */
int twins_open(struct twins *twins, const struct twin_opening *opening);
void twins_close(struct twins *twins, uint64_t ino);

/** True if a file has an updater. */
bool twins_are_open(struct twins *twins, uint64_t ino);

/** True if a file with an updater may have cached pages. */
bool twins_may_be_dirty(struct twins *twins, uint64_t ino);

/** True if programs have lately stored into a mapping of any file. */
bool twins_see_stores(struct twins *twins);

/*
 * Sizes.
 */

enum twins_size {
    TWINS_NONE, /* the file needs no care: the kernel may take the attributes */
    TWINS_SAME, /* it must not take them, for a new time would drop all pages */
    TWINS_LARGER, /* nor these; twins_refresh() raises the size */
    TWINS_SHRUNK, /* as TWINS_SAME, but the kernel may still have a larger size */
    TWINS_SMALLER /* another client has cut the file: it is to take them */
};

/** Judge the size that is about to go into a reply. */
enum twins_size twins_see_size(struct twins *twins,
                               const struct file_state *state);

/** Return the time with which a file was last found TWINS_SMALLER. */
int64_t twins_shrunk_ns(struct twins *twins, uint64_t ino);

/** True while a refresh raises the size, or drops the pages behind it. */
bool twins_are_resizing(struct twins *twins, uint64_t ino);

/** Zero the twins behind a size, before twins_set_size(). Only for a truncation by
 *  SETATTR: Linux zeroes the pages too, and holds write-backs meanwhile. */
void twins_truncate(struct twins *twins, uint64_t ino, uint64_t size);

/** Note the size that the kernel takes from the reply to a SETATTR. */
void twins_set_size(struct twins *twins, uint64_t ino, uint64_t size);

/** As notify_raise(), but not beyond the size that twins have. This waits. */
void twins_tell_size(struct twins *twins, uint64_t ino, uint64_t size);

/** Note that the kernel is about to raise its size for a call of a program. */
void twins_grow(struct twins *twins, uint64_t ino, uint64_t size);

/*
 * Reads and writes. Each begin needs its end.
 */

/** Begin a read for pages. It may wait some seconds for room; `data` is not used. */
void twins_begin_read(struct twins *twins, const struct page_bytes *pages,
                      struct twin_io *io);

/**
 * Make the twins of whole pages, and zero their bytes behind the kernel's size.
 * @param buffer  has `done` bytes of them; NULL if the read has failed.
 */
void twins_end_read(struct twins *twins, struct twin_io *io,
                    const struct page_bytes *pages, char *buffer, size_t done);

/** Return the bytes of a cached write that a write-back may have zeroed (write_source.h),
 *  before twins_begin_write(). The range may be empty. */
struct byte_range twins_exposed(struct twins *twins,
                                const struct page_bytes *bytes);

/** Begin a write(2). @param is_cached  its bytes are in the pages already. */
void twins_begin_write(struct twins *twins, const struct page_bytes *bytes,
                       bool is_cached, struct twin_io *io);

/** @return the range that must be dropped before the answer; it may be empty. */
struct byte_range twins_end_write(struct twins *twins, struct twin_io *io,
                                  const struct page_bytes *bytes, bool is_done);

/**
 * Write what has changed in dirty pages.
 * @param flags  room for a byte for each of theirs.
 * @return as capstan_file_write(); or 1: done, but the last page must be dropped.
 */
int twins_write_back(struct twins *twins, const struct page_bytes *bytes,
                     struct capstan_file *handle, char *flags);

/** True if a page is being written back, or has been since a write got its ticket. */
bool twins_are_written_back(struct twins *twins, uint64_t ino, uint64_t offset,
                            uint64_t ticket);

/*
 * Dropping.
 */

/** Wait for the reads of a file's pages that are under way. */
void twins_await_reads(struct twins *twins, uint64_t ino);

/** As notify_drop(), for a file with or without twins. This waits. */
void twins_drop(struct twins *twins, uint64_t ino, struct byte_range range);

enum twins_need {
    TWINS_ABSENT, /* the file has no updater */
    TWINS_CURRENT,
    TWINS_UNREAD, /* it needs twins_refresh(), but no comparison */
    TWINS_STALE
};

/** Judge a file's pages. @param has_changed  another client may have written. */
enum twins_need twins_check(struct twins *twins, const struct file_state *state,
                            bool has_changed);

/**
 * Drop the pages that differ from the servers, and raise the kernel's size. This
 * waits. One thread at a time may call it for a file.
 *
 * @param handle  to read the file; if that fails or is NULL, the pages are dropped.
 */
void twins_refresh(struct twins *twins, const struct file_state *state,
                   bool has_changed, struct capstan_file *handle);

#endif
