/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides which reads go past the page cache. Filling it and reclaiming it costs
 * more than a fast drive's read, and pays only for data that are read again.
 *
 * Cached blocks are read from the cache. Others go past it, unless they have
 * missed before: so a dataset enters the cache in its second epoch. The table of
 * misses covers only as many bytes as the cache can hold, and forgets a larger
 * dataset before that comes again.
 *
 * Other programs may leave less room than that. So one page, the canary, is
 * cached at once. If the kernel drops those, it would have dropped the others too,
 * and the table is cleared.
 *
 * Units    bytes.
 * Threads  the store's owner.
 * Failure  a wrong guess costs time only: the kernel keeps both ways coherent.
 */
#ifndef CAPSTAN_STORE_FILES_COLD_H
#define CAPSTAN_STORE_FILES_COLD_H

#include "store/files/file_table.h"

struct obj_io;

struct cold {
    struct miss_set *sets; /* NULL: every read goes through the cache */
    size_t nsets;
    uint64_t salt; /* part of every key: a new one clears the table */
    struct file_table *files;
    bool has_cachestat;
    bool was_cold;   /* the last answer of the kernel */
    unsigned streak; /* reads since that answer has changed */
    bool
        is_losing; /* the last canary was dropped, and hits have been few since */
    uint64_t missed_bytes;
    struct {
        const struct obj_io *io;    /* its read, while that is under way */
        uint64_t ino, offset;       /* ino 0: there is none */
        uint64_t look_at, renew_at; /* values of missed_bytes */
    } canary;
};

/** Prepare a zeroed `cold` for a cache of this size. @return 0 or -ENOMEM. */
int cold_init(struct cold *cold, struct file_table *files,
              uint64_t cache_bytes);
void cold_fini(struct cold *cold);

/** Note a read of an open file. @return true if it should go past the cache. */
bool cold_note_read(struct cold *cold, struct file *file,
                    const struct obj_io *io);

/** Note that an operation has ended. */
static inline void cold_note_end(struct cold *cold, const struct obj_io *io)
{
    if (cold->canary.io == io)
        cold->canary.io = NULL;
}

#endif
