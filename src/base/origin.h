/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Encodes a sealed file's origin: its location in an external repository, and
 * the state that decides whether its bytes may be evicted. The encoding is the
 * same on disk and on the wire: doc/disk-format.md.
 *
 * Units    nanoseconds since the epoch.
 * Threads  pure; any.
 * Failure  decoding trusts nothing.
 */
#ifndef CAPSTAN_BASE_ORIGIN_H
#define CAPSTAN_BASE_ORIGIN_H

#include <stddef.h>
#include <stdint.h>

/* Longest strings, each with its NUL. */
#define ORIGIN_REPOSITORY_MAX 1024u
#define ORIGIN_KEY_MAX 2048u
#define ORIGIN_VERSION_MAX 192u
#define ORIGIN_MAX                                                             \
    (24u + ORIGIN_REPOSITORY_MAX + ORIGIN_KEY_MAX + ORIGIN_VERSION_MAX)

enum origin_flags {
    ORIGIN_HAS_CRC = 1,
    ORIGIN_IS_ARCHIVE = 2,
    ORIGIN_IS_PINNED = 4,
    ORIGIN_IS_UNREAD = 8, /* since it was fetched */
};

struct origin {
    uint32_t flags;
    uint32_t crc;
    int64_t fetched_ns;
    int64_t used_ns;
    char repository[ORIGIN_REPOSITORY_MAX]; /* not "" */
    char key[ORIGIN_KEY_MAX];
    char version[ORIGIN_VERSION_MAX];
};

/** True if an absent file's columns keep parts of it. Its fetched_ns then is the
 *  negated turn, so that any later turn ends this. */
static inline bool origin_has_parts(const struct origin *origin, uint32_t turn)
{
    return turn != 0 && origin->fetched_ns == -(int64_t)turn;
}

/** Encode an origin. @return its length in bytes. */
uint32_t origin_encode(const struct origin *origin, uint8_t at[ORIGIN_MAX]);

/** Decode and validate an origin. @return 0 or -EINVAL. */
int origin_decode(const void *at, size_t len, struct origin *origin_out);

/** Hash a repository's name; the result is never 0. */
uint64_t origin_repository(const char *repository);

#endif
