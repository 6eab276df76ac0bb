/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A direct-mapped cache of the short pairs that a store has last read or
 * written, and of keys that it lacks. An operation reads a directory's state or
 * an inode several times, and each search in RocksDB costs some 12,000
 * instructions. The store must report every write, and clear the cache when it
 * drops writes.
 *
 * Units    bytes.
 * Threads  the owner thread of the store.
 * Failure  none: what does not fit is not cached.
 */
#ifndef CAPSTAN_META_KV_CACHE_H
#define CAPSTAN_META_KV_CACHE_H

#include "base/hash.h"

#include <string.h>

#define KV_CACHE_SLOTS_MIN 1024u
#define KV_CACHE_SLOTS_MAX 16384u

struct kv_cached {
    uint64_t generation; /* the slot counts while it equals the cache's */
    uint64_t written; /* the last transaction that wrote a key of this slot */
    uint32_t nputs;   /* pairs recorded here since its first such write */
    uint8_t key_len, value_len;
    bool is_missing;
    char bytes[249]; /* key, then value */
};

/* Zero it, set nslots, and call kv_cache_clear(), to initialize it. */
struct kv_cache {
    uint64_t generation;
    unsigned nslots; /* in use; the others take no memory */
    struct kv_cached slots[KV_CACHE_SLOTS_MAX];
};

static inline void kv_cache_clear(struct kv_cache *cache)
{
    cache->generation++;
}

static inline struct kv_cached *kv_cache_slot(struct kv_cache *cache,
                                              const void *key, size_t key_len)
{
    return &cache->slots[hash_name(0, key, key_len) % cache->nslots];
}

/** True if a key's slot tells its value, or that it is missing. */
static inline bool kv_cache_has(const struct kv_cache *cache,
                                const struct kv_cached *slot, const void *key,
                                size_t key_len)
{
    return slot->generation == cache->generation && slot->key_len == key_len &&
           memcmp(slot->bytes, key, key_len) == 0;
}

/** Record a key's value. @param value  NULL: the store lacks the key. */
static inline void kv_cache_put(const struct kv_cache *cache,
                                struct kv_cached *slot, const void *key,
                                size_t key_len, const void *value,
                                size_t value_len)
{
    slot->nputs++;
    slot->generation = 0;
    if (key_len == 0 || key_len + value_len > sizeof(slot->bytes))
        return;
    slot->generation = cache->generation;
    slot->key_len = (uint8_t)key_len;
    slot->value_len = (uint8_t)value_len;
    slot->is_missing = value == NULL;
    memcpy(slot->bytes, key, key_len);
    if (value != NULL)
        memcpy(slot->bytes + key_len, value, value_len);
}

#endif
