/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each origin stores its repository's name, because a clone outlives the
 * directory that was imported.
 */
#include "base/origin.h"

#include "base/hash.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

#define FLAGS_ALL (2u * ORIGIN_IS_UNREAD - 1)

/* Little-endian; the three texts follow, each with its NUL. */
struct head {
    uint32_t flags;
    uint32_t crc;
    uint64_t fetched_ns;
    uint64_t used_ns;
};

uint32_t origin_encode(const struct origin *origin, uint8_t at[ORIGIN_MAX])
{
    const struct head head = {htole32(origin->flags), htole32(origin->crc),
                              htole64((uint64_t)origin->fetched_ns),
                              htole64((uint64_t)origin->used_ns)};
    char *end = mempcpy(at, &head, sizeof(head));

    end = stpcpy(end, origin->repository) + 1;
    end = stpcpy(end, origin->key) + 1;
    end = stpcpy(end, origin->version) + 1;
    return (uint32_t)(end - (char *)at);
}

static bool take_text(const char **at_p, const char *end, char *text,
                      size_t room)
{
    size_t left = (size_t)(end - *at_p);

    if (memccpy(text, *at_p, '\0', left < room ? left : room) == NULL)
        return false;
    *at_p += strlen(text) + 1;
    return true;
}

int origin_decode(const void *at, size_t len, struct origin *origin_out)
{
    struct origin *origin = origin_out;
    const char *next, *end;
    struct head head;

    if (len < sizeof(head))
        return -EINVAL;
    memcpy(&head, at, sizeof(head));
    origin->flags = le32toh(head.flags);
    origin->crc = le32toh(head.crc);
    origin->fetched_ns = (int64_t)le64toh(head.fetched_ns);
    origin->used_ns = (int64_t)le64toh(head.used_ns);
    next = (const char *)at + sizeof(head);
    end = (const char *)at + len;
    if (!take_text(&next, end, origin->repository, ORIGIN_REPOSITORY_MAX) ||
        !take_text(&next, end, origin->key, ORIGIN_KEY_MAX) ||
        !take_text(&next, end, origin->version, ORIGIN_VERSION_MAX))
        return -EINVAL;
    return next == end && origin->flags <= FLAGS_ALL &&
                   origin->repository[0] != '\0'
               ? 0
               : -EINVAL;
}

uint64_t origin_repository(const char *repository)
{
    return hash_name(0, repository, strlen(repository)) | 1;
}
