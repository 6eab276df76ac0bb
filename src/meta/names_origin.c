/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Stores the origins of sealed files. names_inode_forget() removes an origin
 * with its inode.
 */
#include "meta/names_private.h"
#include "meta/names_stamp.h"

int names_origin_put(struct names *names, uint64_t ino,
                     const struct origin *origin)
{
    struct names_key key = names_key_number(NAMES_ORIGIN, ino);
    uint8_t value[ORIGIN_MAX];

    return names_put(names, &key, value, origin_encode(origin, value));
}

int names_origin_drop(struct names *names, uint64_t ino)
{
    struct names_key key = names_key_number(NAMES_ORIGIN, ino);
    int rc = names_stamp_drop(names, ino);

    return rc != 0 ? rc : names_del(names, &key);
}

int names_origin_get(struct names *names, uint64_t ino,
                     struct origin *origin_out)
{
    struct names_key key = names_key_number(NAMES_ORIGIN, ino);
    uint8_t value[ORIGIN_MAX];
    size_t len;
    int rc = names_get(names, &key, value, sizeof(value), &len);

    if (rc == 0 && origin_decode(value, len, origin_out) != 0)
        return names_damaged(names, key.bytes, key.len);
    return rc;
}

struct origins {
    struct names *names;
    names_origin_fn *each;
    void *ctx;
};

static bool visit(void *ctx, const void *key, size_t key_len, const void *value,
                  size_t value_len)
{
    struct origins *origins = ctx;
    struct origin origin;

    if (key_len == 9 && origin_decode(value, value_len, &origin) == 0)
        return origins->each(origins->ctx, names_key_number_at(key, 1),
                             &origin);
    names_damaged(origins->names, key, key_len);
    return true;
}

int names_origins(struct names *names, uint64_t after, names_origin_fn *each,
                  void *ctx)
{
    struct origins origins = {names, each, ctx};

    return names_each_from(names, NAMES_ORIGIN, after + 1, visit, &origins);
}
