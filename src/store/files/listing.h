/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lists a shard's objects, page by page. A walk from 0 reads the directory
 * once; later pages come from a cache, which is updated as files are created
 * and removed.
 *
 * Units    inode numbers.
 * Threads  one owner thread.
 * Failure  without memory for an entry the directory is read again.
 */
#ifndef CAPSTAN_STORE_LISTING_H
#define CAPSTAN_STORE_LISTING_H

#include "store/files/file_table.h"

#define LISTING_SHARDS 4u /* walks that go on at once, at best */

/* Numbers, ascending. */
struct listing_part {
    uint64_t *inos;
    size_t count;
    size_t room;
};

struct listing_shard {
    unsigned shard;
    uint64_t used; /* when, by the count of pages; 0: nothing is kept */
    struct listing_part parts[FILE_PARTS];
};

/* The cache of listings. Zeroed, it is empty. */
struct listing {
    uint64_t pages; /* given so far */
    struct listing_shard kept[LISTING_SHARDS];
};

struct listing_page {
    unsigned shard;
    bool with_sums;
    uint64_t after;
    uint64_t *inos;
    unsigned room;
};

/**
 * List a shard's next inode numbers above page->after, as obj_list() does.
 * @return 0, -errno (of the directory, below dir_fd) or -ENOMEM.
 */
int listing_get(struct listing *listing, int dir_fd,
                const struct listing_page *page, unsigned *count_out);

/** Add a newly created file to the cache. */
void listing_add(struct listing *listing, uint64_t ino, uint8_t part);

/** Remove a deleted file from the cache. */
void listing_remove(struct listing *listing, uint64_t ino, uint8_t part);

/** Free the cache. */
void listing_fini(struct listing *listing);

#endif
