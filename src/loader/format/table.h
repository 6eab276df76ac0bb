/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A hash table that maps a hash to the index of the latest array element with
 * that hash. The elements store their own hashes: `hashes` points to the first,
 * and the others follow every `stride` bytes.
 *
 * Units    array elements; 64-bit hashes, of which no two are alike by chance.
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

/** Make room for one more element. */
int table_grow(struct table *table, const void *hashes);

/** Look a hash up. @return its element's index, or TABLE_NONE. */
uint32_t table_find(const struct table *table, const void *hashes,
                    uint64_t hash);

/**
 * Insert an element, replacing the previous one with its hash. table_grow()
 * must have made room.
 * @return the index of the replaced element, or TABLE_NONE.
 */
uint32_t table_put(struct table *table, const void *hashes, uint32_t number);

#endif
