/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A hash table from uint64_t to uint64_t, using at most 43 bytes an entry.
 *
 * Threads  any may read while none writes.
 * Failure  a call that fails leaves the table as it was.
 */
#ifndef CAPSTAN_BASE_HASHMAP_H
#define CAPSTAN_BASE_HASHMAP_H

#include <stddef.h>
#include <stdint.h>

/* Zero it to initialize it. A slot whose key is 0 is free. */
struct hashmap {
    struct hashmap_slot {
        uint64_t key, value;
    } *slots;
    size_t count, room;
};

/** @return the key's value; 0 if it has none. */
uint64_t hashmap_get(const struct hashmap *map, uint64_t key);

/** Insert or replace.
 *  @param key  not 0.
 *  @return 0 or -ENOMEM. */
int hashmap_put(struct hashmap *map, uint64_t key, uint64_t value);

/** Free the table; it is empty afterwards. */
void hashmap_fini(struct hashmap *map);

#endif
