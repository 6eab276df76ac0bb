/* SPDX-License-Identifier: BSD-3-Clause */
#include "meta/names_stamp.h"

#include "meta/names_private.h"

int names_stamp_put(struct names *names, uint64_t ino,
                    const struct stamp *stamp)
{
    struct names_key key = names_key_number(NAMES_STAMP, ino);
    const uint64_t value[] = {htole64((uint64_t)stamp->ctime_ns),
                              htole64(stamp->ino), htole64(stamp->attributes)};

    return names_put(names, &key, value, sizeof(value));
}

int names_stamp_get(struct names *names, uint64_t ino, struct stamp *stamp_out)
{
    struct names_key key = names_key_number(NAMES_STAMP, ino);
    uint64_t value[3];
    size_t len;
    int rc = names_get(names, &key, value, sizeof(value), &len);

    if (rc == 0 && len != sizeof(value))
        return names_damaged(names, key.bytes, key.len);
    if (rc == 0)
        *stamp_out = (struct stamp){(int64_t)le64toh(value[0]),
                                    le64toh(value[1]), le64toh(value[2])};
    return rc;
}

int names_stamp_drop(struct names *names, uint64_t ino)
{
    struct names_key key = names_key_number(NAMES_STAMP, ino);

    return names_del(names, &key);
}
