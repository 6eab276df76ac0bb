/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/records.h"

#include "base/number.h"

#include <string.h>

void *records_next(const struct records_place *place, const void *record)
{
    char *items = place->items;
    size_t end = least(*place->used, place->capacity) * place->item_bytes;
    size_t at = record != NULL
                    ? (size_t)((const char *)record - items) + place->item_bytes
                    : 0;

    for (; at < end; at += place->item_bytes)
        if (*(_Atomic uint64_t *)(void *)(items + at) != 0)
            return items + at;
    return NULL;
}

int records_init(struct records *records, struct records_place place)
{
    int rc;

    *records =
        (struct records){.place = place, .lock = PTHREAD_MUTEX_INITIALIZER};
    rc = item_pool_init(&records->pool, place.capacity);
    for (const void *record = NULL;
         rc == 0 && (record = records_next(&place, record)) != NULL;)
        item_pool_claim(&records->pool, records_index(records, record));
    return rc;
}

void records_fini(struct records *records)
{
    item_pool_fini(&records->pool);
}

void *records_take(struct records *records)
{
    char *record = NULL;
    size_t index;

    pthread_mutex_lock(&records->lock);
    if (item_pool_take(&records->pool, &index)) {
        record =
            (char *)records->place.items + index * records->place.item_bytes;
        if (index >= *records->place.used)
            *records->place.used = index + 1;
    }
    pthread_mutex_unlock(&records->lock);
    if (record != NULL)
        memset(record, 0, records->place.item_bytes);
    return record;
}

void records_give(struct records *records, void *record)
{
    if (record == NULL)
        return;
    *(_Atomic uint64_t *)record = 0;
    pthread_mutex_lock(&records->lock);
    item_pool_give(&records->pool, records_index(records, record));
    pthread_mutex_unlock(&records->lock);
}
