/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The wrapped calls of the table that are all alike.
 */
#include "preload/preload.h"

#include "preload/real.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

static unsigned px_how_of(int flags)
{
    return (flags & AT_SYMLINK_NOFOLLOW ? 0 : PX_FOLLOW) |
           (flags & AT_EMPTY_PATH ? PX_EMPTY : 0);
}

static long px_remove(struct px_way *way)
{
    long rc = px_unlink(way);

    return rc == -EISDIR ? px_rmdir(way) : rc;
}

#define PATH(result, name, parameters, arguments, dirfd, path, how, ours)      \
    PX_EXPORT result name parameters                                           \
    {                                                                          \
        int saved_errno = errno;                                               \
        struct px_way way;                                                     \
        long rc;                                                               \
                                                                               \
        px_begin(&way, dirfd, path, how);                                      \
        do {                                                                   \
            path = way.path;                                                   \
            rc = way.is_ours ? (ours) : px_code(px_real()->name arguments);    \
        } while (px_leads_on(&way, &rc));                                      \
        return (result)px_result(rc, saved_errno);                             \
    }
#define FD(result, name, parameters, arguments, ours)                          \
    FD_OR(result, name, parameters, px_real()->name arguments, ours)
#define FD_OR(result, name, parameters, others, ours)                          \
    PX_EXPORT result name parameters                                           \
    {                                                                          \
        struct px_open *open = px_get(fd);                                     \
        int saved_errno = errno;                                               \
        long rc;                                                               \
                                                                               \
        if (open != NULL) {                                                    \
            rc = (ours);                                                       \
            px_put(open);                                                      \
            return (result)px_result(rc, saved_errno);                         \
        }                                                                      \
        fd = px_visible(fd);                                                   \
        return others;                                                         \
    }
#define MAKE(name, parameters, arguments)                                      \
    PX_EXPORT int name parameters                                              \
    {                                                                          \
        return PX_MAKE(px_real()->name arguments);                             \
    }
#define HAND(result, name, parameters)
/* by the assembler, for the headers give 64-bit twins types of their own */
#define ALIAS(name, of)                                                        \
    __asm__(".globl " #name "\n.type " #name ", @function\n.set " #name        \
            ", " #of);
#include "preload/calls.inc"

static_assert(sizeof(off_t) == 8 &&
                  sizeof(struct stat) == sizeof(struct stat64),
              "the 64-bit twins are the same");
