/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The checksum layer's cache of objects: a hash table with an LRU list.
 */
#include "store/sums/priv.h"

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"

#include <errno.h>
#include <utlist.h>

#define LOST_PART 4 /* of the objects may be lost */

int objects_init(struct sums_store *store)
{
    unsigned n = store->config.objects_max;
    size_t nbuckets = 1;

    while (nbuckets < n)
        nbuckets *= 2;
    store->object_mask = nbuckets - 1;
    store->objects_all = mem_calloc(n, sizeof(*store->objects_all));
    store->object_buckets =
        mem_calloc(nbuckets, sizeof(*store->object_buckets));
    if (store->objects_all == NULL || store->object_buckets == NULL)
        return -ENOMEM;
    return 0;
}

void objects_fini(struct sums_store *store)
{
    free(store->object_buckets);
    free(store->objects_all);
}

static struct sum_object **object_bucket(struct sums_store *store, uint64_t ino)
{
    return &store->object_buckets[hash_ino(ino) & store->object_mask];
}

struct sum_object *object_find(struct sums_store *store, uint64_t ino)
{
    struct sum_object *object = *object_bucket(store, ino);

    while (object != NULL && object->ino != ino)
        object = object->chain;
    return object;
}

struct sum_object *object_get(struct sums_store *store, uint64_t ino)
{
    struct sum_object *object = object_find(store, ino);
    struct sum_object **bucket;

    if (object != NULL) {
        DL_DELETE(store->objects_used, object);
        DL_APPEND(store->objects_used, object);
        return object;
    }
    if (store->objects_free == NULL &&
        store->nobjects_made < store->config.objects_max) {
        object = &store->objects_all[store->nobjects_made++];
        DL_APPEND(store->objects_free, object);
    }
    if (store->objects_free == NULL && !objects_make_room(store))
        return NULL;
    object = store->objects_free;
    DL_DELETE(store->objects_free, object);
    bucket = object_bucket(store, ino);
    *object =
        (struct sum_object){.ino = ino, .is_used = true, .chain = *bucket};
    *bucket = object;
    DL_APPEND(store->objects_used, object);
    return object;
}

void object_drop(struct sums_store *store, struct sum_object *object)
{
    struct sum_object **link = object_bucket(store, object->ino);

    assert(object->ops == NULL && object->task == NULL);
    object_set_lost(store, object, false);
    units_drop(store, object, 0);
    object_unlist(store, object);
    while (*link != object)
        link = &(*link)->chain;
    *link = object->chain;
    DL_DELETE(store->objects_used, object);
    object->is_used = false;
    DL_APPEND(store->objects_free, object);
}

/*
 * Record whether a sync of the object has failed. Such objects stay cached; if
 * they would crowd out the others, all syncs of the store fail instead.
 */
void object_set_lost(struct sums_store *store, struct sum_object *object,
                     bool is_lost)
{
    unsigned most = sums_working_set(store->config.objects_max) / LOST_PART;

    if (is_lost == object->is_lost)
        return;
    object->is_lost = is_lost;
    store->nlost += is_lost ? 1 : -1u;
    if (store->nlost <= most || store->is_lost)
        return;
    store->is_lost = true;
    log_error("syncs of more than %u objects failed: no sync succeeds until "
              "the server is started anew",
              store->nlost - 1);
}

/* Other codes say that the sync was not tried, so that nothing is lost. */
void object_sync_failed(const struct sum_op *op)
{
    const struct sums_config *config = &op->store->config;

    object_set_lost(op->store, op->object, true);
    if (config->note_failed_sync != NULL &&
        (op->rc == -EIO || op->rc == -ENOSPC || op->rc == -EDQUOT ||
         op->rc == -EROFS))
        config->note_failed_sync(config->ctx);
}
