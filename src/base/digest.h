/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Digests, to compare bytes in two places: 128 bits of XXH3. Equal digests mean
 * equal bytes, unless a collision was crafted on purpose.
 *
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_DIGEST_H
#define CAPSTAN_BASE_DIGEST_H

#include <stddef.h>
#include <stdint.h>

struct digest {
    uint64_t low, high;
};

struct digest digest_of(const void *bytes, size_t len);

static inline bool digest_is_same(const struct digest *a,
                                  const struct digest *b)
{
    return a->low == b->low && a->high == b->high;
}

#endif
