/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/item_pool.h"

#include "base/mem.h"
#include "base/number.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

int item_pool_init(struct item_pool *pool, size_t capacity)
{
    *pool = (struct item_pool){.taken = mem_calloc(capacity / 64 + 1, 8),
                               .capacity = capacity};
    return pool->taken != NULL ? 0 : -ENOMEM;
}

void item_pool_fini(struct item_pool *pool)
{
    free(pool->taken);
    pool->taken = NULL;
}

static bool is_taken(const struct item_pool *pool, size_t index)
{
    return (pool->taken[index / 64] >> index % 64 & 1) != 0;
}

void item_pool_claim(struct item_pool *pool, size_t index)
{
    assert(index < pool->capacity && !is_taken(pool, index));
    pool->taken[index / 64] |= 1ull << index % 64;
    pool->count++;
    pool->high = greatest(pool->high, index + 1);
}

bool item_pool_take(struct item_pool *pool, size_t *index_out)
{
    size_t word = pool->low / 64;

    if (pool->count == pool->capacity)
        return false;
    while (pool->taken[word] == UINT64_MAX)
        word++;
    pool->low = word * 64 + (size_t)__builtin_ctzll(~pool->taken[word]);
    item_pool_claim(pool, pool->low);
    *index_out = pool->low;
    return true;
}

void item_pool_give(struct item_pool *pool, size_t index)
{
    assert(is_taken(pool, index));
    pool->taken[index / 64] &= ~(1ull << index % 64);
    pool->count--;
    pool->low = least(pool->low, index);
}

void item_pool_trim(struct item_pool *pool, void *items, size_t item_bytes)
{
    size_t page = (size_t)getpagesize(), first = 0;

    for (size_t i = 0; i <= pool->high; i++) {
        size_t begin = (first * item_bytes + page - 1) / page * page;
        size_t end = i * item_bytes / page * page;

        if (i < pool->high && !is_taken(pool, i))
            continue;
        if (begin < end)
            madvise((char *)items + begin, end - begin, MADV_REMOVE);
        if (i == pool->high)
            break;
        first = i + 1;
    }
    pool->high = first;
}
