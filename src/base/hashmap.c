/* SPDX-License-Identifier: BSD-3-Clause */
/* Open addressing with linear probing; the table doubles when 3/4 full. */
#include "base/hashmap.h"

#include <errno.h>

#include "base/mem.h"
#include "base/rng.h"

static struct hashmap_slot *find(const struct hashmap *map, uint64_t key)
{
    size_t at = rng_mix(key) & (map->room - 1);

    while (map->slots[at].key != 0 && map->slots[at].key != key)
        at = (at + 1) & (map->room - 1);
    return &map->slots[at];
}

uint64_t hashmap_get(const struct hashmap *map, uint64_t key)
{
    return map->room > 0 ? find(map, key)->value : 0;
}

static int grow(struct hashmap *map)
{
    struct hashmap old = *map;
    size_t room = old.room > 0 ? 2 * old.room : 64;
    struct hashmap_slot *slots = mem_calloc(room, sizeof(*slots));

    if (slots == NULL)
        return -ENOMEM;
    *map = (struct hashmap){slots, old.count, room};
    for (size_t i = 0; i < old.room; i++)
        if (old.slots[i].key != 0)
            *find(map, old.slots[i].key) = old.slots[i];
    free(old.slots);
    return 0;
}

int hashmap_put(struct hashmap *map, uint64_t key, uint64_t value)
{
    struct hashmap_slot *slot;

    if (map->count >= map->room / 4 * 3 && grow(map) != 0)
        return -ENOMEM;
    slot = find(map, key);
    map->count += slot->key == 0;
    *slot = (struct hashmap_slot){key, value};
    return 0;
}

void hashmap_fini(struct hashmap *map)
{
    free(map->slots);
    *map = (struct hashmap){.count = 0};
}
