/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Knows the cached pages of files that programs may map for writing.
 *
 * Linux hands over whole pages, whose other bytes may be stale. So while a file is
 * open for both reading and writing, by an *updater*, the mount keeps a *twin* of each
 * of its cached pages: the bytes as they were read or last written. A write-back sends
 * only the bytes that differ. The method is that of Munin and TreadMarks.
 *
 * Such pages must also stay. A read with O_DIRECT pins its buffer, which can be a
 * mapping, and Linux lets it fill pages that were dropped meanwhile. So after another
 * client's change, only the pages go whose twins differ from the servers.
 *
 * The invariants are:
 *
 * 1. A cached page differs from its twin only by the stores of programs.
 * 2. Neither has bytes behind the kernel's size, which Linux zeroes at times of its own.
 * 3. Where a race may have broken one of these, the page is *in doubt*, and is dropped.
 *
 * Twins take a sixteenth of the memory, or of `ulimit -m`, and 1 GiB at most. Near
 * that bound a thread has the kernel write and drop the oldest pages.
 *
 * Units    bytes.
 * Threads  any, but no worker where a call *waits* for the kernel (notify.h). Create
 *          and destroy the main thread.
 * Failure  a page that gets no twin is not cached. Should one be, its write-back fails.
 */
#ifndef CAPSTAN_MOUNT_TWINS_H
#define CAPSTAN_MOUNT_TWINS_H

#include "mount/notify.h"

#include <stdatomic.h>
#include <stddef.h>

#include <capstan/file.h>

struct state;
struct twins;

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
    bool is_cached; /* a write has put its bytes into the pages */
    bool is_filled; /* and they are in the twins */
    struct byte_range
        passing; /* its pages without twins, to be dropped at once */
};

struct twins_config {
    struct fuse_session *fuse;
    const struct state *state; /* has the twins, and their bound */
};

/** Return the bound for this machine and process. */
size_t twins_bound(void);

/** Make the table, which works after twins_restore(). @return NULL without memory. */
struct twins *twins_create(const struct twins_config *config);
void twins_destroy(struct twins **twins_p);

/** Count an updater that the last daemon has left.
 *  @param size_out  that the kernel had for sure; unchanged if none is known.
 *  @return 0 or -ENOMEM. */
int twins_reopen(struct twins *twins, uint64_t ino, uint64_t *size_out);

/** Take over the twins of those files, and free the others.
 *  @return 0, -ENOMEM or -EAGAIN. */
int twins_restore(struct twins *twins);

/** Note that the kernel drops no page before its write-back has been answered. */
void twins_trust_drops(struct twins *twins);

/*
 * Openings.
 */

struct twin_opening {
    uint64_t ino, size, grown_from; /* as for twins_set_size() */
    bool is_fresh;                  /* the kernel drops its pages by itself */
    bool
        has_pages; /* the kernel may have kept pages, and the mount knows which */
};

/** Keep a file's twins, and for a while after the last twins_close(). @return 0 or -ENOMEM. */
int twins_open(struct twins *twins, const struct twin_opening *opening);
void twins_close(struct twins *twins, uint64_t ino);

/** True if a file has an updater, or lately had one that stored into a mapping.
 *  @param is_stale_out  true if it needs twins_refresh(); may be NULL. */
bool twins_keep_pages(struct twins *twins, uint64_t ino, bool *is_stale_out);

/** True if a file with an updater may have cached pages. */
bool twins_may_be_dirty(struct twins *twins, uint64_t ino);

/*
 * Sizes.
 */

/** Zero the twins behind a size, before twins_set_size(). Only for a truncation by
 *  SETATTR: Linux zeroes the pages too, and holds write-backs meanwhile. */
void twins_truncate(struct twins *twins, uint64_t ino, uint64_t size);

/** Follow the fields of these names in struct coherence. */
void twins_set_size(struct twins *twins, uint64_t ino, uint64_t size,
                    uint64_t grown_from);

/*
 * Reads and writes. Each begin needs its end.
 */

/** Begin a read for pages. It may wait some seconds for room; `data` is not used. */
void twins_begin_read(struct twins *twins, const struct page_bytes *pages,
                      struct twin_io *io);

/**
 * Make the twins of whole pages, and zero their bytes from the offset `limit` on.
 * @param buffer  has `done` bytes of them; NULL if the read has failed.
 * @return false: a twin has found no room, and the read must fail.
 */
bool twins_end_read(struct twins *twins, struct twin_io *io,
                    const struct page_bytes *pages, char *buffer, size_t done,
                    uint64_t limit);

/* The bytes of a cached write that a write-back may have zeroed (write_source.h). */
struct twin_exposure {
    struct byte_range range; /* may be empty */
    uint64_t filled,
        now; /* tickets; the first is 0 if their page was dropped */
};

/** Call this before twins_begin_write(). */
struct twin_exposure twins_exposed(struct twins *twins,
                                   const struct page_bytes *bytes);

enum twins_write {
    TWINS_DIRECT,
    TWINS_APPENDED, /* its bytes are in the pages, perhaps at the wrong offset */
    TWINS_CACHED,
    TWINS_PASSING /* as TWINS_CACHED, and its whole pages may be dropped at once */
};

void twins_begin_write(struct twins *twins, const struct page_bytes *bytes,
                       enum twins_write how, struct twin_io *io);

/** @return the range that must be dropped before the answer; it may be empty. */
struct byte_range twins_end_write(struct twins *twins, struct twin_io *io,
                                  const struct page_bytes *bytes, bool is_done);

/**
 * Write what has changed in dirty pages.
 * @param flags  room for a byte for each of theirs.
 * @return as capstan_file_write(); -EIO if a page has no twin, after the others were
 *         written; or 1: done, but the last page must be dropped.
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

/**
 * Do the work of DO_DROP, for a file with or without twins. This waits. One thread at
 * a time may call it for a file.
 *
 * @param padded  a page to compare in any case; or FILE_END.
 * @param handle  to read the file; if that fails or is NULL, the pages are dropped.
 */
void twins_refresh(struct twins *twins, uint64_t ino, bool has_changed,
                   uint64_t padded, struct capstan_file *handle);

/** Drop the pages that a raise has left in doubt. This waits. */
void twins_sweep(struct twins *twins, uint64_t ino);

#endif
