/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the last thing of a hash, by its number in a list. The things
 * themselves have their hashes: `hashes` is that of the first, and `stride`
 * bytes on is the next.
 *
 * Units    things; 64-bit hashes, of which no two are alike by chance.
 * Threads  one.
 * Failure  -ENOMEM.
 */
#ifndef CAPSTAN_LOADER_TABLE_H
#define CAPSTAN_LOADER_TABLE_H

#include <stddef.h>
#include <stdint.h>

#define TABLE_NONE UINT32_MAX

struct table {
    size_t stride;
    uint32_t *slots;
    uint64_t room; /* a power of two, or 0 */
    uint64_t used;
};

void table_fini(struct table *table);

/** Have room for one more. */
int table_grow(struct table *table, const void *hashes);

/** @return its number, or TABLE_NONE. */
uint32_t table_find(const struct table *table, const void *hashes,
                    uint64_t hash);

/** Put a thing in the place of the last one of its hash. Room for it is there.
 *  @return the number of that one, or TABLE_NONE. */
uint32_t table_put(struct table *table, const void *hashes, uint32_t number);

#endif
