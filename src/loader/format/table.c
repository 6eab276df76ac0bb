/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/format/table.h"

#include "base/mem.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

void table_fini(struct table *table)
{
    free(table->slots);
    *table = (struct table){.stride = table->stride};
}

static uint64_t hash_of(const struct table *table, const void *hashes,
                        uint32_t number)
{
    uint64_t hash;

    memcpy(&hash, (const char *)hashes + number * table->stride, sizeof(hash));
    return hash;
}

/* Find the slot of a hash, or the free one where it belongs. */
static uint32_t *slot_of(const struct table *table, const void *hashes,
                         uint64_t hash)
{
    uint64_t i = hash & (table->room - 1);

    while (table->slots[i] != TABLE_NONE &&
           hash_of(table, hashes, table->slots[i]) != hash)
        i = (i + 1) & (table->room - 1);
    return &table->slots[i];
}

int table_grow(struct table *table, const void *hashes)
{
    struct table grown = {.stride = table->stride,
                          .room = table->room == 0 ? 256 : table->room * 2,
                          .used = table->used};

    if (table->used * 2 < table->room)
        return 0;
    grown.slots = mem_calloc(grown.room, sizeof(*grown.slots));
    if (grown.slots == NULL)
        return -ENOMEM;
    memset(grown.slots, 0xff, grown.room * sizeof(*grown.slots));
    for (uint64_t i = 0; i < table->room; i++) {
        uint32_t number = table->slots[i];

        if (number != TABLE_NONE)
            *slot_of(&grown, hashes, hash_of(table, hashes, number)) = number;
    }
    free(table->slots);
    *table = grown;
    return 0;
}

uint32_t table_find(const struct table *table, const void *hashes,
                    uint64_t hash)
{
    return table->room > 0 ? *slot_of(table, hashes, hash) : TABLE_NONE;
}

uint32_t table_put(struct table *table, const void *hashes, uint32_t number)
{
    uint32_t *slot = slot_of(table, hashes, hash_of(table, hashes, number));
    uint32_t older = *slot;

    table->used += older == TABLE_NONE;
    *slot = number;
    return older;
}
