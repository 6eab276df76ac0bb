/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/handles.h"

#include "base/mem.h"

#include <errno.h>
#include <linux/fuse.h>

#define INDEX_MASK ((1u << HANDLE_INDEX_BITS) - 1)

int handles_init(struct handles *handles, const struct requests *requests)
{
    const struct records_place *place = &requests->state->parts[PART_HANDLES];

    for (struct handle_record *record = NULL;
         (record = records_next(place, record)) != NULL;)
        if (requests_is_left(requests, record->unique))
            record->fh = 0;
    handles->serial = &requests->state->head->serial;
    handles->objects = mem_calloc(place->capacity, sizeof(*handles->objects));
    return handles->objects != NULL ? records_init(&handles->records, *place)
                                    : -ENOMEM;
}

struct handle_record *handles_take(struct handles *handles, uint64_t ino)
{
    struct handle_record *record = records_take(&handles->records);
    const struct fuse_in_header *in =
        (const void *)worker_self()->slot->request;

    if (record != NULL) {
        record->unique = in->unique;
        record->ino = ino;
    }
    return record;
}

uint64_t handles_commit(struct handles *handles, struct handle_record *record,
                        void *object)
{
    size_t index = records_index(&handles->records, record);

    handles->objects[index] = object;
    if (record->fh == 0)
        record->fh = ++*handles->serial << HANDLE_INDEX_BITS | index;
    return record->fh;
}

void handles_give(struct handles *handles, struct handle_record *record)
{
    records_give(&handles->records, record);
}

struct handle_record *handles_record(const struct handles *handles, uint64_t fh)
{
    struct handle_record *all = handles->records.place.items;

    return fh != 0 && all[fh & INDEX_MASK].fh == fh ? &all[fh & INDEX_MASK]
                                                    : NULL;
}

void *handles_find(const struct handles *handles, uint64_t fh)
{
    return handles_record(handles, fh) != NULL
               ? handles->objects[fh & INDEX_MASK]
               : NULL;
}
