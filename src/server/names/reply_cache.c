/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: recall finds nothing, the operation does its work, keep
 * writes (client, number) -> (status, reply body).
 *
 * Dropping old answers costs a scan, so it is done when a client's floor has
 * moved by TRIM_STEP since the last time.
 *
 * The last answers of a client that says goodbye are dropped in the transactions
 * of others. Those of a client that was killed stay.
 */
#include "server/names/reply_cache.h"

#include "base/err.h"
#include "base/mem.h"

#include <stdatomic.h>

#define DEPARTED_MAX 4096u
#define TRIM_STEP 64
#define STATUS_SIZE 4 /* bytes of the status before the body: 0 so far */

struct departed {
    uint64_t client;
    uint64_t floor;
};

struct reply_cache {
    struct departed departed[DEPARTED_MAX]; /* a ring, filled by the reactor */
    atomic_uint ndeparted, ntrimmed;
};

int reply_cache_create(struct reply_cache **cache_out)
{
    struct reply_cache *cache = mem_calloc(1, sizeof(*cache));

    if (cache == NULL)
        return -ENOMEM;
    *cache_out = cache;
    return 0;
}

void reply_cache_destroy(struct reply_cache **cache_p)
{
    free(*cache_p);
    *cache_p = NULL;
}

void reply_cache_depart(struct reply_cache *cache, uint64_t client,
                        uint64_t floor)
{
    unsigned n = atomic_load(&cache->ndeparted);

    if (n - atomic_load(&cache->ntrimmed) == DEPARTED_MAX)
        return;
    cache->departed[n % DEPARTED_MAX] = (struct departed){client, floor};
    atomic_store(&cache->ndeparted, n + 1);
}

static int trim_departed(struct reply_cache *cache, struct names *names)
{
    unsigned n = atomic_load(&cache->ntrimmed);
    struct departed departed;
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < 2; i++) {
        if (n == atomic_load(&cache->ndeparted))
            break;
        departed = cache->departed[n % DEPARTED_MAX];
        atomic_store(&cache->ntrimmed, ++n);
        rc = names_reply_trim(names, departed.client, departed.floor, 1);
    }
    return rc;
}

int reply_recall(struct names *names, const struct reply_key *key,
                union proto_rep *rep_out)
{
    uint8_t kept[NAMES_REPLY_MAX];
    size_t len;
    int rc;

    rc = names_reply_get(names, key->client, key->number, kept, sizeof(kept),
                         &len);
    if (rc != 0)
        return rc;
    if (len < STATUS_SIZE ||
        proto_rep_decode(key->opcode, kept + STATUS_SIZE, len - STATUS_SIZE,
                         rep_out) != 0)
        return -EIO;
    return 0;
}

int reply_keep(struct reply_cache *cache, struct names *names,
              const struct reply_key *key, const union proto_rep *rep)
{
    uint8_t kept[NAMES_REPLY_MAX] = {0};
    size_t len;
    int rc;

    rc = proto_rep_encode(key->opcode, rep, kept + STATUS_SIZE,
                          sizeof(kept) - STATUS_SIZE, &len);
    if (rc == 0) /* first: a scan costs more behind a write of its kind */
        rc = names_reply_trim(names, key->client, key->floor, TRIM_STEP);
    if (rc == 0)
        rc = names_reply_put(names, key->client, key->number, kept,
                             STATUS_SIZE + len);
    if (rc == 0)
        rc = trim_departed(cache, names);
    return rc;
}
