/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * uthash, with a hash that takes fewer instructions than its own.
 *
 * Threads  the table's owner.
 * Failure  an element that found no memory has a NULL hh.tbl.
 */
#ifndef CAPSTAN_BASE_TABLE_H
#define CAPSTAN_BASE_TABLE_H

#include "base/hash.h"

#include <string.h>

static inline unsigned table_hash(const void *key, size_t len)
{
    uint64_t words[2] = {0};

    if (len > sizeof(words))
        return (unsigned)hash_name(0, key, len);
    memcpy(words, key, len);
    return (unsigned)hash_ino(words[0] + words[1] * 0x9e3779b97f4a7c15u);
}

#define HASH_NONFATAL_OOM 1
#define HASH_FUNCTION(key, len, hash) ((hash) = table_hash(key, len))
#include <uthash.h>

#endif
