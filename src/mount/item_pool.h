/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Hands out the numbers of an array's items, lowest first, so that the items in use
 * lie close together and the memory of the others can be returned.
 *
 * Units    items.
 * Threads  the caller's lock.
 * Failure  only item_pool_init() and item_pool_take() can fail.
 */
#ifndef CAPSTAN_MOUNT_ITEM_POOL_H
#define CAPSTAN_MOUNT_ITEM_POOL_H

#include <stddef.h>
#include <stdint.h>

struct item_pool {
    uint64_t *taken; /* a bit for each item */
    size_t capacity;
    size_t count; /* taken */
    size_t low;   /* no item below it is free */
    size_t high;  /* no item from it on was used since the last trim */
};

/** @return 0 or -ENOMEM. */
int item_pool_init(struct item_pool *pool, size_t capacity);
void item_pool_fini(struct item_pool *pool);

/** @return false: all are taken. */
bool item_pool_take(struct item_pool *pool, size_t *index_out);

/** Take a certain item, which is free. */
void item_pool_claim(struct item_pool *pool, size_t index);

void item_pool_give(struct item_pool *pool, size_t index);

/** Return the whole pages of free items to the kernel; they then read as zeros.
 *  @param items  the array, in page-aligned shared memory. */
void item_pool_trim(struct item_pool *pool, void *items, size_t item_bytes);

#endif
